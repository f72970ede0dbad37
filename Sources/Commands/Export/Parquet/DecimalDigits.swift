// SPDX-License-Identifier: Apache-2.0

internal import Parquet

/// A decimal number taken apart, because a Parquet column has one scale for all its values.
package struct DecimalDigits {
    private let isNegative: Bool
    /// Without leading zeros.
    private let digits: Substring
    /// How many digits stand behind the point; negative if zeros follow them.
    private let scale: Int

    /// Reads a number such as `-1.50` or `1.5E+7`; nil for NaN and the infinities.
    package init?(_ text: String) {
        let parts = text.split { $0 == "E" || $0 == "e" }
        guard let number = parts.first, number.last?.isNumber == true, let exponent = parts.count > 1 ? Int(parts[1]) : 0 else {
            return nil
        }
        isNegative = number.first == "-"
        digits = number.filter(\.isNumber).drop { $0 == "0" }
        scale = number.drop { $0 != "." }.dropFirst().count - exponent
    }

    /// How many digits stand before the point, and how many behind it.
    package var digitCounts: (whole: Int, scale: Int) { (size.wholeCount, size.scale) }

    var size: DecimalSize {
        DecimalSize(wholeCount: digits.isEmpty ? 0 : max(digits.count - scale, 0), scale: max(scale, 0), leastScale: scale)
    }

    /// The number without an exponent; nil if a column of that scale cannot hold it.
    package func text(forScale columnScale: Int) -> String? {
        guard size.scale <= columnScale, size.wholeCount + columnScale <= ParquetType.precisionMax else { return nil }
        guard !digits.isEmpty else { return "0" }
        let sign = isNegative ? "-" : ""
        guard scale > 0 else { return sign + digits + String(repeating: "0", count: -scale) }
        let padded = String(repeating: "0", count: max(scale + 1 - digits.count, 0)) + digits
        return sign + padded.dropLast(scale) + "." + padded.suffix(scale)
    }
}

/// The most digits before and behind the point among some decimals.
struct DecimalSize {
    var wholeCount: Int = 0
    var scale: Int = 0
    var leastScale: Int = .max

    mutating func include(_ other: DecimalSize) {
        wholeCount = max(wholeCount, other.wholeCount)
        scale = max(scale, other.scale)
        leastScale = min(leastScale, other.leastScale)
    }

    /// Whether a Parquet column would add zeros to some of them.
    var isRescaled: Bool { columnScale != nil && leastScale < scale }

    static func warnOfRescaling(in column: String) {
        ExportRun.say("Warning: the decimals in \(column) all get the largest scale, as 1.5 becomes 1.50. JSON keeps each scale.")
    }

    /// The scale of a Parquet column that holds them all; nil if there is none.
    var columnScale: Int? { wholeCount + scale <= ParquetType.precisionMax ? scale : nil }
}
