// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Environment
package import Node

extension QueryProcessor {
    /// Runs a request on its connection's shard, and again while the node lacks memory for it, for `memoryWaitMax` at most.
    package func waitingForMemory(
        on shard: Shard,
        _ origin: StatementOrigin,
        _ completion: @escaping Completion,
        _ request: @escaping @Sendable (StatementOrigin, @escaping Completion) -> Void
    ) {
        MemoryWait(memory, shard, origin, completion, .other(request)).attempt()
    }

    /// What a request's reservations draw on.
    func memory(for origin: StatementOrigin) -> StatementMemory { origin.memory ?? memory }
}

/// A request of the general route, with all that it takes to run it again.
final class MemoryWait: @unchecked Sendable {  // Owner: the running attempt.
    enum Request {
        /// Most requests are such, and a closure would cost each of them an allocation.
        case prepared(StatementID, resultMetadataID: StatementID?, QueryParameters, ShardProcessor)
        case other(@Sendable (StatementOrigin, @escaping QueryProcessor.Completion) -> Void)
    }

    /// The processor keeps it; shards that counted references to it for each request would contend for its cache line.
    private unowned(unsafe) let memory: StatementMemory
    private let shard: Shard
    private let origin: StatementOrigin
    private let completion: QueryProcessor.Completion
    private let request: Request
    private var waitStart: UInt64?

    init(
        _ memory: StatementMemory,
        _ shard: Shard,
        _ origin: StatementOrigin,
        _ completion: @escaping QueryProcessor.Completion,
        _ request: Request
    ) {
        self.memory = memory
        self.shard = shard
        self.origin = origin
        self.completion = completion
        self.request = request
    }

    func attempt() {
        guard waitStart != nil else { return run(origin) }
        // Only a request that was refused once pays for counting what it holds.
        var counted = origin
        counted.memory = StatementMemory(forRequest: memory)
        run(counted)
    }

    private func run(_ origin: StatementOrigin) {
        switch request {
        case .prepared(let id, let metadataID, let parameters, let originShard):
            originShard.processor.execute(id, resultMetadataID: metadataID, parameters, origin) { self.end($0) }
        case .other(let body): body(origin) { self.end($0) }
        }
    }

    private func end(_ outcome: StatementOutcome) {
        guard case .failure(let error) = outcome.result,
            memory.retry(after: error, since: &waitStart, on: shard.executor, { self.attempt() })
        else { return completion(outcome) }
    }
}
