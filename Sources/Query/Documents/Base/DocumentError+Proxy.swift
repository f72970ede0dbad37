// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment
internal import Node

extension DocumentError {
    /// Timeouts and missing replicas get codes on which drivers retry.
    init(_ error: ProxyError) {
        if case .caller(let shortage as MemoryShortage) = error {
            self.init(shortage)
            return
        }
        let code: ErrorCode =
            switch error.kind {
            case .overloaded, .staleSchema: .temporarilyUnavailable
            case .unavailable: .hostUnreachable
            case .timeout: .exceededTimeLimit
            case .tooLarge: .objectTooLarge
            case .diskFull: .outOfDiskSpace
            case .tableDropped: .queryPlanKilled
            case .shuttingDown: .shutdownInProgress
            case .failure: error.mayHaveWritten ? .hostUnreachable : .operationFailed
            }
        self.init(code, error.description)
    }

    /// The error for a command that may have written. A `ProxyError` speaks only of one attempt at one document.
    var afterWrites: DocumentError {
        guard isTransient, let denial = message.firstRange(of: "nothing was written") else { return self }
        let cause = message[..<denial.lowerBound]
        return DocumentError(code, "\(cause)some writes of the command may have been applied", details: details)
    }

    /// Calls the proxy and translates its error.
    static func translating<T>(_ body: () async throws(ProxyError) -> T) async throws(DocumentError) -> T {
        do {
            return try await body()
        } catch {
            throw DocumentError(error)
        }
    }
}

extension ProxyError {
    /// Whether a compare-and-set that failed so for the `failures`th time is worth repeating, if that is safe.
    ///
    /// Contention leaves outcomes open at once, so those get many tries; a timeout has taken seconds.
    func isWorthRepeating(failures: Int) -> Bool {
        if case .paxos(.unknown) = self { return failures < 16 }
        return (kind == .timeout || mayHaveWritten) && failures < 3
    }

    /// The same for a step of a protocol, which has no plan. Replicas may know before this node that the database is tracked.
    func isWorthRepeatingStep(failures: Int) -> Bool {
        kind == .staleSchema && failures < 16 || isWorthRepeating(failures: failures)
    }
}
