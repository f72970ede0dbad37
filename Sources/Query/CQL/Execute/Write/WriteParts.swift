// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model
import Synchronization

/// Waits for what one statement or batch writes to several places, and says what became of it.
///
/// A refusal, as overloaded or unavailable, tells a client that nothing was done: drivers send the same again to
/// another node. So it is the answer only if every part was refused.
final class WriteParts: Sendable {
    private struct State {
        var left: Int
        var failure: CQLError?
        /// Whether a part was written, or may have been.
        var isBegun = false
    }

    private let consistency: Consistency
    private let type: CQLError.WriteType
    private let done: @Sendable (CQLError?) -> Void
    private let state: Mutex<State>

    /// Waits for `count` calls of `finish`, at least one.
    init(
        _ count: Int,
        _ consistency: Consistency,
        _ type: CQLError.WriteType,
        done: @escaping @Sendable (CQLError?) -> Void
    ) {
        self.consistency = consistency
        self.type = type
        self.done = done
        // A logged batch is in its log by now, and will be written whatever is refused.
        state = Mutex(State(left: count, isBegun: type == .batch))
    }

    /// Notes that a part was written, or why not.
    func finish(_ error: CQLError?) {
        let isRefused = error.map { WriteParts.isRefusal($0) } ?? false
        let end = state.withLock { state -> State? in
            state.left -= 1
            if !isRefused { state.isBegun = true }
            if state.failure == nil { state.failure = error }
            return state.left == 0 ? state : nil
        }
        guard let end else { return }
        guard let failure = end.failure, end.isBegun, WriteParts.isRefusal(failure) else { return done(end.failure) }
        done(
            CQLError(
                .writeTimeout(CQLError.Answers(consistency, 0, 1), type),
                "a part of the write was refused, and others were written or may still be; it can be sent again if it"
                    + " is idempotent. Of the refused part: \(failure.message)"
            )
        )
    }

    private static func isRefusal(_ error: CQLError) -> Bool {
        switch error.kind {
        case .overloaded, .unavailable: true
        default: false
        }
    }
}
