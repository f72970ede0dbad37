// SPDX-License-Identifier: Apache-2.0

internal import Model
import Synchronization

/// Runs a node's transactions one after the other where they share a partition, since they would only abort each other.
///
/// A transaction joins the lines of all its partitions at once, so there is no deadlock.
final class PartitionQueue: Sendable {
    struct Key: Hashable, Sendable {
        let storageID: UUID
        let partition: [UInt8]
    }

    private final class Waiter {
        let continuation: UnsafeContinuation<Void, Never>
        /// In how many lines it is not the first.
        var count: Int = 0

        init(_ continuation: UnsafeContinuation<Void, Never>) { self.continuation = continuation }
    }

    /// A partition has an entry while a transaction is first in its line; the entry lists the others.
    private let lines: Mutex<[Key: ArraySlice<Waiter>]> = Mutex([:])

    /// Waits for the turn of a transaction with these different partitions. It must `leave` afterwards.
    func enter(_ keys: [Key]) async {
        await withUnsafeContinuation { (continuation: UnsafeContinuation<Void, Never>) in
            let isFirst: Bool = lines.withLock { lines in
                let waiter: Waiter = Waiter(continuation)
                for key in keys {
                    if lines[key]?.append(waiter) == nil { lines[key] = [] } else { waiter.count += 1 }
                }
                return waiter.count == 0
            }
            if isFirst { continuation.resume() }
        }
    }

    func leave(_ keys: [Key]) {
        let ready: [UnsafeContinuation<Void, Never>] = lines.withLock { lines in
            var ready: [UnsafeContinuation<Void, Never>] = []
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
        for continuation in ready { continuation.resume() }
    }
}
