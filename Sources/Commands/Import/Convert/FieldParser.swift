// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Reads numbers, truth values and UUIDs from the bytes of a field, without a `String`.
enum FieldParser {
    /// A decimal integer with an optional sign; nil for any other text and beyond 64 bits.
    static func integer(_ view: ByteView) -> Int64? {
        let count = view.count
        guard count > 0, count <= 20 else { return nil }
        let base = view.base.assumingMemoryBound(to: UInt8.self)
        let isNegative = base[0] == UInt8(ascii: "-")
        var at = isNegative || base[0] == UInt8(ascii: "+") ? 1 : 0
        guard at < count else { return nil }
        var value: UInt64 = 0
        // 18 digits cannot overflow; the rare longer ones are checked digit by digit.
        let safe = min(count, at + 18)
        while at < safe {
            let digit = base[at] &- 0x30
            guard digit <= 9 else { return nil }
            value = value &* 10 &+ UInt64(digit)
            at += 1
        }
        while at < count {
            let digit = base[at] &- 0x30
            guard digit <= 9 else { return nil }
            let (tenfold, high) = value.multipliedReportingOverflow(by: 10)
            let (sum, carry) = tenfold.addingReportingOverflow(UInt64(digit))
            if high || carry { return nil }
            value = sum
            at += 1
        }
        if isNegative {
            return value <= 1 << 63 ? Int64(truncatingIfNeeded: 0 &- value) : nil
        }
        return value < 1 << 63 ? Int64(value) : nil
    }

    private static let powersOfTen: [Double] = [
        1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16,
        1e17, 1e18, 1e19, 1e20, 1e21, 1e22,
    ]

    /// A decimal number, correctly rounded; also NaN and infinity.
    ///
    /// With up to 15 digits and a power of ten up to 22 both operands are exact, so that one division
    /// or multiplication rounds once (Clinger, 1990); others go to the standard library.
    static func double(_ view: ByteView) -> Double? {
        let count = view.count
        guard count > 0 else { return nil }
        let base = view.base.assumingMemoryBound(to: UInt8.self)
        let isNegative = base[0] == UInt8(ascii: "-")
        var at = isNegative || base[0] == UInt8(ascii: "+") ? 1 : 0
        var mantissa: UInt64 = 0
        var digits = 0
        var fraction = 0
        var seenPoint = false
        while at < count {
            let byte = base[at]
            if byte == UInt8(ascii: "."), !seenPoint {
                seenPoint = true
            } else {
                let digit = byte &- 0x30
                guard digit <= 9, digits < 15 else { return slowDouble(view) }
                mantissa = mantissa &* 10 &+ UInt64(digit)
                if seenPoint { fraction += 1 }
                digits += 1
            }
            at += 1
        }
        guard digits > 0 else { return nil }
        let value = Double(mantissa) / powersOfTen[fraction]
        return isNegative ? -value : value
    }

    @inline(never)
    private static func slowDouble(_ view: ByteView) -> Double? {
        guard isNumber(view) else { return nonFinite(view) }
        let value = Double(String(decoding: view.buffer, as: UTF8.self))
        guard let value, value.isFinite else { return nil }
        return value
    }

    /// `NaN`, `inf`, `Infinity` or `∞`, in any case and with an optional sign.
    static func nonFinite(_ view: ByteView) -> Double? {
        guard (3...9).contains(view.count) else { return nil }
        let isNegative = view[0] == UInt8(ascii: "-")
        let word = view.dropFirst(isNegative || view[0] == UInt8(ascii: "+") ? 1 : 0)
        if word.isWord("nan") { return .nan }
        guard word.isWord("inf") || word.isWord("infinity") || word.isText("∞") else { return nil }
        return isNegative ? -.infinity : .infinity
    }

    /// How many digits a number has from the first to the last that is not 0.
    ///
    /// One with an exponent counts as 0: it was a double already, which NumPy writes with 19 digits.
    static func significantDigits(_ field: ByteView) -> Int {
        guard !hasExponent(field) else { return 0 }
        var start = 0
        var end = field.count
        while start < end, field[start] <= 0x30 { start += 1 }
        while start < end, field[end - 1] <= 0x30 { end -= 1 }
        return end - start - (field[start..<end].firstIndex(of: UInt8(ascii: ".")) == nil ? 0 : 1)
    }

    static func hasExponent(_ number: ByteView) -> Bool {
        number.firstIndex(of: UInt8(ascii: "e")) != nil || number.firstIndex(of: UInt8(ascii: "E")) != nil
    }

    /// Whether a number is a double rounded to the places that it is written with. It does not have to format the double.
    ///
    /// False also if that is not known: for a tie, an exponent, or more digits than the integers here hold.
    static func isRounded(_ number: ByteView, from value: Double) -> Bool {
        guard value.isNormal, let point = number.firstIndex(of: UInt8(ascii: ".")) else { return false }
        let places = number.count - point - 1
        let shift = 52 - Int(value.exponent)
        guard places <= 19, (1...116).contains(shift), value.magnitude * powersOfTen[places] < 1e19 else { return false }
        var written: UInt64 = 0
        for byte in number.buffer where byte >= 0x30 {
            guard byte <= 0x39 else { return false }
            written = written &* 10 &+ UInt64(byte &- 0x30)
        }
        let significand = value.significandBitPattern | 1 << 52
        let scaled = UInt128(significand) &* UInt128(UInt64(powersOfTen[places])) &+ (UInt128(1) &<< UInt128(shift - 1))
        return scaled &>> UInt128(shift) == UInt128(written) && scaled.trailingZeroBitCount < shift
    }

    /// As `double`, and rounded only once; nil also for what is too large.
    ///
    /// A text near the middle of two floats may be rounded to that middle as a double, and from there away from the
    /// nearer one.
    static func float(_ view: ByteView) -> Float? {
        guard let wide = double(view) else { return nil }
        let narrow = Float(wide)
        guard narrow.isInfinite == wide.isInfinite else { return nil }
        // Of a double's 52 bits behind the point a float keeps 23, and fewer where it is subnormal.
        let isMiddle = wide.bitPattern & 0x1FFF_FFFF == 0x1000_0000
        let isSubnormal = wide != 0 && wide.magnitude < Double(Float.leastNormalMagnitude)
        guard isMiddle || isSubnormal else { return narrow }
        return Float(String(decoding: view.buffer, as: UTF8.self)) ?? narrow
    }

    /// Whether a text is a decimal number: sign, digits with a point, exponent.
    static func isNumber(_ view: ByteView) -> Bool {
        var at = 0
        func digits() -> Int {
            let start = at
            while at < view.count, view[at] &- 0x30 <= 9 { at += 1 }
            return at - start
        }
        if at < view.count, view[at] == 0x2D || view[at] == 0x2B { at += 1 }
        var count = digits()
        if at < view.count, view[at] == 0x2E {
            at += 1
            count += digits()
        }
        guard count > 0 else { return false }
        if at < view.count, view[at] | 0x20 == 0x65 {
            at += 1
            if at < view.count, view[at] == 0x2B || view[at] == 0x2D { at += 1 }
            guard digits() > 0 else { return false }
        }
        return at == view.count
    }

    /// `true` or `false` in any case.
    static func boolean(_ view: ByteView) -> Bool? {
        view.isWord("true") ? true : view.isWord("false") ? false : nil
    }

    /// A UUID in the form 8-4-4-4-12, as its high and low halves.
    static func uuid(_ view: ByteView) -> (high: UInt64, low: UInt64)? {
        guard view.count == 36 else { return nil }
        var words: (UInt64, UInt64) = (0, 0)
        var digits = 0
        for at in 0..<36 {
            let byte = view[at]
            if at == 8 || at == 13 || at == 18 || at == 23 {
                guard byte == UInt8(ascii: "-") else { return nil }
                continue
            }
            let digit: UInt8
            switch byte {
            case 0x30...0x39: digit = byte - 0x30
            case 0x41...0x46, 0x61...0x66: digit = (byte | 0x20) - 0x61 + 10
            default: return nil
            }
            if digits < 16 {
                words.0 = words.0 << 4 | UInt64(digit)
            } else {
                words.1 = words.1 << 4 | UInt64(digit)
            }
            digits += 1
        }
        return words
    }

    /// Whether all bytes are ASCII.
    static func isASCII(_ view: ByteView) -> Bool {
        var at = 0
        while at + 8 <= view.count {
            let word = view.base.loadUnaligned(fromByteOffset: at, as: UInt64.self)
            if word & 0x8080_8080_8080_8080 != 0 { return false }
            at += 8
        }
        while at < view.count {
            if view.base.load(fromByteOffset: at, as: UInt8.self) >= 0x80 { return false }
            at += 1
        }
        return true
    }

    /// Whether the bytes are UTF-8.
    static func isUTF8(_ view: ByteView) -> Bool {
        isASCII(view) || String(validating: view.buffer, as: UTF8.self) != nil
    }
}

extension ByteView {
    /// The bytes without spaces and tabs around them.
    var trimmed: ByteView {
        var start = 0
        var end = count
        while start < end, self[start] == 0x20 || self[start] == 0x09 { start += 1 }
        while end > start, self[end - 1] == 0x20 || self[end - 1] == 0x09 { end -= 1 }
        return self[start..<end]
    }

    /// Whether the bytes are those of an ASCII text.
    func isText(_ text: StaticString) -> Bool {
        count == text.utf8CodeUnitCount
            && equals(ByteView(UnsafeRawPointer(text.utf8Start), count: count))
    }

    /// Whether the bytes are a word of lowercase letters, in any case.
    func isWord(_ word: StaticString) -> Bool {
        count == word.utf8CodeUnitCount && (0..<count).allSatisfy { self[$0] | 0x20 == word.utf8Start[$0] }
    }

    /// The beginning of a value in double quotes and on one line, for a message.
    var quoted: String { "\"\(TerminalText.escaped(text()))\"" }

    /// The bytes as text, with replacements where they are not UTF-8, cut after `limit` bytes.
    func text(limit: Int = 80) -> String {
        guard count > limit else { return String(decoding: buffer, as: UTF8.self) }
        return String(decoding: prefix(limit).buffer, as: UTF8.self) + "…"
    }
}
