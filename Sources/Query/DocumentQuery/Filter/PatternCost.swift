// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Upper bounds on what PCRE2 does in the steps that cannot be interrupted, read from the text of a pattern.
///
/// It does not parse the pattern. Where a character may be syntax or a literal, it assumes the more costly one.
struct PatternCost: Sendable {
    /// The cost of testing one character.
    ///
    /// A class is a list, which is searched from its start.
    private(set) var characterWeight: Int = 1
    /// Whether one item may pass over the whole text.
    private(set) var repeats: Bool = false
    /// The greatest count in braces: so many characters an item may read and then fail.
    private(set) var countMax: Int = 0
    /// Whether it has `\X`.
    private(set) var hasClusters: Bool = false
    /// Whether it has `\G` or a verb such as `(*SKIP)`, whose meaning depends on where the search began.
    private(set) var dependsOnStart: Bool = false
    /// How many code points the compiler looks at for their other cases.
    private(set) var foldedCount: Int = 0

    init(_ pattern: ByteView, isCaseless: Bool) {
        var (classStart, count): (Int?, Int?) = (nil, nil)
        var (mayIgnoreCase, hasQuotation): (Bool, Bool) = (isCaseless, false)
        for index in 0..<pattern.count {
            let (byte, next): (UInt8, UInt8) = (pattern[index], index + 1 < pattern.count ? pattern[index + 1] : 0)
            switch Unicode.Scalar(byte) {
            case "*", "+": repeats = true
            case "{": (repeats, count) = (true, 0)
            case "}", ",": count = nil
            case "0"..."9": count = count.map { min($0 * 10 + Int(byte & 15), 65_535) }
            case "[": classStart = classStart ?? index
            case "]" where !hasQuotation && Self.closesClass(pattern, at: index): classStart = nil
            case "-" where classStart != nil: foldedCount += Self.rangeSize(endingIn: pattern.dropFirst(index + 1))
            case "(":
                mayIgnoreCase = mayIgnoreCase || next == UInt8(ascii: "?")
                dependsOnStart = dependsOnStart || next == UInt8(ascii: "*")
            case "\\":
                hasQuotation = hasQuotation || next == UInt8(ascii: "Q")
                hasClusters = hasClusters || next == UInt8(ascii: "X")
                dependsOnStart = dependsOnStart || next == UInt8(ascii: "G")
            default: break
            }
            countMax = max(countMax, count ?? 0)
            if let classStart { characterWeight = max(characterWeight, 1 + (index - classStart) / 16) }
        }
        if !mayIgnoreCase { foldedCount = 0 }
    }

    /// Whether a `]` cannot be a member of a class.
    private static func closesClass(_ pattern: ByteView, at index: Int) -> Bool {
        guard index >= 2 else { return true }
        if pattern[index - 2] == UInt8(ascii: "\\"), "cE".utf8.contains(pattern[index - 1]) { return false }
        return !"[^\\: \t".utf8.contains(pattern[index - 1])
    }

    /// The most code points in a range, from the text after its hyphen.
    private static func rangeSize(endingIn text: ByteView) -> Int {
        let (all, basic): (Int, Int) = (0x11_0000, 0x1_0000)
        guard let first = text.buffer.first else { return 0 }
        if first >= 0x80 { return first < 0xE0 ? 0x800 : first < 0xF0 ? basic : all }
        if text.buffer.starts(with: "\\x{".utf8) { return text.buffer.prefix(8).contains(UInt8(ascii: "}")) ? basic : all }
        let isEscape: Bool = first == UInt8(ascii: "\\") && text.count > 1 && "oNQE".utf8.contains(text[1])
        return isEscape || " \t".utf8.contains(first) ? all : 0
    }

    /// The cost of one character of `text`.
    ///
    /// At each regional indicator, `\X` counts those before it.
    func characterWeight(in text: ByteView) -> Int {
        guard hasClusters else { return characterWeight }
        var (index, run, longest): (Int, Int, Int) = (0, 0, 0)
        while index + 4 <= text.count {
            let isIndicator: Bool = text[index] == 0xF0 && text[index + 1] == 0x9F && text[index + 2] == 0x87
            (index, run) = isIndicator ? (index + 4, run + 1) : (index + 1, 0)
            longest = max(longest, run)
        }
        return characterWeight + longest
    }
}
