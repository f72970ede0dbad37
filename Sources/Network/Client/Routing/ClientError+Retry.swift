// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol

extension ClientError {
    /// Whether another node may be asked: the first has done nothing, or the request may be executed twice.
    ///
    /// - Parameter isDivisible: whether it goes to several partitions: one may be written when another is refused.
    func mayBeRetried(isIdempotent: Bool, isDivisible: Bool = false) -> Bool {
        switch kind {
        case .connection, .timeout: isIdempotent || isUnsent
        case .protocolViolation, .closed, .cancelled: false
        case .server(let error):
            switch error.kind {
            case .bootstrapping: true
            case .overloaded, .unavailable: isIdempotent || !isDivisible
            case .readTimeout, .readFailure, .writeTimeout, .writeFailure, .server, .truncate: isIdempotent
            default: false
            }
        }
    }

    /// Whether the node is lost. What it had to do goes to others at once, and no more comes to it: that is no overload that
    /// retries could make worse, so they don't need the budget.
    var isLostConnection: Bool {
        if case .connection = kind { return true }
        return false
    }

    /// Whether the node is lost, starting or stopping.
    var isOfRestart: Bool {
        if case .bootstrapping? = serverError?.kind { return true }
        return isLostConnection
    }

    /// Whether a write that failed with it may have been applied.
    var isOutcomeUnknown: Bool { mayBeRetried(isIdempotent: true) && !mayBeRetried(isIdempotent: false) }

    /// Whether a batch was refused for its size, in Cassandra's words: nothing of it was done. How large it is there depends on
    /// the table too, as on its time to live, which stands in each cell.
    var isOfLargeBatch: Bool {
        guard case .invalid? = serverError?.kind else { return false }
        return message.hasPrefix("Batch too large")
    }

    /// Whether nobody waited for the answer any more.
    var isCancellation: Bool {
        if case .cancelled = kind { return true }
        return false
    }

    /// Whether it tells of the node's state more than of the request.
    var isNodesFault: Bool {
        switch kind {
        case .connection, .timeout, .protocolViolation: true
        case .closed, .cancelled: false
        case .server(let error):
            switch error.kind {
            case .overloaded, .bootstrapping, .server: true
            // Who is cut off from the other nodes says so at once, and would be taken for the fastest of all.
            case .unavailable: true
            default: false
            }
        }
    }
}
