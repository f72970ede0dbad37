// SPDX-License-Identifier: Apache-2.0

/// One of MongoDB's error codes.
///
/// Codes without a name here are written as integer literals.
package struct ErrorCode: Hashable, Sendable, ExpressibleByIntegerLiteral {
    package let number: Int32

    package init(integerLiteral number: Int32) { self.number = number }

    /// The `codeName` of replies.
    package var name: String { Self.names[number] ?? "Location\(number)" }

    package static let internalError: ErrorCode = 1
    package static let badValue: ErrorCode = 2
    package static let noSuchKey: ErrorCode = 4
    package static let graphContainsCycle: ErrorCode = 5
    package static let hostUnreachable: ErrorCode = 6
    package static let failedToParse: ErrorCode = 9
    package static let userNotFound: ErrorCode = 11
    package static let unauthorized: ErrorCode = 13
    package static let typeMismatch: ErrorCode = 14
    package static let overflow: ErrorCode = 15
    package static let invalidLength: ErrorCode = 16
    package static let protocolError: ErrorCode = 17
    package static let authenticationFailed: ErrorCode = 18
    package static let illegalOperation: ErrorCode = 20
    package static let invalidBSON: ErrorCode = 22
    package static let namespaceNotFound: ErrorCode = 26
    package static let indexNotFound: ErrorCode = 27
    package static let pathNotViable: ErrorCode = 28
    package static let roleNotFound: ErrorCode = 31
    package static let conflictingUpdateOperators: ErrorCode = 40
    package static let cursorNotFound: ErrorCode = 43
    package static let namespaceExists: ErrorCode = 48
    package static let maxTimeMSExpired: ErrorCode = 50
    package static let dollarPrefixedFieldName: ErrorCode = 52
    package static let invalidIdField: ErrorCode = 53
    package static let notSingleValueField: ErrorCode = 54
    package static let invalidDBRef: ErrorCode = 55
    package static let emptyFieldName: ErrorCode = 56
    package static let dottedFieldName: ErrorCode = 57
    package static let commandNotFound: ErrorCode = 59
    package static let writeConcernFailed: ErrorCode = 64
    package static let immutableField: ErrorCode = 66
    package static let cannotCreateIndex: ErrorCode = 67
    package static let indexAlreadyExists: ErrorCode = 68
    package static let invalidOptions: ErrorCode = 72
    package static let invalidNamespace: ErrorCode = 73
    package static let unknownReplWriteConcern: ErrorCode = 79
    package static let indexOptionsConflict: ErrorCode = 85
    package static let indexKeySpecsConflict: ErrorCode = 86
    package static let networkTimeout: ErrorCode = 89
    package static let shutdownInProgress: ErrorCode = 91
    package static let operationFailed: ErrorCode = 96
    package static let unsatisfiableWriteConcern: ErrorCode = 100
    package static let commandNotSupported: ErrorCode = 115
    package static let conflictingOperationInProgress: ErrorCode = 117
    package static let documentValidationFailure: ErrorCode = 121
    package static let exceededMemoryLimit: ErrorCode = 146
    package static let viewDepthLimitExceeded: ErrorCode = 165
    package static let commandNotSupportedOnView: ErrorCode = 166
    package static let optionNotSupportedOnView: ErrorCode = 167
    package static let invalidPipelineOperator: ErrorCode = 168
    package static let cannotIndexParallelArrays: ErrorCode = 171
    package static let queryPlanKilled: ErrorCode = 175
    package static let invalidIndexSpecificationOption: ErrorCode = 197
    package static let queryFeatureNotAllowed: ErrorCode = 224
    package static let transactionTooOld: ErrorCode = 225
    package static let notImplemented: ErrorCode = 238
    package static let conversionFailure: ErrorCode = 241
    package static let exceededTimeLimit: ErrorCode = 262
    package static let indexBuildAborted: ErrorCode = 276
    package static let noQueryExecutionPlans: ErrorCode = 291
    package static let queryExceededMemoryLimitNoDiskUseAllowed: ErrorCode = 292
    package static let apiVersionError: ErrorCode = 322
    package static let mechanismUnavailable: ErrorCode = 334
    package static let unsupportedOpQueryCommand: ErrorCode = 352
    package static let cannotConvertIndexToUnique: ErrorCode = 359
    package static let temporarilyUnavailable: ErrorCode = 365
    package static let ingressRequestRateLimitExceeded: ErrorCode = 462
    package static let objectTooLarge: ErrorCode = 10334
    package static let duplicateKey: ErrorCode = 11000
    package static let interrupted: ErrorCode = 11601
    package static let databaseDifferCase: ErrorCode = 13297
    package static let outOfDiskSpace: ErrorCode = 14031
    package static let keyTooLong: ErrorCode = 17280
    package static let duplicateField: ErrorCode = 40413
    package static let missingField: ErrorCode = 40414
    package static let unknownField: ErrorCode = 40415

    private static let names: [Int32: String] = [
        1: "InternalError", 2: "BadValue", 4: "NoSuchKey", 6: "HostUnreachable", 8: "UnknownError", 9: "FailedToParse",
        5: "GraphContainsCycle", 11: "UserNotFound", 31: "RoleNotFound", 165: "ViewDepthLimitExceeded",
        167: "OptionNotSupportedOnView", 334: "MechanismUnavailable", 359: "CannotConvertIndexToUnique",
        462: "IngressRequestRateLimitExceeded",
        13: "Unauthorized", 14: "TypeMismatch", 15: "Overflow", 16: "InvalidLength", 17: "ProtocolError",
        18: "AuthenticationFailed", 20: "IllegalOperation", 22: "InvalidBSON", 26: "NamespaceNotFound", 27: "IndexNotFound",
        28: "PathNotViable", 30: "InvalidPath", 40: "ConflictingUpdateOperators", 43: "CursorNotFound", 48: "NamespaceExists",
        50: "MaxTimeMSExpired", 52: "DollarPrefixedFieldName", 53: "InvalidIdField", 54: "NotSingleValueField",
        55: "InvalidDBRef", 56: "EmptyFieldName", 57: "DottedFieldName", 59: "CommandNotFound", 64: "WriteConcernFailed",
        66: "ImmutableField", 67: "CannotCreateIndex", 68: "IndexAlreadyExists", 72: "InvalidOptions", 73: "InvalidNamespace",
        76: "NoReplicationEnabled", 79: "UnknownReplWriteConcern", 85: "IndexOptionsConflict", 86: "IndexKeySpecsConflict",
        89: "NetworkTimeout", 91: "ShutdownInProgress", 96: "OperationFailed", 100: "UnsatisfiableWriteConcern",
        112: "WriteConflict", 115: "CommandNotSupported", 117: "ConflictingOperationInProgress",
        121: "DocumentValidationFailure", 146: "ExceededMemoryLimit", 166: "CommandNotSupportedOnView",
        168: "InvalidPipelineOperator", 171: "CannotIndexParallelArrays", 175: "QueryPlanKilled",
        197: "InvalidIndexSpecificationOption", 207: "InvalidUUID", 224: "QueryFeatureNotAllowed", 225: "TransactionTooOld",
        237: "CursorKilled", 238: "NotImplemented", 241: "ConversionFailure", 251: "NoSuchTransaction",
        262: "ExceededTimeLimit", 276: "IndexBuildAborted", 291: "NoQueryExecutionPlans",
        292: "QueryExceededMemoryLimitNoDiskUseAllowed", 322: "APIVersionError", 323: "APIStrictError",
        133: "FailedToSatisfyReadPreference", 278: "UnsatisfiableCommitQuorum",
        352: "UnsupportedOpQueryCommand", 365: "TemporarilyUnavailable", 10334: "BSONObjectTooLarge", 11000: "DuplicateKey",
        11601: "Interrupted", 13297: "DatabaseDifferCase", 14031: "OutOfDiskSpace", 17280: "KeyTooLong",
        40413: "IDLDuplicateField", 40414: "IDLFailedToParse", 40415: "IDLUnknownField",
        47: "NoMatchingDocument", 125: "CommandFailed", 136: "CappedPositionLost", 239: "SnapshotTooOld",
        244: "TransactionAborted", 246: "SnapshotUnavailable", 256: "TransactionCommitted", 257: "TransactionTooLarge",
        260: "InvalidResumeToken", 263: "OperationNotSupportedInTransaction", 280: "ChangeStreamFatalError",
        286: "ChangeStreamHistoryLost", 217: "IncompleteTransactionHistory", 10107: "NotWritablePrimary",
    ]
}
