// SPDX-License-Identifier: Apache-2.0

internal import BSON
import CQLProtocol

/// Why a request failed, in the same terms for both protocols: the label `error`.
enum RequestErrorKind: Int, CaseIterable, Sendable {
    case invalid, unauthorized, unprepared, overloaded, unavailable, timeout, server

    var name: String { "\(self)" }

    init(_ error: CQLError) {
        switch error.kind {
        case .protocolViolation, .syntax, .invalid, .config, .alreadyExists, .functionFailure: self = .invalid
        case .badCredentials, .unauthorized: self = .unauthorized
        case .unprepared: self = .unprepared
        case .overloaded: self = .overloaded
        case .unavailable, .bootstrapping: self = .unavailable
        case .readTimeout, .writeTimeout, .casWriteUnknown: self = .timeout
        case .server, .truncate, .readFailure, .writeFailure, .cdcWriteFailure, .other: self = .server
        }
    }

    init(_ code: ErrorCode) {
        switch code {
        case .unauthorized, .authenticationFailed: self = .unauthorized
        case .temporarilyUnavailable, .ingressRequestRateLimitExceeded: self = .overloaded
        case .hostUnreachable, .shutdownInProgress: self = .unavailable
        case .maxTimeMSExpired, .exceededTimeLimit, .networkTimeout, .writeConcernFailed: self = .timeout
        case .internalError, .operationFailed, .outOfDiskSpace: self = .server
        default: self = .invalid
        }
    }

    /// Of a document command's reply; nil if it reports no error.
    ///
    /// A write of which any statement failed has the kind of its first error.
    init?(reply: Document, to operation: RequestOperation) {
        let error: Document?
        // Only a failed command's reply, or an empty one, begins with `ok`.
        if let first = reply.first, first.name == "ok" {
            error = reply
        } else {
            switch operation {
            case .insert, .update, .delete, .findAndModify:
                error = reply["writeErrors"]?.asArray?.first?.asDocument ?? reply["writeConcernError"]?.asDocument
            case .bulkWrite where reply["nErrors"]?.asExactInt64 != 0:
                let results: [Value] = reply["cursor"]?.asDocument?["firstBatch"]?.asArray ?? []
                error = results.lazy.compactMap(\.asDocument).first { $0["code"] != nil }
            case .bulkWrite: error = reply["writeConcernError"]?.asDocument
            default: return nil
            }
        }
        guard let code = error?["code"]?.asExactInt64 else { return nil }
        self.init(ErrorCode(integerLiteral: Int32(clamping: code)))
    }
}
