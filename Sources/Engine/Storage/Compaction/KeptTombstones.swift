// SPDX-License-Identifier: Apache-2.0

package import Model
internal import Synchronization

/// The times from which compactions keep a table's tombstones and expired values, whatever its options say. Reads ignore them.
package final class KeptTombstones: Sendable {
    /// Seconds since 1970, by storage id.
    private let starts: Mutex<[UUID: Int64]> = Mutex([:])
    private let isUnknown: Atomic<Bool> = Atomic(false)

    /// While the times are unknown, all tables keep everything.
    package func setUnknown(_ value: Bool) { isUnknown.store(value, ordering: .sequentiallyConsistent) }

    /// Returns the tables that keep more than before.
    package func replace(by new: [UUID: Int64]) -> [UUID] {
        let old = starts.withLock { exchange(&$0, with: new) }
        return new.filter { $0.value < old[$0.key] ?? .max }.map(\.key)
    }

    func start(of table: TableSchema) -> Int64 {
        isUnknown.load(ordering: .sequentiallyConsistent) ? .min : starts.withLock { $0[table.storageID] ?? .max }
    }
}

extension ShardStore {
    /// The time from which a compaction purges nothing, whatever the table's horizon is.
    func purgeLimit(of table: TableStore) -> Int64 {
        // The horizon of an absence has yet to move back for the deletions that have just arrived.
        let pending = table.repairHorizon != nil && table.schema.purging.heedsAbsences ? table.arrivals?.earliestPending : nil
        return min(files.keptTombstones.start(of: table.schema), pending ?? .max)
    }

    /// The running compactions of these tables purge nothing more.
    package func stopRunningPurges(of storageIDs: [UUID]) {
        for id in storageIDs { table(storageID: id)?.tellCompactions(of: .min) }
    }
}
