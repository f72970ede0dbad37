// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// The partitions of one shard that a `LocalCommit` has tested and not written yet. Nobody else may write them.
struct Latches {
    /// Of two commits that want one latch, the lesser is the older.
    typealias Holder = (age: Int64, number: UInt64)

    /// Partitions with one token share a latch.
    struct Name: Hashable {
        let table: UUID
        let token: Token

        func hash(into hasher: inout Hasher) { hasher.combine(token.biased ^ table.low) }
    }

    /// After a large commit, more memory than for so many is given back.
    private static let idleCapacity: Int = 4096

    private var holders: [Name: Holder] = [:]

    var count: Int { holders.count }

    func covers(_ key: ByteView, of table: TableSchema) -> Bool {
        !holders.isEmpty && holders[Name(table: table.storageID, token: Key.token(of: key))] != nil
    }

    func covers(_ update: some PartitionUpdate) -> Bool {
        !holders.isEmpty && update.partition.withView { covers($0, of: update.table) }
    }

    func coversAnyPartition(of storageID: UUID) -> Bool { holders.keys.contains { $0.table == storageID } }

    /// Takes a latch, or returns who has it.
    mutating func take(_ name: Name, for holder: Holder) -> Holder? {
        guard let other = holders.updateValue(holder, forKey: name) else { return nil }
        holders[name] = other
        return other
    }

    mutating func release(_ name: Name) {
        holders[name] = nil
        if holders.isEmpty, holders.capacity > Self.idleCapacity { holders = [:] }
    }
}
