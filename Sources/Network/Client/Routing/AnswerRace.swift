// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Synchronization

/// Waits for the first of several attempts that succeeds, or for the last that fails.
final class AnswerRace: Sendable {
    typealias Answer = Result<ResponseMessage, ClientError>

    private struct State {
        var running = 0
        var begun = 0
        var answer: Answer?
        var waiter: CheckedContinuation<Answer, Never>?
        var tasks: [Task<Void, Never>] = []
        var isCancelled = false
    }

    private let state = Mutex(State())

    /// How many attempts there were: no more begin when there is an answer.
    var attempts: Int { state.withLock { $0.begun } }

    /// Whether another attempt would begin.
    var isOpen: Bool { state.withLock { $0.answer == nil && !$0.isCancelled } }

    /// Begins an attempt, unless there is an answer already or nobody waits for it any more.
    func begin(_ attempt: @escaping @Sendable () async -> Answer) {
        state.withLock { state in
            guard state.answer == nil, !state.isCancelled else { return }
            state.running += 1
            state.begun += 1
            state.tasks.append(Task { self.end(await attempt()) })
        }
    }

    /// Cancels the attempts, which then end soon.
    func cancel() {
        let tasks = state.withLock { state in
            state.isCancelled = true
            return state.tasks
        }
        for task in tasks { task.cancel() }
    }

    /// An attempt has ended.
    private func end(_ answer: Answer) {
        let waiter = state.withLock { state -> CheckedContinuation<Answer, Never>? in
            state.running -= 1
            var isSuccess = false
            if case .success = answer { isSuccess = true }
            guard state.answer == nil, isSuccess || state.running == 0 else { return nil }
            state.answer = answer
            return state.waiter.take()
        }
        waiter?.resume(returning: answer)
    }

    /// The answer; called once, after the first attempt has begun.
    func wait() async -> Answer {
        await withTaskCancellationHandler {
            await withCheckedContinuation { (continuation: CheckedContinuation<Answer, Never>) in
                let answer = state.withLock { state in
                    if state.answer == nil { state.waiter = continuation }
                    return state.answer
                }
                if let answer { continuation.resume(returning: answer) }
            }
        } onCancel: {
            cancel()
        }
    }
}
