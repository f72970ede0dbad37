// SPDX-License-Identifier: Apache-2.0

package import BSON
package import Bytes
internal import CPCRE2
internal import Environment
internal import Synchronization

/// A compiled PCRE2 pattern over UTF-8 text, usable from any thread.
///
/// Compiling and matching obey `Work`. PCRE2's step limit does not bound a search, since it restarts at each position. So a short
/// text is first searched with a limit that keeps the whole search short. All others run a second code, with a callout before
/// each item.
package final class RegularExpression: @unchecked Sendable {  // PCRE2 only reads the codes; `metered` has a lock.
    private static let sizeMax: Int = 256 << 10
    private static let stepsMax: Int = 10_000_000
    /// The most character tests of a search without callouts.
    private static let quickCostMax: Int = 1 << 18
    /// The most character tests of any call that cannot be interrupted: a few seconds at worst, off the shard.
    private static let stepCostMax: Int = 1 << 31

    private let pattern: String
    private let options: String
    private let flags: UInt32
    private let code: OpaquePointer
    private let cost: PatternCost
    /// About the number of items in `code`.
    private let itemCount: Int
    private let groupCount: Int
    private let isAnchored: Bool
    /// Whether an item may read the whole text and then fail.
    private let readsAhead: Bool
    /// The address of the code with callouts once it is needed; 0 if it would be too large for PCRE2.
    private let metered: Mutex<UInt?> = Mutex(nil)

    var source: Value { .regex(pattern: pattern, options: options) }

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
        guard pattern.utf8.count <= Self.sizeMax else {
            throw DocumentError(51091, "a regular expression has \(pattern.utf8.count) bytes; the limit is \(Self.sizeMax)")
        }
        var text = pattern
        let cost = text.withUTF8 { PatternCost(ByteView(UnsafeRawBufferPointer($0)), isCaseless: flags & PCRE2_CASELESS != 0) }
        guard cost.foldedCount <= Self.stepCostMax / 8 else {
            let problem = "has too many wide ranges of characters to ignore their case; use fewer, or \\p{…}"
            throw DocumentError(51091, "regular expression \(pattern.excerpt) \(problem)")
        }
        var status: Int32 = 0
        var offset = 0
        guard let code = try Self.compile(pattern, flags, cost, &status, &offset) else {
            throw DocumentError(51091, "invalid regular expression \(pattern.excerpt): \(Self.text(status)) at byte \(offset)")
        }
        self.pattern = pattern
        self.options = options
        self.flags = flags
        self.code = code
        self.cost = cost
        // The code begins with a header.
        itemCount = max(Self.size(of: code) - 128, 16) / 2
        groupCount = Int(Self.number(PCRE2_INFO_CAPTURECOUNT, of: code))
        isAnchored = Self.number(PCRE2_INFO_ALLOPTIONS, of: code) & PCRE2_ANCHORED != 0
        readsAhead = cost.hasClusters || Self.number(PCRE2_INFO_BACKREFMAX, of: code) > 0
    }

    deinit {
        pcre2_code_free_8(metered.withLock { $0 }.flatMap { OpaquePointer(bitPattern: $0) })
        pcre2_code_free_8(code)
    }

    private static func compile(
        _ pattern: String,
        _ flags: UInt32,
        _ cost: PatternCost,
        _ status: inout Int32,
        _ offset: inout Int
    ) throws(DocumentError) -> OpaquePointer? {
        // A count copies the group before it, and names are looked up in a list.
        let size: Int = pattern.utf8.count
        try charge(256 + 16 * size + size * size / 256 + cost.foldedCount + 16 * cost.countMax)
        guard let code = pcre2_compile_8(pattern, size, flags, &status, &offset, nil) else { return nil }
        do {
            try charge(Self.size(of: code))
            try allocate(Self.size(of: code) + size + 256)
        } catch {
            pcre2_code_free_8(code)
            throw error
        }
        return code
    }

    private static func size(of code: OpaquePointer) -> Int {
        var size: Int = 0
        pcre2_pattern_info_8(code, UInt32(PCRE2_INFO_SIZE), &size)
        return size
    }

    private static func number(_ name: Int32, of code: OpaquePointer) -> UInt32 {
        var number: UInt32 = 0
        pcre2_pattern_info_8(code, UInt32(name), &number)
        return number
    }

    /// The bytes of the pattern.
    var size: Int { pattern.utf8.count }

    /// Whether the pattern occurs in `text`. Bytes that are not valid UTF-8 count as U+FFFD.
    package func matches(_ text: ByteView) throws(DocumentError) -> Bool {
        let matcher = PatternMatcher.current
        defer { matcher.finish() }
        try charge(text.count / 64)
        return try text.withValidUTF8 { (text) throws(DocumentError) in try search(text, from: 0, pairs: 1, matcher) }
    }

    /// The byte ranges of the first match at or after `start`: the whole match, then each group, nil if it took no part.
    ///
    /// `text` must be valid UTF-8, and `start` the offset of a character or of the end.
    package func firstMatch(in text: ByteView, from start: Int = 0) throws(DocumentError) -> [Range<Int>?]? {
        guard start == text.count || (start < text.count && !UTF8.isContinuation(text[start])) else { return nil }
        let matcher = PatternMatcher.current
        defer { matcher.finish() }
        return try search(text, from: start, pairs: groupCount + 1, matcher) ? matcher.ranges(count: groupCount + 1) : nil
    }

    private func search(_ text: ByteView, from start: Int, pairs: Int, _ matcher: PatternMatcher) throws(DocumentError) -> Bool {
        // `$regexFindAll` searches one text many times, so this must not pass over it.
        let weight: Int = cost.hasClusters ? cost.characterWeight + text.count / 4 : cost.characterWeight
        // Between two of PCRE2's steps lies at most one pass over the code and one over the text.
        let stepCost: Int = (itemCount + (cost.repeats || readsAhead ? text.count : 0)) * weight
        var status: Int32 = PCRE2_ERROR_MATCHLIMIT
        if stepCost <= Self.quickCostMax,
            case let steps = Self.quickCostMax / (stepCost * (isAnchored ? 1 : text.count - start + 1)), steps >= 4
        {
            try charge(128)
            status = matcher.match(code, text, from: start, pairs: pairs, steps: steps)
        }
        if status == PCRE2_ERROR_MATCHLIMIT { status = try meteredSearch(text, from: start, pairs: pairs, matcher) }
        guard status >= 0 || status == PCRE2_ERROR_NOMATCH else {
            try charge(0)
            let advice =
                status == PCRE2_ERROR_HEAPLIMIT
                ? "repeat a character class such as [\\s\\S]* instead of a group"
                : "simplify it, for example by removing nested repetition"
            throw failure("\(Self.text(status)); \(advice)")
        }
        return status >= 0
    }

    private func meteredSearch(
        _ text: ByteView,
        from start: Int,
        pairs: Int,
        _ matcher: PatternMatcher
    ) throws(DocumentError) -> Int32 {
        try charge(text.count / 8 * cost.characterWeight)
        let weight: Int = cost.characterWeight(in: text)
        let passCost: Int = cost.repeats || readsAhead ? text.count * weight : 0
        guard passCost <= Self.stepCostMax else {
            throw failure("a text of \(text.count) bytes is too long for it; use a shorter character class, or no \\X")
        }
        try charge(passCost / 8)
        // A callout sees how far the match has moved, but not how far an item read before it failed.
        let unseen: Int = readsAhead ? text.count : min(cost.countMax, text.count)
        matcher.rates = PatternMatcher.Rates(item: 2 + groupCount / 8 + (1 + unseen) * weight / 8, distance: weight)
        if let metered = try meteredCode() { return matcher.match(metered, text, from: start, pairs: pairs, steps: Self.stepsMax) }
        // A code that is too large for callouts is tried at one position at a time, with as many steps as one call may take.
        guard isAnchored || !cost.dependsOnStart else { throw failure("it is too long to have \\G or (*…); split it") }
        guard Work.leaveShard() else { throw .stopped }
        let steps: Int = min(Self.stepCostMax / (itemCount + passCost), Self.stepsMax)
        for position in start...(isAnchored ? start : text.count)
        where position == text.count || !UTF8.isContinuation(text[position]) {
            try charge(itemCount)
            let status: Int32 = matcher.match(code, text, from: position, pairs: pairs, steps: steps, options: PCRE2_ANCHORED)
            if status != PCRE2_ERROR_NOMATCH { return status }
        }
        return PCRE2_ERROR_NOMATCH
    }

    private func meteredCode() throws(DocumentError) -> OpaquePointer? {
        if let address = metered.withLock({ $0 }) { return OpaquePointer(bitPattern: address) }
        var (status, offset): (Int32, Int) = (0, 0)
        // It is compiled outside the lock, for which a shard might wait.
        let made = UInt(bitPattern: try Self.compile(pattern, flags | PCRE2_AUTO_CALLOUT, cost, &status, &offset))
        let kept: UInt = metered.withLock { address in
            address = address ?? made
            return address ?? made
        }
        if kept != made { pcre2_code_free_8(OpaquePointer(bitPattern: made)) }
        return OpaquePointer(bitPattern: kept)
    }

    private func failure(_ reason: String) -> DocumentError {
        DocumentError(51156, "regular expression \(pattern.excerpt) failed: \(reason)")
    }

    private static func text(_ status: Int32) -> String {
        String(unsafeUninitializedCapacity: 256) { max(0, Int(pcre2_get_error_message_8(status, $0.baseAddress, $0.count))) }
    }

    /// Bytes that every matching text begins with; none if the pattern does not make that plain.
    ///
    /// `isExact` tells that every text which begins with them matches.
    var literalPrefix: (bytes: [UInt8], isExact: Bool) {
        var rest = Array(pattern.utf8)[...]
        guard flags & (PCRE2_CASELESS | PCRE2_EXTENDED) == 0 else { return ([], false) }
        let anchors = flags & PCRE2_MULTILINE == 0 ? ["\\A", "^"] : ["\\A"]
        guard let anchor = anchors.first(where: { rest.starts(with: $0.utf8) }) else { return ([], false) }
        rest.removeFirst(anchor.utf8.count)
        var prefix: [UInt8] = []
        var isQuoted: Bool = false
        while let byte = rest.first {
            if rest.starts(with: "\\E".utf8) || (!isQuoted && rest.starts(with: "\\Q".utf8)) {
                isQuoted = rest.starts(with: "\\Q".utf8)
                rest.removeFirst(2)
            } else if isQuoted || !"\\^$.[()*+?{|".utf8.contains(byte) {
                prefix.append(rest.removeFirst())
            } else if let (character, length) = Self.escapedCharacter(at: rest) {
                prefix.append(character)
                rest.removeFirst(length)
            } else {
                break
            }
        }
        guard !rest.contains(UInt8(ascii: "|")) else { return ([], false) }
        // A quantifier may make the last character optional, also across a comment.
        if ["*", "?", "{", "(?#"].contains(where: { rest.starts(with: $0.utf8) }) {
            while let last = prefix.popLast(), UTF8.isContinuation(last) {}
        }
        // U+FFFD also matches bytes that are not valid UTF-8, which sort elsewhere.
        if prefix.contains(0xEF), let replacement = prefix.firstRange(of: "\u{FFFD}".utf8) {
            return (Array(prefix[..<replacement.lowerBound]), false)
        }
        return (prefix, rest.isEmpty || rest.elementsEqual(".*".utf8))
    }

    /// The byte that an escape at the start of `text` stands for, and the escape's length; nil for NUL and for other items.
    private static func escapedCharacter(at text: ArraySlice<UInt8>) -> (UInt8, Int)? {
        guard text.first == UInt8(ascii: "\\"), let next = text.dropFirst().first else { return nil }
        switch Unicode.Scalar(next) {
        case "n": return (0x0A, 2)
        case "r": return (0x0D, 2)
        case "t": return (0x09, 2)
        case "x":
            let digits: [Int] = text.dropFirst(2).prefix(2).compactMap { Character(Unicode.Scalar($0)).hexDigitValue }
            guard digits.count == 2, case let byte = 16 * digits[0] + digits[1], (1..<0x80).contains(byte) else { return nil }
            return (UInt8(byte), 4)
        case "0"..."9", "A"..."Z", "a"..."z", "\0": return nil
        default: return (next, 2)
        }
    }
}
