// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Bytes

extension IndexScan {
    /// The fields of a `CoveredKey` that suffice for a command, a bit for each; 0 if it needs others.
    ///
    /// - Parameters:
    ///   - projection: what the command applies to each document first.
    ///   - grouped: its path, if the command is `distinct`.
    ///   - appliesFilter: whether the documents are tested again.
    package func coveredFields(projection: Document?, grouped: GroupedPath?, appliesFilter: Bool) -> UInt32 {
        guard provingFields != nil, !index.hasDerivedTerms else { return 0 }
        let parts = index.pattern.parts
        var fields: UInt32 = 0
        func add(_ path: QueryPath) -> Bool {
            fields |= 1
            guard let part = parts.prefix(CoveredKey.fieldsMax - 1).firstIndex(where: { $0.path == path && $0.isCoverable }) else {
                return path.isID
            }
            fields |= 2 << part
            return true
        }
        if let grouped, grouped.isDistinct, !add(grouped.path) { return 0 }
        for field in projection ?? Document() {
            guard field.type == .bool || field.type.isNumber, case let path = QueryPath(field.nameBytes),
                field.value.isTruthy ? add(path) : path.isID
            else { return 0 }
        }
        // A projection that includes nothing, such as `{_id: 0}`, keeps all other fields.
        guard fields != 0, !appliesFilter || parts.allSatisfy({ add($0.path) }) else { return 0 }
        return fields
    }
}
