// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// When a session last wrote to the tables and collections that it caches, so that it never reads what was cached before.
package final class OwnWrites: Sendable {
    package struct Table: Hashable, Sendable {
        package let keyspace: String
        package let name: String

        package init(keyspace: String, name: String) {
            self.keyspace = keyspace
            self.name = name
        }
    }

    /// What a request may have written.
    package enum Scope: Sendable {
        case everything
        case table(Table)
        /// By the hashes of their keys.
        case partitions([Int], of: Table)
    }

    /// The times of one table. Partitions that share a slot only cause each other a miss.
    package final class Times: Sendable {
        private static let slotCount: Int = 2048
        private let state: Mutex<(all: Instant, slots: [Instant])>

        fileprivate init(now: Instant) { state = Mutex((now, Array(repeating: now, count: Self.slotCount))) }

        package func lastWrite(to partition: Int) -> Instant {
            state.withLock { max($0.all, $0.slots[partition & (Self.slotCount - 1)]) }
        }

        fileprivate func note(_ partitions: [Int]?) {
            state.withLock { state in
                let now = Instant.now
                guard let partitions else { return state.all = now }
                for partition in partitions { state.slots[partition & (Self.slotCount - 1)] = now }
            }
        }
    }

    private let tables: Mutex<[Table: Times]> = Mutex([:])

    /// Starts to keep the times of a table.
    package func times(of table: Table) -> Times {
        tables.withLock { tables in
            let times = tables[table] ?? Times(now: .now)
            tables[table] = times
            return times
        }
    }

    /// Call it when a write has ended, also if it failed, and before its caller goes on.
    package func note(_ scope: @autoclosure () -> Scope) {
        let tables = tables.withLock { $0 }
        guard !tables.isEmpty else { return }
        switch scope() {
        case .everything: for times in tables.values { times.note(nil) }
        case .table(let table): tables[table]?.note(nil)
        case .partitions(let partitions, let table): tables[table]?.note(partitions)
        }
    }
}
