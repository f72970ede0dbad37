// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// The event loops of a node's shards, or of one client.
package final class LoopGroup: Sendable {
    /// For a node, in the order of its shards.
    package let executors: [EventLoop]
    private let dealtCount: Atomic<UInt> = Atomic(0)

    init(_ loops: [EventLoop]) { executors = loops }

    /// Starts one loop for each shard. `EventLoop.whenReturned` explains the patience.
    package convenience init(shards: Int, patience: UInt64 = EventLoop.defaultPatience) throws(NetworkError) {
        try self.init(count: shards) { (shard) throws(NetworkError) in
            try EventLoop(name: "shard-\(shard)", shard: shard, patience: patience)
        }
    }

    package convenience init(clientThreads: Int) throws(NetworkError) {
        try self.init(count: clientThreads) { (_) throws(NetworkError) in try EventLoop(name: "tholos-client") }
    }

    private convenience init(count: Int, start: (Int) throws(NetworkError) -> EventLoop) throws(NetworkError) {
        var loops: [EventLoop] = []
        do {
            for index in 0..<max(count, 1) { loops.append(try start(index)) }
        } catch {
            for loop in loops { loop.stop() }
            throw error
        }
        self.init(loops)
    }

    package var count: Int { executors.count }

    /// Each loop in turn, for new connections.
    package func next() -> EventLoop { executors[Int(dealtCount.wrappingAdd(1, ordering: .relaxed).oldValue % UInt(count))] }

    /// The number of a loop; nil for one of another group.
    package func shard(of loop: EventLoop) -> Int? { executors.firstIndex { $0 === loop } }

    /// Stops all loops, and waits until their threads have ended.
    package func shutdown() async {
        for loop in executors { loop.stop() }
        for loop in executors { await loop.shutdown() }
    }
}
