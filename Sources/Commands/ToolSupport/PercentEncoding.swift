// SPDX-License-Identifier: Apache-2.0

extension StringProtocol {
    /// The text with each `%XX` resolved. Any other `%` stays.
    package var percentDecoded: String {
        var (rest, bytes): (ArraySlice<UInt8>, [UInt8]) = (Array(utf8)[...], [])
        while let byte = rest.popFirst() {
            let digits: [Int] = rest.prefix(2).compactMap { Character(Unicode.Scalar($0)).hexDigitValue }
            let isEscape: Bool = byte == UInt8(ascii: "%") && digits.count == 2
            bytes.append(isEscape ? UInt8(digits[0] * 16 + digits[1]) : byte)
            if isEscape { rest.removeFirst(2) }
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}
