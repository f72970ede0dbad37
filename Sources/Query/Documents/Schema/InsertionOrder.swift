// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Cluster
internal import DocumentQuery
internal import Model

/// The definition of a collection that keeps insertion order (docs/internals/documents.md).
///
/// The option is not stored among the others, since MongoDB would refuse a dump that has it. The index of record ids marks it.
enum InsertionOrder {
    static let optionName: String = "insertionOrder"
    static let indexID: UInt32 = 2
    static let indexOptions: [String: String] = [IndexSchema.tieBreakOption: String(RecordKey.size)]

    /// What `create` asks for; nil follows the setting.
    static func isAsked(by arguments: Arguments) throws(DocumentError) -> Bool? {
        guard let isAsked = try arguments.bool(optionName) else { return nil }
        guard try arguments.flag("capped") != true else {
            throw DocumentError(.invalidOptions, "a capped collection has an order of its own; leave out \(optionName)")
        }
        return isAsked
    }

    /// Adds the index of record ids to the table of a new collection.
    static func addingIndex(to table: TableSchema) -> TableSchema {
        let index = IndexSchema(
            id: indexID,
            name: "$\(indexID)",
            column: CollectionTables.documentColumn,
            part: .whole,
            options: indexOptions,
            definition: IndexSchema.recordIndexDefinition
        )
        return table.changing(indexes: table.indexes + [index], nextIndexID: indexID + 1)
    }

    /// Appends the key of a record to a term. Terms need its fixed size, so a record without one counts as the oldest.
    static func appendKey(of record: ByteView, to term: inout ByteWriter) {
        RecordKey.append(RecordKey.id(of: RecordKey.split(record).key) ?? 0, to: &term)
    }
}

/// Gives a document its record id as its only term.
struct RecordExtractor: TermExtractor {
    func extract(cell: ByteView, partitionKey: ByteView, into terms: inout TermList) {
        InsertionOrder.appendKey(of: cell, to: &terms.bytes)
        terms.append(partitionKey)
    }
}

extension IndexDefinition {
    /// The form that a new index has in a collection's table.
    func adapted(to table: TableSchema) -> IndexDefinition { table.hasRecordIDs ? withRecordKeys : self }
}

extension TableSchema {
    private static let recordIDOffsetKey: String = "record_id_offset"

    var hasRecordIDs: Bool { keepsInsertionOrder || hasPositionsAsRecordIDs }

    var recordIDOffset: Int64 { options.extensions[Self.recordIDOffsetKey].flatMap { Int64($0, radix: 16) } ?? 0 }

    func changing(recordIDOffset offset: Int64) -> TableSchema {
        var changed: TableOptions = options
        let digits: String = String(offset, radix: 16)
        changed.extensions[Self.recordIDOffsetKey] = String(repeating: "0", count: 16 - digits.count) + digits
        return changing(options: changed)
    }
}

extension Collection {
    var naturalOrder: NaturalOrder { hasRecordIDs ? .recordID : capped == nil ? .id : .position }

    /// The index whose terms begin with `DocumentRow.naturalKey`.
    var naturalIndexID: UInt32 { keepsInsertionOrder ? InsertionOrder.indexID : indexes[0].schema.id }
}
