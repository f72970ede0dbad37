// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model
internal import Node
import Synchronization

/// Runs a node's transactions one after the other where they share a partition, since they would only abort each other.
///
/// A transaction joins the lines of all its partitions at once, so there is no deadlock.
final class PartitionQueue: Sendable {
    struct Key: Hashable, Sendable {
        let storageID: UUID
        let partition: [UInt8]
    }

    private final class Waiter: @unchecked Sendable {  // Owner: whoever has locked `lines`.
        let keys: [Key]
        let continuation: UnsafeContinuation<Bool, Never>
        /// In how many lines it is not the first.
        var count: Int = 0

        init(_ keys: [Key], _ continuation: UnsafeContinuation<Bool, Never>) {
            self.keys = keys
            self.continuation = continuation
        }
    }

    /// A partition has an entry while a transaction is first in its line; the entry lists the others.
    private let lines: Mutex<[Key: ArraySlice<Waiter>]> = Mutex([:])

    /// Waits for the turn of a transaction with these different partitions, which must then `leave`; false if the time is up first.
    func enter(_ keys: [Key], within nanoseconds: UInt64, on shard: Shard) async -> Bool {
        await withUnsafeContinuation { (continuation: UnsafeContinuation<Bool, Never>) in
            let waiter = Waiter(keys, continuation)
            let isFirst: Bool = lines.withLock { lines in
                for key in keys {
                    if lines[key]?.append(waiter) == nil { lines[key] = [] } else { waiter.count += 1 }
                }
                return waiter.count == 0
            }
            if isFirst { return continuation.resume(returning: true) }
            shard.executor.schedule(after: nanoseconds) { [self, weak waiter] in
                if let waiter { expire(waiter) }
            }
        }
    }

    /// Takes a transaction out of all its lines, unless its turn has come.
    private func expire(_ waiter: Waiter) {
        let held: [Key]? = lines.withLock { lines in
            guard waiter.count > 0 else { return nil }
            var held: [Key] = []
            for key in waiter.keys {
                if let place = lines[key]?.firstIndex(where: { $0 === waiter }) {
                    lines[key]?.remove(at: place)
                } else {
                    held.append(key)
                }
            }
            return held
        }
        guard let held else { return }
        leave(held)
        waiter.continuation.resume(returning: false)
    }

    func leave(_ keys: [Key]) {
        let ready: [UnsafeContinuation<Bool, Never>] = lines.withLock { lines in
            var ready: [UnsafeContinuation<Bool, Never>] = []
            for key in keys {
                guard let next = lines[key]?.popFirst() else {
                    lines[key] = nil
                    continue
                }
                next.count -= 1
                if next.count == 0 { ready.append(next.continuation) }
            }
            return ready
        }
        for continuation in ready { continuation.resume(returning: true) }
    }
}
