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
        MemoryWait(memory, shard, origin, completion, request).attempt()
    }

    /// What a request's reservations draw on.
    func memory(for origin: StatementOrigin) -> StatementMemory { origin.memory ?? memory }
}

private final class MemoryWait: @unchecked Sendable {  // Owner: the running attempt.
    typealias Request = @Sendable (StatementOrigin, @escaping QueryProcessor.Completion) -> Void

    /// The processor keeps it; shards that counted references to it for each request would contend for its cache line.
    private unowned(unsafe) let memory: StatementMemory
    private let shard: Shard
    private var origin: StatementOrigin
    private let completion: QueryProcessor.Completion
    private let request: Request
    private var waitStart: UInt64?

    init(
        _ memory: StatementMemory,
        _ shard: Shard,
        _ origin: StatementOrigin,
        _ completion: @escaping QueryProcessor.Completion,
        _ request: @escaping Request
    ) {
        self.memory = memory
        self.shard = shard
        self.origin = origin
        self.completion = completion
        self.request = request
    }

    func attempt() {
        // Only a request that was refused once pays for counting what it holds.
        if waitStart != nil { origin.memory = StatementMemory(forRequest: memory) }
        request(origin) { self.end($0) }
    }

    private func end(_ outcome: StatementOutcome) {
        guard case .failure(let error) = outcome.result,
            memory.retry(after: error, since: &waitStart, on: shard.executor, { self.attempt() })
        else { return completion(outcome) }
    }
}
