// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Tells whether the quotes around a text of `--null` make it a value, as they do in an export.
///
/// Quotes mean nothing from a program that puts them around every field, also around plain words and numbers.
struct NullQuoting {
    private static let rowCountMax: Int = 100

    private let delimiter: UInt8
    private let quote: UInt8
    /// The number of fields that the import puts before those of the file.
    private let addedCount: Int

    init(_ dialect: RecordReader.Dialect, addedCount: Int = 0) {
        delimiter = dialect.delimiter
        quote = dialect.quote
        self.addedCount = addedCount
    }

    /// Whether the first rows of a file, with its header, come from a program that quotes every field.
    static func quotesAllFields(
        in head: [UInt8],
        after titleLines: Int,
        _ dialect: RecordReader.Dialect,
        _ nulls: NullTexts
    ) throws(ImportError) -> Bool {
        let quoting = NullQuoting(dialect)
        let reader = try RecordReader(BytesSource(head), dialect: dialect)
        try reader.skipLines(titleLines)
        var hasNeedlessQuotes = false
        for _ in 0..<rowCountMax {
            let outcome = try reader.next()
            // A full head ends inside a row.
            if outcome == .end || (reader.offset == head.count && head.count.isMultiple(of: InputBytes.headSize)) { break }
            guard outcome == .record else { continue }
            guard quoting.quotesAll(reader.fields.pointee) else { return false }
            if quoting.hasNeedlessQuotes(reader.fields.pointee, nulls) { hasNeedlessQuotes = true }
        }
        return hasNeedlessQuotes
    }

    /// Whether a field is a value although it has a text of `--null`.
    func isValue(_ slot: Int, in fields: borrowing FieldList, _ nulls: NullTexts) -> Bool {
        guard fields.isQuoted(slot), nulls.isChosen(fields.view(slot)),
            !fields.view(slot).buffer.contains(where: { $0 == delimiter || $0 == 0x0A || $0 == 0x0D })
        else { return false }
        guard quotesAll(fields) else { return true }
        return !hasNeedlessQuotes(fields, nulls)
    }

    private func quotesAll(_ fields: borrowing FieldList) -> Bool {
        for index in addedCount..<fields.count where !fields.isQuoted(index) { return false }
        return true
    }

    /// Whether an export would write one of the fields without quotes.
    private func hasNeedlessQuotes(_ fields: borrowing FieldList, _ nulls: NullTexts) -> Bool {
        for index in addedCount..<fields.count where !nulls.isChosen(fields.view(index)) {
            let text = fields.view(index).buffer
            guard let first = text.first, !" #'".utf8.contains(first), text.last != 0x20, !text.starts(with: "\u{FEFF}".utf8)
            else { continue }
            if !text.contains(where: { $0 == delimiter || $0 == quote || ",;|\t\r\n".utf8.contains($0) }) { return true }
        }
        return false
    }
}
