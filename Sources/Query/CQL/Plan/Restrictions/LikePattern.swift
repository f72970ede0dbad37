// SPDX-License-Identifier: Apache-2.0

/// A parsed pattern of `LIKE`.
struct LikePattern: Sendable {
    enum Syntax: Sendable {
        /// Cassandra's, for indexed columns: only a leading and a trailing `%` are wildcards.
        case ends
        /// ScyllaDB's: `%` is any text, `_` is any character, and a backslash escapes the next character.
        case sql
    }

    /// What a pattern with one run of plain text asks for, which is what an index can find.
    enum Shape: Equatable, Sendable { case whole, prefix, suffix, substring }

    enum Element: Equatable, Sendable { case byte(UInt8), anyCharacter, anyText }

    static let percent: UInt8 = UInt8(ascii: "%")

    private(set) var elements: [Element] = []

    init(_ pattern: [UInt8], _ syntax: Syntax) {
        var isEscaped: Bool = false
        for (offset, byte) in pattern.enumerated() {
            let isLast: Bool = offset == pattern.count - 1
            let isSpecial: Bool = !isEscaped && (syntax == .sql || byte == Self.percent && (offset == 0 || isLast))
            isEscaped = false
            switch byte {
            case Self.percent where isSpecial: if elements.last != .anyText { elements.append(.anyText) }
            case UInt8(ascii: "_") where isSpecial: elements.append(.anyCharacter)
            case UInt8(ascii: "\\") where isSpecial && !isLast: isEscaped = true
            default: elements.append(.byte(byte))
            }
        }
    }

    init(_ shape: Shape, _ text: [UInt8]) {
        elements = text.map { .byte($0) }
        if shape == .suffix || shape == .substring { elements.insert(.anyText, at: 0) }
        if shape == .prefix || shape == .substring { elements.append(.anyText) }
    }

    /// Nil if there are wildcards inside the text.
    var plain: (shape: Shape, text: [UInt8])? {
        let isOpenAtStart: Bool = elements.first == .anyText
        let isOpenAtEnd: Bool = elements.last == .anyText
        var text: [UInt8] = []
        for element in elements.dropFirst(isOpenAtStart ? 1 : 0).dropLast(isOpenAtEnd ? 1 : 0) {
            guard case .byte(let byte) = element else { return nil }
            text.append(byte)
        }
        return (isOpenAtStart ? (isOpenAtEnd ? .substring : .suffix) : (isOpenAtEnd ? .prefix : .whole), text)
    }

    /// In bytes, with a wildcard as one.
    var length: Int { elements.count }
}
