// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// The `timeseries` argument of `$out`.
///
/// Tholos has no time series collections, but reports a malformed argument as MongoDB does.
enum TimeSeriesOptions {
    private static let parameters: Parameters = Parameters(
        ["timeField": nil, "metaField": nil, "granularity": nil, "bucketMaxSpanSeconds": nil, "bucketRoundingSeconds": nil],
        notDocument: .typeMismatch,
        unknown: .unknownField
    )
    private static let secondsMax: Int64 = 365 * 86_400
    private static let spans: [String: Int64] = ["seconds": 3600, "minutes": 86_400, "hours": 30 * 86_400]

    /// Always throws.
    static func refuse(_ operand: Value) throws {
        func invalid(_ code: ErrorCode, _ expected: String) -> DocumentError {
            DocumentError(code, "timeseries of $out", needs: expected, got: operand)
        }
        let given: [Value?] = try parameters.read(operand, of: "timeseries of $out").map(\.nonNull)
        guard given[..<3].allSatisfy({ $0?.type ?? .string == .string }), given[3...].allSatisfy({ $0?.isNumber ?? true }) else {
            throw invalid(.typeMismatch, "strings as fields and granularity, and numbers as seconds")
        }
        let (span, rounding): (Int64?, Int64?) = (given[3]?.asRoundedInt64, given[4]?.asRoundedInt64)
        guard [span, rounding].allSatisfy({ (1...secondsMax).contains($0 ?? 1) }) else {
            throw invalid(.badValue, "seconds from 1 to \(secondsMax)")
        }
        let usualSpan: Int64? = given[2]?.asString.flatMap { spans[$0] }
        guard given[2] == nil || usualSpan != nil else { throw invalid(.badValue, "the granularity seconds, minutes or hours") }
        guard given[0] != nil else { throw invalid(.missingField, "a timeField") }
        guard usualSpan == nil ? span == rounding : rounding == nil && span ?? usualSpan == usualSpan else {
            throw invalid(.invalidOptions, "either a granularity, or equal bucketMaxSpanSeconds and bucketRoundingSeconds")
        }
        throw DocumentError(.commandNotSupported, "time series collections are not supported; leave out timeseries")
    }
}
