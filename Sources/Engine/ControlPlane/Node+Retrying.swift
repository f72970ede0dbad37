// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model

/// Repeats the idempotent requests of backups and restores. A timeout or an overload must not end a job of hours.
extension Node {
    typealias RetriedCompletion<Value> = @Sendable (Result<Value, ProxyError>) -> Void

    /// Runs a request, and repeats it with backoff after timeouts and overloads.
    func retrying<Value: Sendable>(
        attempts: Int = 9,
        _ request: (@escaping RetriedCompletion<Value>) -> Void
    ) async throws(ProxyError) -> Value {
        var attempt = 0
        while true {
            let result: Result<Value, ProxyError> = await completion(of: request)
            let delay: UInt64 = 100_000_000 << attempt
            attempt += 1
            guard case .failure(let error) = result, [.overloaded, .timeout].contains(error.kind), attempt < attempts else {
                return try result.get()
            }
            await completion { done in environment.background.schedule(after: delay) { done(()) } }
        }
    }

    /// Runs a request at `level`, or else at `QUORUM`, and returns the level that it met.
    func retrying<Value: Sendable>(
        preferring level: Consistency,
        _ request: (Consistency, @escaping RetriedCompletion<Value>) -> Void
    ) async throws(ProxyError) -> (value: Value, level: Consistency) {
        // A node that hangs would cost each request a timeout, until gossip marks it down.
        let isAnyHung = coordinator.map { $0.silentNodes.contains(where: $0.isAlive) } ?? false
        if !isAnyHung, let value: Value = try? await retrying(attempts: 2, { request(level, $0) }) { return (value, level) }
        return (try await retrying { request(.quorum, $0) }, .quorum)
    }
}
