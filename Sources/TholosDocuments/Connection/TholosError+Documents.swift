// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Client
internal import MongoProtocol
internal import TholosClient

extension TholosError {
    /// The failure of a command, or of the first of its writes that failed; nil if there is none.
    init?(reply: Document) {
        guard let failure = ServerFailure(reply) ?? ServerFailure.ofWrites(in: reply).first else { return nil }
        let reason: Reason =
            switch failure.code {
            case .badValue, .failedToParse, .typeMismatch, .invalidOptions, .invalidNamespace, .namespaceNotFound, .indexNotFound,
                .documentValidationFailure, .immutableField, .objectTooLarge, .commandNotSupportedOnView, .unknownField:
                .invalid
            case .unauthorized, .authenticationFailed: .unauthorized
            case .namespaceExists: .alreadyExists
            case .duplicateKey: .duplicateKey
            case 112: .writeConflict
            case .hostUnreachable, .shutdownInProgress: .unavailable
            case .temporarilyUnavailable, .ingressRequestRateLimitExceeded: .overloaded
            case .exceededTimeLimit, .maxTimeMSExpired, .writeConcernFailed: .timeout
            case 286: .historyLost
            default: .other
            }
        self.init(.server(code: failure.code.number), failure.message, reason: reason)
        labels = reply["errorLabels"]?.asArray?.compactMap(\.asString) ?? []
    }

    /// The error of a connection, whose own message does not name the node.
    init(_ error: ClientError, at place: String) {
        let plain = TholosError(error)
        self.init(plain.kind, error.isSecurityFailure ? plain.description : "\(place): \(plain)", reason: plain.reason)
        isUnsent = plain.isUnsent
    }

    /// Whether the cluster failed and not the request, so that another attempt may succeed.
    var isTransient: Bool {
        [.unavailable, .overloaded, .timeout].contains(reason) && kind != .server(code: ErrorCode.maxTimeMSExpired.number)
    }
}
