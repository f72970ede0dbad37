// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Before which moments, in seconds since 1970, deletions may be purged: one moment for all tokens, or, where repairs
/// decide, one for each range.
package struct PurgeHorizon: Sendable, Hashable {
    private struct Span: Hashable {
        var range: TokenRange
        let time: Int64
    }

    /// In order and apart; for other tokens there is `rest`.
    private var spans: [Span] = []
    private let rest: Int64
    /// No token has a later moment.
    private var latest = Int64.max

    /// The same moment for all tokens.
    package init(_ time: Int64) { rest = time }

    /// No deletion may be purged.
    package static let never = PurgeHorizon(.min)

    /// Sets the moment of a range behind all that have one.
    package mutating func append(_ range: TokenRange, _ time: Int64) {
        if let last = spans.last {
            invariant(last.range.last < range.first, "ranges of a purge horizon in order")
            if last.time == time, last.range.last.value + 1 == range.first.value {
                spans[spans.count - 1].range = TokenRange(last.range.first, range.last)
                return
            }
        }
        spans.append(Span(range: range, time: time))
    }

    /// The same moments, but for those after `time`, which takes their place.
    package func limited(to time: Int64) -> PurgeHorizon {
        var limited = self
        limited.latest = min(latest, time)
        return limited
    }

    /// Whether all tokens have the same moment.
    package var isUniform: Bool { spans.isEmpty }

    /// The moment of a token.
    package func time(of token: Token) -> Int64 {
        let index = index(of: token)
        return min(latest, index < spans.count && spans[index].range.first <= token ? spans[index].time : rest)
    }

    /// The earliest moment that a token of a range has.
    package func earliest(in range: TokenRange) -> Int64 {
        var earliest = latest
        // The first token that is still to be looked at.
        var next = range.first
        for span in spans[index(of: range.first)...] where span.range.first <= range.last {
            if span.range.first > next { earliest = min(earliest, rest) }
            earliest = min(earliest, span.time)
            if span.range.last >= range.last { return earliest }
            next = Token(span.range.last.value + 1)
        }
        return min(earliest, rest)
    }

    /// The first span that doesn't end before a token.
    private func index(of token: Token) -> Int { spans.prefixCount { $0.range.last < token } }
}
