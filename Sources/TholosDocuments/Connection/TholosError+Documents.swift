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
                .documentValidationFailure, .immutableField, .objectTooLarge, .commandNotSupportedOnView, .unknownField,
                .missingField, .duplicateField, .conflictingUpdateOperators, .pathNotViable, .dollarPrefixedFieldName,
                .emptyFieldName,
                .dottedFieldName, .invalidIdField, .notSingleValueField, .invalidDBRef, .invalidLength, .invalidPipelineOperator,
                .conversionFailure, .commandNotFound, .cannotCreateIndex, .invalidIndexSpecificationOption, .indexOptionsConflict,
                .indexKeySpecsConflict, .cannotIndexParallelArrays, .keyTooLong, .optionNotSupportedOnView, .userNotFound,
                .roleNotFound, .databaseDifferCase, .noQueryExecutionPlans:
                .invalid
            case .unauthorized, .authenticationFailed: .unauthorized
            case .namespaceExists: .alreadyExists
            case .duplicateKey: .duplicateKey
            case 112: .writeConflict
            // The numbers are MongoDB's further codes for a lost host, an election and a shutdown.
            case .hostUnreachable, .shutdownInProgress, 7, 134, 189, 9001, 10107, 11600, 11602, 13435, 13436: .unavailable
            case .temporarilyUnavailable, .ingressRequestRateLimitExceeded: .overloaded
            case .exceededTimeLimit, .maxTimeMSExpired, .writeConcernFailed, .networkTimeout: .timeout
            case 286: .historyLost
            // Each check of a stage's or an operator's arguments has a long code without a name.
            default: failure.code.number >= 10_000 && failure.code.name.hasPrefix("Location") ? .invalid : .other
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
        if labels.contains("RetryableWriteError") || labels.contains("ResumableChangeStreamError") { return true }
        return [.unavailable, .overloaded, .timeout].contains(reason) && kind != .server(code: ErrorCode.maxTimeMSExpired.number)
    }

    /// Whether a write that failed with it may have been applied.
    var isOutcomeUnknown: Bool {
        guard !isUnsent, !labels.contains("NoWritesPerformed") else { return false }
        // A rate limit refuses a command before it runs.
        if reason == .overloaded { return !hasCode(.ingressRequestRateLimitExceeded) }
        return [.unavailable, .timeout, .cancelled, .closed].contains(reason)
            || hasCode(.interrupted, .internalError, .operationFailed, .outOfDiskSpace, .queryPlanKilled)
    }

    func hasCode(_ codes: ErrorCode...) -> Bool { codes.contains { kind == .server(code: $0.number) } }
}
