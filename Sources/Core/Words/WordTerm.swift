// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// The terms of word indexes (docs/internals/formats/sstable.md#words).
///
///     field = path 02 02 kind
///     term  = field 03 value | field 04 value
///
/// Paths and values are escaped, so that no byte is below 02, and terms sort as their values do. A field is a term too: each
/// row with words in it has it as often as it has words.
package enum WordTerm {
    /// What the values of a field are. One path can have several fields.
    package enum Kind: UInt8, Sendable {
        case text = 0x74, prefixes = 0x70, token = 0x6B
        /// The words of a text index, whose postings have a `WordWeight`. It has no path.
        case weighted = 0x77
        case number = 0x6E, date = 0x64, bool = 0x62, objectID = 0x6F, uuid = 0x75, null = 0x7A
        /// The paths that a document has are the values of this field, which has no path.
        case presence = 0x65
        /// The path has numbers that the index leaves out.
        case omission = 0x6D
        /// When the indexed cell expires, in seconds since 1970. It has no path.
        case expiry = 0x78
    }

    /// Of a longer value, a term has so many bytes and a hash.
    package static let valueSizeMax: Int = 1024
    private static let escape: UInt8 = 2
    private static let valueStart: UInt8 = 3

    package static func appendField(_ path: ByteView, _ kind: Kind, to writer: inout ByteWriter) {
        appendCut(path, to: &writer)
        writer.append(escape)
        writer.append(escape)
        writer.append(kind.rawValue)
    }

    /// Makes a term of the field that `writer` ends with.
    package static func appendValue(_ value: ByteView, to writer: inout ByteWriter) {
        writer.append(valueStart)
        appendCut(value, to: &writer)
    }

    /// Makes a term that only phrases ask for. It is outside `range(of:)`, so no fuzzy word finds it.
    package static func appendPhrasePart(_ value: ByteView, to writer: inout ByteWriter) {
        writer.append(valueStart + 1)
        appendCut(value, to: &writer)
    }

    package static func field(_ path: [UInt8], _ kind: Kind) -> [UInt8] {
        var writer: ByteWriter = ByteWriter()
        path.withView { appendField($0, kind, to: &writer) }
        return writer.array
    }

    package static func term(_ value: ByteView, in field: [UInt8]) -> [UInt8] {
        var writer: ByteWriter = ByteWriter()
        writer.append(field)
        appendValue(value, to: &writer)
        return writer.array
    }

    /// The field that a term begins with.
    static func field(of term: ByteView) -> ByteView {
        let pathSize: Int? = (0..<max(term.count - 2, 0)).first { term[$0] == escape && term[$0 + 1] == escape }
        return term.prefix(pathSize.map { $0 + 3 } ?? term.count)
    }

    /// All terms of a field.
    package static func range(of field: [UInt8]) -> WordRange {
        WordRange(lower: field + [valueStart], upper: field + [valueStart + 1])
    }

    /// The 8 bytes of an integer that sort as it does.
    package static func withOrdered<Output>(_ number: Int64, _ body: (ByteView) -> Output) -> Output {
        withUnsafeBytes(of: (UInt64(bitPattern: number) ^ 1 << 63).bigEndian) { body(ByteView($0)) }
    }

    /// The integer in the value of a term, which is still escaped.
    package static func integer(in value: ByteView) -> Int64 {
        Int64(bitPattern: unescaped(value).reduce(0) { $0 << 8 | UInt64($1) } ^ 1 << 63)
    }

    package static func unescaped(_ value: ByteView) -> [UInt8] {
        var (bytes, offset): ([UInt8], Int) = ([], 0)
        while offset < value.count {
            let isEscaped: Bool = value[offset] == escape && offset + 1 < value.count
            bytes.append(isEscaped ? value[offset + 1] &- valueStart : value[offset])
            offset += isEscaped ? 2 : 1
        }
        return bytes
    }

    package static func appendEscaped(_ bytes: ByteView, to writer: inout ByteWriter) {
        var start: Int = 0
        for offset in 0..<bytes.count where bytes[offset] <= escape {
            writer.append(bytes[start..<offset])
            writer.append(escape)
            writer.append(valueStart + bytes[offset])
            start = offset + 1
        }
        writer.append(bytes.dropFirst(start))
    }

    private static func appendCut(_ bytes: ByteView, to writer: inout ByteWriter) {
        guard bytes.count > valueSizeMax else { return appendEscaped(bytes, to: &writer) }
        appendEscaped(bytes.prefix(valueSizeMax), to: &writer)
        withUnsafeBytes(of: Checksum.xxh3(bytes).bigEndian) { appendEscaped(ByteView($0), to: &writer) }
    }
}

/// The terms from `lower` on and below `upper`.
package struct WordRange: Hashable, Sendable {
    package var lower: [UInt8]
    package var upper: [UInt8]

    package init(lower: [UInt8], upper: [UInt8]) { (self.lower, self.upper) = (lower, upper) }

    /// One term.
    package init(_ term: [UInt8]) { self.init(lower: term, upper: term + [2]) }

    package func contains(_ term: ByteView) -> Bool {
        lower.withView { term.compare($0) >= 0 } && upper.withView { term.compare($0) < 0 }
    }
}
