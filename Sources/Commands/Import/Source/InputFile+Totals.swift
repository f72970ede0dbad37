// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment

extension InputFile {
    /// A report's total stands within so many bytes of its end.
    private static var tailSize: Int { 2048 }
    /// Larger files are no reports, and not worth a second read.
    private static var reportSizeMax: Int { 16 << 20 }

    /// Names the records of a CSV file that add up others, by the rule for sheets. It reads the file only if its end has "total".
    func totalsWarning(_ options: ImportOptions, _ environment: Environment) -> String? {
        guard header != nil, sheet == nil, parquetFields == nil, !isRejectFile, options.detects, options.maxRecords == nil,
            let size = identity?.size, size <= Self.reportSizeMax, let file = try? environment.fileSystem.open(path)
        else { return nil }
        var tail: [UInt8] = Array(repeating: 0, count: min(file.size, Self.tailSize))
        let start: Int = file.size - tail.count
        guard (try? tail.withUnsafeMutableBytes { try file.read(at: start, into: $0) }) != nil,
            String(decoding: tail, as: UTF8.self).lowercased().contains("total"),
            let reader = try? records(environment, again: true)
        else { return nil }
        var totals: SheetTotals = SheetTotals()
        while let outcome = try? reader.next(), outcome != .end {
            guard outcome == .record else { continue }
            for slot in (rowNumber == nil ? 0 : 1) + folderFields.count..<reader.fields.pointee.count {
                let field: ByteView = reader.fields.pointee.view(slot).trimmed
                let digits: [UInt8] =
                    DecimalText.normalized(field, decimal: options.values.decimal ?? UInt8(ascii: ".")) ?? field.array
                let value: CellValue = Double(String(decoding: digits, as: UTF8.self)).map(CellValue.number) ?? .text(field)
                totals.add(value, at: CellAddress(row: reader.recordLine, column: slot), hasFormula: false, sumsOwnColumn: false)
            }
        }
        totals.finish(firstRecord: 0)
        guard !totals.certain.isEmpty else { return nil }
        let lines: String = totals.certain.prefix(10).map { String($0) }.joined(separator: ", ")
        return "\(path): the totals in line\(totals.certain.count > 1 ? "s" : "") \(lines) are read as records, "
            + "so unless they are rejected, sums will be too high; delete them in the file"
    }
}
