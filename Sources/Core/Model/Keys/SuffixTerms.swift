// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// The terms by which an index in SASI's mode `CONTAINS` finds a substring: a substring is the prefix of a suffix.
///
///     term = FF component
///
/// The component is the start of a suffix, or empty for a token that is too long to have its suffixes indexed. Every search also
/// reads the rows with that term. `FF` keeps these terms out of the ranges of whole values.
package enum SuffixTerms {
    /// How many bytes of a suffix are kept; the test of the row decides about longer substrings.
    package static let lengthMax: Int = 12
    /// The longest token whose suffixes are indexed, in bytes, which bounds the postings of a value.
    package static let tokenLengthMax: Int = 1024

    /// Calls `body` with each suffix of a UTF-8 token that `append` makes a term of.
    package static func forEachSuffix(of token: ByteView, _ body: (ByteView) -> Void) {
        guard token.count <= tokenLengthMax else { return body(.empty) }
        for start in 0..<token.count where !UTF8.isContinuation(token[start]) { body(token.dropFirst(start)) }
    }

    package static func append(_ suffix: ByteView, to writer: inout ByteWriter) {
        writer.append(0xFF)
        PostingKey.appendComponent(suffix.prefix(min(suffix.count, lengthMax)), type: .text, to: &writer)
    }
}
