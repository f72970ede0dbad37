// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import DocumentQuery
internal import Environment
internal import Node

/// What a stream needs to give each document once while others write: the keys that it has met, and whether a write has come.
final class CursorHistory {
    private let scan: ScanContext
    private let lease: MemoryLease
    private let seed: UInt64
    private var keys: Set<UInt128> = []
    /// False once memory has run out. It takes no more keys then, so that the query does not fail.
    private(set) var hasRoom: Bool = true
    private var batch: UInt64
    /// From the start of `batch`.
    private var mark: WriteMark?

    init(_ scan: ScanContext) {
        self.scan = scan
        lease = MemoryLease("the keys that a cursor has met", scan.context ?? scan.operation.context)
        seed = scan.operation.runtime.random.next()
        batch = scan.operation.batchID
    }

    /// Call it before `insert`, for so many keys.
    func reserve(_ count: Int) {
        hasRoom = hasRoom && lease.allows(40 * (keys.count + count))
    }

    /// Whether the key is new.
    func insert(_ key: ByteView) -> Bool {
        let hash = UInt128(hashing: key, seed: seed)
        return hasRoom ? keys.insert(hash).inserted : !keys.contains(hash)
    }

    func remove(_ key: ByteView) { keys.remove(UInt128(hashing: key, seed: seed)) }

    /// True once in each later batch of the cursor, if the collection may have been written since the one before.
    func resumesAfterWrite() async -> Bool {
        guard batch != scan.operation.batchID else { return false }
        batch = scan.operation.batchID
        let earlier = mark
        mark = await scan.operation.proxy.writeMark(of: scan.table)
        return mark == nil || mark != earlier
    }
}

extension UInt128 {
    /// A hash that is long enough to stand for a document's key.
    init(hashing key: ByteView, seed: UInt64) {
        self = UInt128(Checksum.xxh3(key, seed: seed)) << 64 | UInt128(Checksum.xxh3(key, seed: ~seed))
    }
}
