// SPDX-License-Identifier: Apache-2.0

package import BSON
package import Bytes
internal import CPCRE2
internal import Synchronization

/// A compiled PCRE2 pattern over UTF-8 text, usable from any thread.
///
/// A match that backtracks too much fails with an error.
package final class RegularExpression: @unchecked Sendable {  // PCRE2 only reads `code` and `limits`; `spare` has a lock.
    private static let stepsMax: UInt32 = 10_000_000
    private static let heapKibibytesMax: UInt32 = 64 << 10

    private let pattern: String
    private let flags: UInt32
    private let code: OpaquePointer
    private let limits: OpaquePointer?
    /// The addresses of match data blocks that are not in use.
    ///
    /// Reusing them keeps matching free of allocations.
    private let spare = Mutex<[UInt]>([])

    /// Throws `DocumentError` 51108 for an option other than `i`, `m`, `s`, `u` and `x`, and 51091 for an invalid pattern.
    package init(pattern: String, options: String) throws(DocumentError) {
        var flags = PCRE2_UTF | PCRE2_NEVER_BACKSLASH_C
        for option in options.unicodeScalars {
            switch option {
            case "i": flags |= PCRE2_CASELESS
            case "m": flags |= PCRE2_MULTILINE
            case "s": flags |= PCRE2_DOTALL
            case "x": flags |= PCRE2_EXTENDED
            case "u": break
            default:
                let flag = ExtendedJSON.quoted(String(option))
                throw DocumentError(51108, "invalid flag in regex options: \(flag); use i, m, s, u or x")
            }
        }
        var status: Int32 = 0
        var offset = 0
        guard let code = pcre2_compile_8(pattern, pattern.utf8.count, flags, &status, &offset, nil) else {
            throw DocumentError(
                51091,
                "invalid regular expression \(ExtendedJSON.quoted(pattern)): \(Self.text(status)) at byte \(offset)"
            )
        }
        self.pattern = pattern
        self.flags = flags
        self.code = code
        limits = pcre2_match_context_create_8(nil)
        pcre2_set_match_limit_8(limits, Self.stepsMax)
        pcre2_set_heap_limit_8(limits, Self.heapKibibytesMax)
    }

    deinit {
        for address in spare.withLock({ $0 }) { pcre2_match_data_free_8(OpaquePointer(bitPattern: address)) }
        pcre2_match_context_free_8(limits)
        pcre2_code_free_8(code)
    }

    /// Whether the pattern occurs in `text`, which must be valid UTF-8.
    package func matches(_ text: ByteView) throws(DocumentError) -> Bool { try search(text, from: 0) { _ in true } ?? false }

    /// The byte ranges of the first match at or after `start`: the whole match, then each group, nil if it took no part.
    ///
    /// `text` must be valid UTF-8, and `start` the offset of a character or of the end.
    package func firstMatch(in text: ByteView, from start: Int = 0) throws(DocumentError) -> [Range<Int>?]? {
        guard start == text.count || (start < text.count && !UTF8.isContinuation(text[start])) else { return nil }
        return try search(text, from: start) { data in
            let offsets = UnsafeBufferPointer(
                start: pcre2_get_ovector_pointer_8(data),
                count: 2 * Int(pcre2_get_ovector_count_8(data))
            )
            return stride(from: 0, to: offsets.count, by: 2).map {
                offsets[$0] < 0 ? nil : min(offsets[$0], offsets[$0 + 1])..<offsets[$0 + 1]
            }
        }
    }

    private func search<Result>(
        _ text: ByteView,
        from start: Int,
        _ read: (OpaquePointer) -> Result
    ) throws(DocumentError) -> Result? {
        let reused = spare.withLock { $0.popLast() }.flatMap { OpaquePointer(bitPattern: $0) }
        guard let data = reused ?? pcre2_match_data_create_from_pattern_8(code, nil) else {
            throw DocumentError(.exceededMemoryLimit, "out of memory while matching a regular expression")
        }
        defer { spare.withLock { $0.append(UInt(bitPattern: data)) } }
        let subject = text.base.assumingMemoryBound(to: UInt8.self)
        let status = pcre2_match_8(code, subject, text.count, start, PCRE2_NO_UTF_CHECK, data, limits)
        if status == PCRE2_ERROR_NOMATCH { return nil }
        guard status >= 0 else {
            let problem = "regular expression \(ExtendedJSON.quoted(pattern)) failed: \(Self.text(status))"
            throw DocumentError(51156, problem + "; simplify it, for example by removing nested repetition")
        }
        return read(data)
    }

    private static func text(_ status: Int32) -> String {
        String(unsafeUninitializedCapacity: 256) { max(0, Int(pcre2_get_error_message_8(status, $0.baseAddress, $0.count))) }
    }

    /// Bytes that every matching text begins with; none if the pattern does not make that plain.
    var literalPrefix: [UInt8] {
        var rest = Array(pattern.utf8)[...]
        guard flags & (PCRE2_CASELESS | PCRE2_EXTENDED) == 0, !rest.contains(UInt8(ascii: "|")) else { return [] }
        let anchors = flags & PCRE2_MULTILINE == 0 ? ["\\A", "^"] : ["\\A"]
        guard let anchor = anchors.first(where: { rest.starts(with: $0.utf8) }) else { return [] }
        rest.removeFirst(anchor.utf8.count)
        var prefix: [UInt8] = []
        while let byte = rest.first {
            if byte == UInt8(ascii: "\\"), let escaped = rest.dropFirst().first,
                " !\"#$%&'()*+,-./:;<=>?@[\\]^_`{}~".utf8.contains(escaped)
            {
                rest.removeFirst()
            } else if "\\^$.[()*+?{".utf8.contains(byte) {
                break
            }
            prefix.append(rest.removeFirst())
        }
        // A quantifier may make the last character optional, also across a comment or an empty quotation.
        if ["*", "?", "{", "\\Q", "\\E", "(?#"].contains(where: { rest.starts(with: $0.utf8) }) {
            while let last = prefix.popLast(), UTF8.isContinuation(last) {}
        }
        return prefix
    }
}
