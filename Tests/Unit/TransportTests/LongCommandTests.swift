// SPDX-License-Identifier: Apache-2.0

import BSON
import Environment
import Model
import MongoProtocol
import Synchronization
import Testing

@testable import Reactor
@testable import SteppedNetwork
@testable import Transport

@Suite struct LongCommandTests {
    /// Stands in for a shard's thread for long commands, and runs nothing until it is told to.
    private final class HeldThread: Executor {
        let jobs = Mutex<[@Sendable () -> Void]>([])
        func execute(_ job: @escaping @Sendable () -> Void) { jobs.withLock { $0.append(job) } }
        func schedule(after _: UInt64, _ job: @escaping @Sendable () -> Void) { execute(job) }
        var isCurrent: Bool { false }
        func enqueue(_: consuming ExecutorJob) { Issue.record("a task prefers the thread") }
    }

    private final class Echo: DocumentRequestHandler {
        func run(_ request: CommandRequest) async -> Document { request.body }
        func reply(to error: DocumentError) -> Document { ["ok": 0.0] }
        func close() {}
    }

    @Test func aLargeCommandLeavesItsShardToTheSmallOnes() throws {
        try SteppedLoop.run { stepped in
            let (settings, thread) = (DocumentServerSettings(), HeldThread())
            let listener = ClientListener<DocumentConnectionHandler>(settings, loops: LoopGroup([stepped.loop]))
            let (pool, largeMessages) = (CommandPool(stepped.loop, longCommands: thread), LargeMessageSpace(sizeMax: 1 << 20))
            func send(size: Int) throws -> RawPeer {
                let peer = try stepped.connect()
                listener.serve(peer.link, speaking: .documents) {
                    DocumentConnectionHandler($0, $1, handler: Echo(), listener, settings, pool, largeMessages)
                }
                let request = CommandRequest(body: ["insert": .string(String(repeating: "x", count: size))])
                Envelope(requestID: 1).encode(request) { peer.send($0.array) }
                return peer
            }
            let large = try send(size: 100_000)
            try stepped.settle { thread.jobs.withLock { !$0.isEmpty } }
            let small = try send(size: 100)
            try stepped.settle { small.received.count > 100 }
            #expect(large.received.isEmpty && thread.jobs.withLock { $0.count } == 1)
            try stepped.settle {
                for job in thread.jobs.withLock({ exchange(&$0, with: []) }) { job() }
                return large.received.count > 100_000
            }
        }
    }
}
