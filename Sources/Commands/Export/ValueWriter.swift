// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Appends the text of CQL values, without allocating for the common types.
package enum ValueWriter {
    /// Scalars without quotes; collections, tuples and user-defined types as CQL literals.
    package static func append(_ value: ByteView, _ type: CQLType, isShellStyle: Bool = false, to out: inout ByteWriter) {
        switch type {
        case .text, .ascii: out.append(value)
        case .int where value.count == 4: append(Int64(value.loadBigEndian(0, as: Int32.self)), to: &out)
        case .bigint where value.count == 8: append(value.loadBigEndian(0, as: Int64.self), to: &out)
        case .blob:
            out.append(utf8: "0x")
            appendHex(value, to: &out)
        case .uuid where value.count == 16, .timeuuid where value.count == 16:
            for index in 0..<16 {
                if index == 4 || index == 6 || index == 8 || index == 10 { out.append(UInt8(ascii: "-")) }
                appendHex(value[index..<index + 1], to: &out)
            }
        case .timestamp where value.count == 8:
            appendTimestamp(value.loadBigEndian(0, as: Int64.self), isShellStyle: isShellStyle, to: &out)
        default: out.append(utf8: type.isComposed && !isShellStyle ? type.literal(value) : type.display(value))
        }
    }

    /// Appends a decimal number, padded with zeros to `width` digits.
    package static func append(_ number: Int64, width: Int = 1, to out: inout ByteWriter) {
        if number < 0 { out.append(UInt8(ascii: "-")) }
        var (rest, count) = (number.magnitude / 10, 1)
        while rest > 0 { (rest, count) = (rest / 10, count + 1) }
        count = max(count, width)
        out.append(upTo: count) { digits in
            var rest = number.magnitude
            for index in (0..<count).reversed() {
                digits[index] = UInt8(ascii: "0") + UInt8(truncatingIfNeeded: rest % 10)
                rest /= 10
            }
            return count
        }
    }

    package static func appendHex(_ bytes: ByteView, to out: inout ByteWriter) {
        let digits: StaticString = "0123456789abcdef"
        for byte in bytes.buffer {
            out.append(digits.utf8Start[Int(byte >> 4)])
            out.append(digits.utf8Start[Int(byte & 15)])
        }
    }

    private static func appendTimestamp(_ milliseconds: Int64, isShellStyle: Bool, to out: inout ByteWriter) {
        // The years 1970 to 9999.
        guard (0..<253_402_300_800_000).contains(milliseconds) else {
            let text = isShellStyle ? TimestampText.display : TimestampText.iso
            return out.append(utf8: text(milliseconds))
        }
        let (date, time) = (CivilDate(daysSinceEpoch: milliseconds / 86_400_000), milliseconds % 86_400_000)
        func part(_ number: Int64, _ width: Int, _ end: Unicode.Scalar) {
            append(number, width: width, to: &out)
            out.append(UInt8(ascii: end))
        }
        part(date.year, 4, "-")
        part(Int64(date.month), 2, "-")
        part(Int64(date.day), 2, isShellStyle ? " " : "T")
        part(time / 3_600_000, 2, ":")
        part(time / 60_000 % 60, 2, ":")
        part(time / 1000 % 60, 2, ".")
        part(time % 1000, 3, isShellStyle ? "+" : "Z")
        if isShellStyle { out.append(utf8: "0000") }
    }
}
