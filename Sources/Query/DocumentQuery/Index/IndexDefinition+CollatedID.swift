// SPDX-License-Identifier: Apache-2.0

package import BSON

/// The hidden index through which `_id` follows its collection's collation (docs/internals/documents.md#unique-indexes).
extension IndexDefinition {
    package static let collatedIDName: String = "$_id_"

    /// It holds only the ids that have text. The partition key keeps the others unique.
    ///
    /// - Parameter mayHaveDuplicates: true if the collection has documents from before the index.
    package static func collatedID(_ collation: Collation, mayHaveDuplicates: Bool) throws(DocumentError) -> IndexDefinition {
        let specification: Document = [
            "key": ["_id": 1], "name": .string(collatedIDName), mayHaveDuplicates ? "prepareUnique" : "unique": true,
            "partialFilterExpression": ["_id": ["$type": ["string", "symbol", "object"]]],
        ]
        return try IndexDefinition(specification: specification, defaultCollation: collation, allowsOrdinaryID: true)
    }

    /// Clients can have another index on `_id` only in a time series, and there it cannot be unique.
    package var isCollatedID: Bool {
        name == Self.collatedIDName && isOrdinaryID && (isUnique || specification["prepareUnique"] == true)
    }

    /// The name for errors and reports. To clients, the hidden index is a part of `_id_`.
    package var shownName: String { isCollatedID ? Self.id.name : name }
}
