// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// A result that any number of tasks wait for. A task that is cancelled stops waiting, and the others go on.
package final class Promise<Value: Sendable>: Sendable {
    package typealias Outcome = Result<Value, TholosError>

    private struct State {
        var outcome: Outcome?
        var waiters: [Int: CheckedContinuation<Outcome, Never>] = [:]
        var lastID: Int = 0
    }

    private let state: Mutex<State> = Mutex(State())

    package init() {}

    /// Returns false, and does nothing, if it has its result already.
    @discardableResult
    package func complete(_ outcome: Outcome) -> Bool {
        let waiters: [CheckedContinuation<Outcome, Never>]? = state.withLock { state in
            guard state.outcome == nil else { return nil }
            state.outcome = outcome
            defer { state.waiters = [:] }
            return Array(state.waiters.values)
        }
        for waiter in waiters ?? [] { waiter.resume(returning: outcome) }
        return waiters != nil
    }

    package func value() async throws(TholosError) -> Value {
        let id = state.withLock { state in
            state.lastID += 1
            return state.lastID
        }
        let outcome: Outcome = await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let known: Outcome? = state.withLock { state in
                    if let outcome = state.outcome { return outcome }
                    if Task.isCancelled { return .failure(.cancelled) }
                    state.waiters[id] = continuation
                    return nil
                }
                if let known { continuation.resume(returning: known) }
            }
        } onCancel: {
            state.withLock { $0.waiters.removeValue(forKey: id) }?.resume(returning: .failure(.cancelled))
        }
        return try outcome.get()
    }
}
