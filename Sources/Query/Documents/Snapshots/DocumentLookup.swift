// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Model
internal import Node
internal import Synchronization

/// Reads the stored row of a document by its partition key, or by a claim that names it.
final class DocumentLookup: RowChain, @unchecked Sendable {  // Owner: one shard after the other, and then its command.
    /// A lookup often ends without a suspension, so a command yields its shard after this many.
    private static let countPerTurn: Int = 16

    private let table: TableSchema
    private(set) var next: (table: TableSchema, key: [UInt8])?
    /// Nil if nobody has the claim.
    private(set) var id: [UInt8]?
    private(set) var stored: DocumentRow?

    init(_ id: [UInt8], in table: TableSchema) {
        self.table = table
        self.id = id
        next = (table, DocumentRow.key(id))
    }

    init?(ownerOf claim: Claim, in table: TableSchema) {
        guard let row = claim.row else { return nil }
        self.table = table
        next = (row.table, row.key)
    }

    /// Returns false if the rows must be read in the general way.
    @inline(__always)
    func run(_ operation: Operation, from own: OwnReplica?) async -> Bool {
        if operation.lookupCount.add(1, ordering: .relaxed).newValue.isMultiple(of: Self.countPerTurn) { await Task.yield() }
        var proxy: StorageProxy = operation.node.proxy
        // A claim is only a hint, so its table may lack rows.
        proxy.readsOwnReplica = own?.has(table) == true
        return await withUnsafeContinuation { proxy.follow(self, resuming: $0) }
            && (!proxy.readsOwnReplica || own?.isUsable == true)
    }

    func take(_ fragment: ByteView?) -> Bool {
        next = nil
        guard id == nil else {
            stored = if let fragment { try? DocumentRow(fragment, knownVersion: nil) } else { DocumentRow(unversioned: nil) }
            return stored != nil
        }
        if let bytes = fragment.flatMap(DocumentRow.bytes), case .binary(_, let owner)? = Document(borrowing: bytes)["owner"] {
            id = owner
            next = (table, DocumentRow.key(owner))
        }
        return true
    }
}
