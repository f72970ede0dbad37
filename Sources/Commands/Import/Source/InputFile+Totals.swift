// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Environment

extension InputFile {
    /// A report's total stands within so many bytes of its end.
    private static var tailSize: Int { 2048 }
    /// Larger files are no reports, and not worth a second read.
    private static var reportSizeMax: Int { 16 << 20 }
    /// The same for compressed files and Parquet, whose end shows nothing.
    private static var packedSizeMax: Int { 64 << 10 }

    /// Names the records that add up others, by the rule for sheets.
    func totalsWarning(_ options: ImportOptions, _ environment: Environment) -> String? {
        guard sheet == nil, !isRejectFile, options.detects, options.maxRecords == nil, mayHaveTotals(environment) else {
            return nil
        }
        var totals: SheetTotals = SheetTotals()
        if header != nil {
            addFields(to: &totals, decimal: options.values.decimal ?? UInt8(ascii: "."), environment)
        } else if format == .ndjson {
            addMembers(to: &totals, environment)
        }
        totals.finish(firstRecord: 0)
        guard !totals.certain.isEmpty else { return nil }
        let lines: String = totals.certain.prefix(10).map { String($0) }.joined(separator: ", ")
        return "\(path): the totals in \(header == nil ? "record" : "line")\(totals.certain.count > 1 ? "s" : "") \(lines) "
            + "are read as records, so unless they are rejected, sums will be too high; delete them in the file"
    }

    private func mayHaveTotals(_ environment: Environment) -> Bool {
        guard let origin, let file = try? environment.fileSystem.open(origin.path) else { return false }
        guard origin.isVerbatim, parquetFields == nil else { return file.size <= Self.packedSizeMax }
        var tail: [UInt8] = Array(repeating: 0, count: min(file.size, Self.tailSize))
        let start: Int = file.size - tail.count
        return file.size <= Self.reportSizeMax && (try? tail.withUnsafeMutableBytes { try file.read(at: start, into: $0) }) != nil
            && String(decoding: tail.filter { $0 != 0 }, as: UTF8.self).lowercased().contains("total")
    }

    private func addFields(to totals: inout SheetTotals, decimal: UInt8, _ environment: Environment) {
        guard let reader = try? records(environment, again: true) else { return }
        while let outcome = try? reader.next(), outcome != .end, reader.offset <= Self.reportSizeMax {
            guard outcome == .record else { continue }
            for slot in (rowNumber == nil ? 0 : 1) + folderFields.count..<reader.fields.pointee.count {
                let field: ByteView = reader.fields.pointee.view(slot).trimmed
                let digits: [UInt8] = DecimalText.normalized(field, decimal: decimal) ?? field.array
                let value: CellValue = Double(String(decoding: digits, as: UTF8.self)).map(CellValue.number) ?? .text(field)
                totals.add(value, at: CellAddress(row: reader.recordLine, column: slot), hasFormula: false, sumsOwnColumn: false)
            }
        }
    }

    /// Several records of JSON may share a line, so these are counted.
    private func addMembers(to totals: inout SheetTotals, _ environment: Environment) {
        guard let splitter = try? jsonRecords(environment, again: true, at: ImportPosition()) else { return }
        var (columns, count): ([String: Int], Int) = ([:], 0)
        while let record = try? splitter.next(), splitter.offset <= Self.reportSizeMax {
            count += 1
            for member in (try? ExtendedJSON.parse(record.text))?.asDocument ?? Document() {
                let address: CellAddress = CellAddress(row: count, column: columns[member.name] ?? columns.count)
                columns[member.name] = address.column
                if let number = member.value.asDouble ?? member.value.asString.flatMap({ Double($0) }) {
                    totals.add(.number(number), at: address, hasFormula: false, sumsOwnColumn: false)
                } else if let text = member.value.asString {
                    Array(text.utf8).withView { totals.add(.text($0), at: address, hasFormula: false, sumsOwnColumn: false) }
                }
            }
        }
    }
}
