// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import ToolSupport

/// What an import knows of a file that is a sheet of a workbook.
struct ImportedSheet {
    /// The sheet's name, if `--sheet` chose it.
    let chosenName: String?
    /// For each of its fields, whether all values are dates.
    let holdsDates: [Bool]
    /// For standard error, once a recipe has had its say.
    let warnings: [String]
}

/// Opens a sheet of a workbook as a CSV file, so that the same rules find its header and its types.
struct WorkbookInput {
    static let endings: Set<Substring> = ["xlsx", "xlsm"]

    let job: ImportJob
    let table: ImportTable?
    let spool: Spool
    var limits: WorkbookLimits = WorkbookLimits()

    /// Excel keeps a lock file such as `~$sales.xlsx` beside an open workbook.
    static func isWorkbookName(_ path: String) -> Bool {
        endings.contains(InputFile.ending(of: path)) && !FilePath.name(of: path).hasPrefix("~$")
    }

    /// Reads and checks the whole sheet. Returns nil if the bytes are no workbook.
    func file(_ bytes: InputBytes, head: [UInt8]) throws(ImportError) -> InputFile? {
        // The shell's COPY reads only text.
        guard job.options.detects, Packing(head: head) == .zip else { return nil }
        guard Self.beginsWithPart(head) || (Self.isWorkbookName(bytes.path) && bytes.identity != nil) else { return nil }
        do {
            let open = try seekable(bytes)
            let workbook = try Workbook(limits: limits, interruption: job.interruption) { try ArchiveSource(open(), part: $0) }
            if let workbook { return try file(bytes, workbook) }
            // A pipe has been used up, and cannot be read as a plain archive.
            guard bytes.identity != nil else { throw WorkbookError.otherFormat }
            return nil
        } catch {
            throw error as? ImportError ?? .usage("\(bytes.path) \(error)")
        }
    }

    private static func beginsWithPart(_ head: [UInt8]) -> Bool {
        let firstName = head.dropFirst(30)
        return ["[Content_Types].xml", "_rels/", "docProps/", "xl/"].contains { firstName.starts(with: $0.utf8) }
            && head.contains(Array(".xml".utf8))
    }

    /// The parts are not read in their order, so what is in S3, in an archive or in a pipe is copied first.
    private func seekable(_ bytes: InputBytes) throws -> () throws -> any ByteSource {
        if bytes.origin?.isVerbatim == true { return { try bytes.open(job.environment, true) } }
        let copy = Spool()
        let window = try InputWindow(try bytes.open(job.environment, false), offset: 0)
        while try window.has(1) {
            if job.interruption.isRequested { throw ImportError.interrupted("stopped") }
            try copy.append(window.bytes)
            try WorkbookError.check(copy.size, atMost: limits.partSize, "bytes")
            window.consume(window.bytes.count)
        }
        return { SpoolSource(copy, range: 0..<copy.size, name: bytes.path) }
    }

    private func file(_ bytes: InputBytes, _ workbook: Workbook) throws -> InputFile {
        let (sheet, notes) = try chooseSheet(of: workbook, path: bytes.path)
        func read(skipping rows: [Int]) throws -> (SheetText, SheetReader) {
            let text = try SheetText(spool: spool, options: job.options, limits: limits)
            let reader = SheetReader(workbook, output: text, skipping: Set(rows), keepsZeros: job.options.keepsZeros)
            try workbook.read(sheet.part, with: reader)
            guard !text.columns.isEmpty else { throw ImportError.usage("\(bytes.path): the sheet \"\(sheet.name)\" is empty") }
            return (text, reader)
        }
        var (text, reader) = try read(skipping: [])
        try checkOptions(for: workbook, text, path: bytes.path)
        var (file, layout, firstRecord) = try findTable(in: text, bytes)
        var totals = reader.totals
        totals.finish(firstRecord: firstRecord)
        // A row is known as a total only at its end, when its label has already counted for its column's type.
        if job.options.skipsTotals, !totals.certain.isEmpty {
            (text, reader) = try read(skipping: totals.certain)
            (file, layout, firstRecord) = try findTable(in: text, bytes)
        }
        var warnings = totals.warnings(areSkipped: job.options.skipsTotals)
        if let cell = reader.firstLostZero {
            warnings.append(
                "numbers such as that in \(cell) lose the leading zeros of their format; --keep-zeros reads them as text"
            )
        }
        if job.options.units.values.contains("%") {
            warnings.append(
                "--unit reads the text 15% as 15, but a number cell that shows 15% is 0.15; give a column cells of one kind"
            )
        }
        warnings += try dropRemarks(beside: &file, text, layout, bytes)
        var holdsDates = [Bool](repeating: false, count: layout.fieldCount)
        for case (let column, let place?) in zip(text.columns, layout.places) {
            holdsDates[place] = column.lastRowWithDate >= firstRecord && column.lastRowWithoutDate < firstRecord
        }
        let imported = ImportedSheet(
            chosenName: job.options.sheet == nil ? nil : sheet.name,
            holdsDates: holdsDates,
            warnings: warnings
        )
        file.mark(as: imported, notes: notes + reader.warnings.notes)
        return file
    }

    /// Empties the columns beyond the table, whose cells would make their rows too wide. Returns a warning if there are any.
    private func dropRemarks(
        beside file: inout InputFile,
        _ text: SheetText,
        _ layout: SheetSource.Layout,
        _ bytes: InputBytes
    ) throws(ImportError) -> [String] {
        guard job.options.columns == nil, let count = file.dialect.cleanup?.fieldCount else { return [] }
        let beyond = layout.places.indices.filter { layout.places[$0] ?? -1 >= count }
        guard !beyond.isEmpty else { return [] }
        var (layout, bytes) = (layout, bytes)
        for column in beyond { layout.places[column] = nil }
        // The offsets that release 0.6.0 saved for this file do not hold any more.
        bytes.identity = bytes.identity?.inverted
        file = try examine(text, layout, bytes)
        let cells = beyond.map { CellAddress(row: text.columns[$0].lastRow, column: $0 + 1).description }
        return ["cells beside the table are left out, such as \(FieldName.list(cells)); to import them, give their column a header"]
    }

    private func chooseSheet(of workbook: Workbook, path: String) throws -> (sheet: Workbook.Sheet, notes: [String]) {
        func list(_ sheets: [Workbook.Sheet]) -> String {
            FieldName.list(sheets.map { "\"\($0.name)\"" + ($0.isHidden ? " (hidden)" : "") })
        }
        let sheets = workbook.sheets
        if let wanted = job.options.sheet {
            if let named = sheets.first(where: { $0.name.lowercased() == wanted.lowercased() }) { return (named, []) }
            if let number = Int(wanted), number > 0, number <= sheets.count { return (sheets[number - 1], []) }
            throw ImportError.usage("--sheet: \(path) has no sheet \"\(wanted)\"; its sheets are \(list(sheets))")
        }
        // Each look into a sheet reads the archive's whole directory. So beyond some, sheets that are not chosen count as filled.
        var filled: [Workbook.Sheet] = []
        for (place, sheet) in sheets.enumerated() {
            let isPassedOver = place >= 100 && filled.contains { !$0.isHidden }
            if try isPassedOver || workbook.hasValues(sheet) { filled.append(sheet) }
        }
        guard !filled.isEmpty else { throw ImportError.usage("\(path) has no sheet with values") }
        let sheet = filled.remove(at: filled.firstIndex { !$0.isHidden } ?? 0)
        let warning = "warning: only the sheet \(list([sheet])) is read, and not \(list(filled)); --sheet NAME chooses one"
        return (sheet, filled.isEmpty ? [] : [warning])
    }

    /// Refuses the options that would change what the cells mean.
    private func checkOptions(for workbook: Workbook, _ text: SheetText, path: String) throws(ImportError) {
        let values = job.options.values
        guard job.options.format == nil, values.dialect ?? .excel == .excel else {
            throw .usage("--format and --dialect do not apply to \(path), which is a workbook")
        }
        if values.timeUnit == .excel, workbook.properties.countsFrom1904 {
            throw .usage("--time-unit excel counts from 1900, but \(path) counts from 1904; format the cells as dates instead")
        }
        guard text.columns.contains(where: { $0.lastRowWithDate > 0 }) else { return }
        let converter = TimeConverter(format: try ValueFormat(job.options))
        let expected = TimeParser.days(year: 2001, month: 2, day: 3)
        for sample in ["2001-02-03", "2001-02-03 04:05:06"] where Array(sample.utf8).withView(converter.recognize)?.days != expected
        {
            throw .usage("--date-format would misread the date cells of \(path), which need no pattern; leave it out")
        }
    }

    /// Titles may stand in columns that the table does not use. Those would hide the header among empty names, so they are left out.
    private func findTable(
        in text: SheetText,
        _ bytes: InputBytes
    ) throws(ImportError) -> (file: InputFile, layout: SheetSource.Layout, firstRecord: Int) {
        var namedCount = job.options.columns?.count ?? 0
        let chosenRow = job.options.skipLines.map { min($0, WorkbookLimits.rowCount) + 1 }
        var firstRow = chosenRow ?? text.firstWideRow
        while true {
            let layout = SheetSource.Layout(text.columns, firstRow: firstRow, namedCount: namedCount)
            let file = try examine(text, layout, bytes)
            // Without a header, fields are named by their positions, so an empty column must keep its place.
            if file.namesFieldsByPosition, namedCount == 0 {
                namedCount = text.columns.count
                continue
            }
            let firstRecord = try file.records(job.environment, again: true).line
            let headerRow = max(firstRecord - 1, chosenRow ?? 1)
            // If the table begins above the guess, it may have values in the columns that were left out.
            guard headerRow < firstRow else { return (file, layout, firstRecord) }
            firstRow = headerRow
        }
    }

    private func examine(_ text: SheetText, _ layout: SheetSource.Layout, _ bytes: InputBytes) throws(ImportError) -> InputFile {
        let lines = bytes.converted { (_) throws(ImportError) in
            try SheetSource(text.fields(named: bytes.path), layout: layout, fileSize: bytes.identity?.size)
        }
        var job = job
        job.options.format = .csv
        job.options.encoding = "UTF-8"
        job.options.delimiter = UInt8(ascii: ",")
        job.options.quote = nil
        job.options.escape = UInt8(ascii: "\\")
        job.options.trims = false
        job.options.values.dialect = nil
        return try InputFile(lines, head: try lines.head(job.environment), table: table, job: job)
    }
}

extension InputFile {
    /// How many fields the import puts before the file's own in `header`.
    var addedFieldCount: Int { (rowNumber == nil ? 0 : 1) + folderFields.count }

    /// The places in `header` of the columns whose cells are all dates; none unless the file is a sheet.
    var datePlaces: [Int] {
        zip((header ?? []).indices.dropFirst(addedFieldCount), sheet?.holdsDates ?? []).filter(\.1).map(\.0)
    }
}

extension ImportJob {
    /// Reports `--sheet` if there is no workbook, and the options of text files if there are only workbooks.
    func checkWorkbookOptions(against files: [InputFile]) throws(ImportError) {
        let count = files.count { $0.sheet != nil }
        if options.sheet != nil, count == 0 { throw .usage("--sheet is for .xlsx workbooks, but \(files[0].path) is none") }
        if let sheet = options.sheet, !options.overriddenSheets.isEmpty {
            let others = FieldName.list(options.overriddenSheets.map { "\"\($0)\"" })
            output.warn("only the last --sheet, \"\(sheet)\", is read, and not \(others); import each sheet by itself")
        }
        if options.skipsTotals || options.keepsZeros, count == 0 {
            throw .usage("--skip-totals and --keep-zeros are for .xlsx workbooks, but \(files[0].path) is none")
        }
        let given: KeyValuePairs = [
            "--delimiter": options.delimiter != nil, "--quote": options.quote != nil, "--escape": options.escape != nil,
            "--encoding": options.encoding != nil,
        ]
        for (option, isGiven) in given where isGiven && count == files.count {
            try warn("\(option) is for text files, and has no effect: \(files[0].path) is a workbook")
        }
    }
}
