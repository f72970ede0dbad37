// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Recognizes dates and times that are stored as text, as JSON has them.
enum ISOText {
    /// Finds the type of DuckDB that reads all texts of a column.
    struct Column {
        /// The size of the longest text, while all are dates or times.
        private var size: Int? = 0

        var type: String? { size.map { $0 > dateSize ? "TIMESTAMPTZ" : "DATE" } }

        mutating func add(_ text: ByteView) {
            if let longest = size { size = isTime(text) ? max(longest, text.count) : nil }
        }
    }

    static let dateSize: Int = 10

    /// Whether it is like 2024-05-14, or begins like 2024-05-14T08:30.
    static func isTime(_ text: ByteView) -> Bool {
        let pattern: StaticString = "0000-00-00T00:00"
        guard text.count == dateSize || (pattern.utf8CodeUnitCount...40).contains(text.count) else { return false }
        return text.buffer.enumerated().allSatisfy { place, byte in
            let isDigit: Bool = byte &- 0x30 < 10
            guard place < pattern.utf8CodeUnitCount else { return isDigit || ":.+-Z".utf8.contains(byte) }
            let wanted: UInt8 = pattern.utf8Start[place]
            return wanted == 0x30 ? isDigit : byte == wanted || place == dateSize && byte == 0x20
        }
    }

    /// Its spelling, with 0 for each digit but those of its offset; nil if it is no time.
    static func form(of text: String) -> String? {
        guard Array(text.utf8).withView(isTime) else { return nil }
        let offset: Substring = text.dropFirst(dateSize).drop { $0 != "+" && $0 != "-" }
        return String(text.dropLast(offset.count).map { $0.isNumber ? "0" : $0 }) + offset
    }

    /// Whether texts of two forms are in the order of their times. That holds if one only lacks the last parts of the other.
    static func sortAlike(_ first: String, _ second: String) -> Bool {
        let (short, long): (String, String) = first.count < second.count ? (first, second) : (second, first)
        // The sign of an offset sorts before the point of a fraction, unlike a Z.
        let offset: Substring = short.dropFirst(dateSize).drop { $0 != "+" && $0 != "-" }
        return long.hasSuffix(offset) && long.hasPrefix(short.dropLast(offset.count))
            && (!offset.isEmpty || short.count == dateSize || long.dropFirst(short.count).allSatisfy { ":.0".contains($0) })
    }
}
