// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Cluster
package import Model
package import Node
internal import Storage

/// Finds valid rows that must not be written all the same, because a view or an earlier release would lose their data.
package struct RowCheck {
    private let node: Node
    /// The level only rises, and asking for it takes a lock.
    private var allowsIllFormedText: Bool

    package init(_ node: Node) {
        self.node = node
        allowsIllFormedText = node.isEnabled(.illFormedStrings)
    }

    /// Why an entry is refused; nil if it is not. All shards share the table, so the usual row does not touch it.
    @inline(__always)
    package mutating func problem(key: ByteView, value: ByteView, of table: @autoclosure () -> TableSchema) -> String? {
        if !allowsIllFormedText, let problem = textProblem(key, value, table()) { return problem }
        return ViewKeyLimit.mayApply(key: key, row: value) ? viewProblem(key, value, table()) : nil
    }

    private func viewProblem(_ key: ByteView, _ value: ByteView, _ table: TableSchema) -> String? {
        let views = node.schema.keyspaces[table.keyspace]?.views(of: table) ?? []
        return views.compactMap { ViewKeyLimit.problem(key: key, row: value, of: table, in: $0) }.first
    }

    /// Earlier releases replace encoded surrogates in index terms, JSON and documents.
    private mutating func textProblem(_ key: ByteView, _ value: ByteView, _ table: TableSchema) -> String? {
        // Descending clustering columns are stored inverted.
        guard Self.mayBeIllFormed(value) || Self.mayBeIllFormed(key) || Self.mayBeIllFormed(key, mask: 0xFF) else { return nil }
        self = RowCheck(node)
        guard !allowsIllFormedText, let column = try? Self.illFormedColumn(key, value, table) else { return nil }
        return "String didn't validate. Column \(column): " + ClusterFeature.illFormedStrings.refusal(at: node.featureLevel)
    }

    /// Whether some bytes begin like one of the sequences that `text` takes beyond UTF-8.
    private static func mayBeIllFormed(_ bytes: ByteView, mask: UInt8 = 0) -> Bool {
        var index = 1
        while index < bytes.count {
            let first = bytes[index - 1] ^ mask
            if first == 0xC0 || first == 0xED || first & 0xFC == 0xF4, UTF8.isContinuation(bytes[index] ^ mask) { return true }
            index += 1
        }
        return false
    }

    private static func illFormedColumn(_ key: ByteView, _ value: ByteView, _ table: TableSchema) throws -> String? {
        guard value[0] & (EntryHeader.marker | EntryHeader.partitionDeletion) == 0 else { return nil }
        let decoded = try KeyText(table: table).decode(key)
        for part in decoded.partition + decoded.clustering where part.value.withView(part.type.hasIllFormedText) {
            return part.name
        }
        var row = try RowFragment(value)
        var path = ByteWriter(capacity: 0)
        while let cell = try row.nextCell() {
            guard cell.flags.hasValue, !cell.isOriginalKey, let column = table.column(id: cell.column) else { continue }
            switch column.type {
            case .set(let element, false), .map(let element, _, false):
                path.removeAll()
                try OrderedEncoding.decodePath(cell.path, type: element, into: &path)
                if element.hasIllFormedText(path.view) { return column.name }
            default: break
            }
            let type: CQLType? =
                switch column.type {
                case .list(let element, false), .map(_, let element, false): element
                case .userDefined(let definition, false): definition.place(ofPath: cell.path).map { definition.types[$0] }
                default: column.type
                }
            if type?.hasIllFormedText(cell.value) == true { return column.name }
        }
        return nil
    }
}

extension CQLType {
    /// Whether a valid value has text, at any depth, that is not UTF-8.
    fileprivate func hasIllFormedText(_ value: ByteView) -> Bool {
        func search(_ elements: ElementReader?, _ types: [CQLType]) -> Bool {
            guard var elements else { return false }
            var index = 0
            while !elements.isAtEnd, let element = try? elements.next() as ByteView?? {
                if let element, types[index % types.count].hasIllFormedText(element) { return true }
                index += 1
            }
            return false
        }
        return switch self {
        case .text: value.firstInvalidUTF8Index != nil
        case .list(let element, _), .set(let element, _): search(try? ElementReader(collection: value), [element])
        case .map(let key, let mapped, _): search(try? ElementReader(map: value), [key, mapped])
        case .vector(let element, let count): search(ElementReader(vector: value, of: element, dimension: count), [element])
        case .tuple(let types): search(ElementReader(tuple: value), types)
        case .userDefined(let definition, _): search(ElementReader(tuple: value), definition.types)
        default: false
        }
    }
}
