// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// Runs the filter of a vector search off the shard, until the search is interrupted.
final class NearestMeter: MeteredRequest {
    let pool: ComputePool
    private let interruption: @Sendable () -> ProxyError?

    /// - Parameter interruption: asked on any thread.
    init(_ node: Node, interruption: @escaping @Sendable () -> ProxyError?) {
        (pool, self.interruption) = (node.computePool, interruption)
    }

    func checkDeadline() throws(ProxyError) { if let error = interruption() { throw error } }

    /// Each attempt has a whole time slice, since a search makes one in a turn.
    func addShardTime(_ nanoseconds: Int) -> Int { 0 }

    /// Runs `body`, which may be stopped and called again, on the compute pool.
    func resultOffShard<Output: Sendable>(
        of body: @escaping @Sendable () throws(ProxyError) -> Output
    ) async -> Result<Output, ProxyError> {
        do {
            return .success(try await computeOffShard { try body() })
        } catch let shortage as MemoryShortage where !shortage.isTemporary {
            return .failure(.caller(shortage))
        } catch {
            return .failure(error as? ProxyError ?? .overloaded("\(error)"))
        }
    }

    /// The same, and then `done` on the shard.
    func computeOffShard<Output: Sendable>(
        _ body: @escaping @Sendable () throws(ProxyError) -> Output,
        returningTo shard: Shard,
        done: @escaping @Sendable (Result<Output, ProxyError>) -> Void
    ) {
        Task(executorPreference: shard.executor) {
            let result: Result<Output, ProxyError> = await self.resultOffShard(of: body)
            shard.executor.yield { done(result) }
        }
    }
}
