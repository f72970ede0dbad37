// SPDX-License-Identifier: Apache-2.0

internal import Environment
import Synchronization

/// Runs password hashes off the shards' threads, those of suspect clients last.
final class HashingQueue: Sendable {
    private struct Job {
        let run: @Sendable () -> Void
    }

    /// Of each kind.
    private static let lengthMax: Int = 4096

    let executor: any Executor
    private let waiting: Mutex<(ordinary: ArraySlice<Job>, suspect: ArraySlice<Job>)> = Mutex(([], []))

    init(_ executor: any Executor) { self.executor = executor }

    /// - Returns: false if the queue is full.
    func add(isSuspect: Bool, _ run: @escaping @Sendable () -> Void) -> Bool {
        let (isAdded, isFirst): (Bool, Bool) = waiting.withLock { waiting in
            guard (isSuspect ? waiting.suspect : waiting.ordinary).count < Self.lengthMax else { return (false, false) }
            if isSuspect { waiting.suspect.append(Job(run: run)) } else { waiting.ordinary.append(Job(run: run)) }
            return (true, waiting.ordinary.count + waiting.suspect.count == 1)
        }
        if isFirst { runNext() }
        return isAdded
    }

    /// The executor is given one job at a time, so that its timers never wait behind the whole queue.
    private func runNext() {
        executor.execute { [self] in
            let (job, hasMore): (Job?, Bool) = waiting.withLock { waiting in
                let job: Job? = waiting.ordinary.popFirst() ?? waiting.suspect.popFirst()
                let hasMore: Bool = !waiting.ordinary.isEmpty || !waiting.suspect.isEmpty
                // A slice keeps what it has dropped, and that holds passwords.
                if !hasMore { waiting = ([], []) }
                return (job, hasMore)
            }
            if hasMore { runNext() }
            job?.run()
        }
    }
}
