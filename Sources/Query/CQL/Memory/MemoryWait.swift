// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Environment
package import Node

extension QueryProcessor {
    /// Runs a request on its connection's shard, and again while the node lacks memory for it, for `memoryWaitMax` at most.
    package func waitingForMemory(
        on shard: Shard,
        _ completion: @escaping Completion,
        _ request: @escaping @Sendable (@escaping Completion) -> Void
    ) {
        MemoryWait(memory, shard, completion, request).attempt()
    }
}

private final class MemoryWait: @unchecked Sendable {  // Owner: the running attempt.
    typealias Request = @Sendable (@escaping QueryProcessor.Completion) -> Void

    /// The processor keeps it; shards that counted references to it for each request would contend for its cache line.
    private unowned(unsafe) let memory: StatementMemory
    private let shard: Shard
    private let completion: QueryProcessor.Completion
    private let request: Request
    private var waitStart: UInt64?

    init(_ memory: StatementMemory, _ shard: Shard, _ completion: @escaping QueryProcessor.Completion, _ request: @escaping Request)
    {
        self.memory = memory
        self.shard = shard
        self.completion = completion
        self.request = request
    }

    func attempt() { request { self.end($0) } }

    private func end(_ outcome: StatementOutcome) {
        guard case .failure(let error) = outcome.result,
            memory.retry(after: error, since: &waitStart, on: shard.executor, { self.attempt() })
        else { return completion(outcome) }
    }
}
