// SPDX-License-Identifier: Apache-2.0

/// Converts a script to UTF-8 if it is UTF-16, which a byte order mark or a zero byte in its first character shows.
struct ScriptDecoder {
    private enum Encoding { case unknown, utf8, littleEndian, bigEndian }

    private var encoding: Encoding = .unknown
    /// The start of a character that the next bytes complete.
    private var held: [UInt8] = []

    /// Invalid UTF-16 becomes invalid UTF-8, so that the reader reports its line.
    mutating func utf8(from bytes: ArraySlice<UInt8>, isLast: Bool) -> [UInt8] {
        held += bytes
        if encoding == .unknown, held.count >= 2 || isLast {
            switch (held.first, held.dropFirst().first) {
            case (0xFF, 0xFE), (_, 0): encoding = .littleEndian
            case (0xFE, 0xFF), (0, _): encoding = .bigEndian
            default: encoding = .utf8
            }
        }
        if encoding == .unknown { return [] }
        if encoding == .utf8 {
            defer { held = [] }
            return held
        }
        let high = encoding == .bigEndian ? 0 : 1
        var units = stride(from: 0, to: held.count - 1, by: 2).map { UInt16(held[$0 + high]) << 8 | UInt16(held[$0 + 1 - high]) }
        if !isLast, let last = units.last, UTF16.isLeadSurrogate(last) { units.removeLast() }
        held.removeFirst(units.count * 2)
        var text: [UInt8] = []
        let isInvalid = transcode(units.makeIterator(), from: UTF16.self, to: UTF8.self, stoppingOnError: true) { text.append($0) }
        return isInvalid || (isLast && !held.isEmpty) ? text + [0xFF] : text
    }
}
