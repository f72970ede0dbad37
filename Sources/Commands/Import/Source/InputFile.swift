// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model
internal import Parquet

/// One file of an import: its format, dialect and header, and how to read its records.
struct InputFile {
    private var bytes: InputBytes
    private(set) var dialect: RecordReader.Dialect
    /// The names of the fields of CSV or TSV, from its header row or `--columns`; nil for other formats.
    private(set) var header: [String]?
    /// Whether `header` is `field1` and so on, because the file has none.
    private(set) var namesFieldsByPosition: Bool = false
    /// What was detected, and warnings, for the user.
    private(set) var notes: [String] = []
    /// Warnings for standard error.
    private(set) var warnings: [String] = []
    private var units: [FieldUnit] = []
    /// Whether the records are those of a reject file.
    private(set) var isRejectFile = false
    /// For a reject file: the types that its columns had in the documents of the first import.
    private(set) var documentTypes: [FieldType] = []
    /// The field that is added to each record; in `header` it is the first.
    private(set) var rowNumber: RowNumber?
    /// The fields that its folders add to each record; in `header` they follow the row number.
    private(set) var folderFields: [FolderField] = []
    /// The columns of a Parquet file, whose rows are read as CSV or JSON; nil for other formats.
    private(set) var parquetFields: [ParquetType.Field]?
    /// Nil unless the file is a workbook, whose sheet is read as CSV.
    private(set) var sheet: ImportedSheet?
    /// Whether reading a single record would download the whole file again.
    private(set) var needsDownload: Bool = false
    /// The first of the examined lines that is not UTF-8, if no encoding is known.
    private(set) var undecodedLine: Int?
    /// Whether the file has nothing but blanks.
    private(set) var isBlank: Bool = false
    /// Whether release 0.3.0 would find other records at its offsets, although it gives the file the same identity.
    private var hasNewOffsets: Bool = false
    /// The table whose columns helped to read it.
    var table: ImportTable?
    /// Where the first record begins.
    private var start = (offset: 0, line: 1)

    var path: String { bytes.path }
    /// `ndjson` for every kind of JSON.
    var format: ImportOptions.Format { dialect.format }
    /// Nil unless the file is CSV or TSV whose quotes may tell a value from null.
    var nullQuoting: NullQuoting? {
        guard header != nil, parquetFields == nil, !dialect.quotesAllFields else { return nil }
        return NullQuoting(dialect, addedCount: (rowNumber == nil ? 0 : 1) + folderFields.count)
    }
    var origin: (path: String, isVerbatim: Bool)? { bytes.origin }
    var identity: FileIdentity? { bytes.identity }
    /// The identity for the state of an import.
    var savedIdentity: FileIdentity? { hasNewOffsets ? identity?.inverted : identity }
    /// A pipe is read once, and cannot be resumed.
    var isPipe: Bool { identity == nil }

    /// `--columns` alone would read the header as a record.
    var renamingAdvice: String {
        "rename the fields with --columns" + (start.line > 1 ? " and skip the header with --skip \(start.line - 1)" : "")
    }

    /// Records of a reject file, whose dialect and header are known.
    init(rejected bytes: InputBytes, dialect: RecordReader.Dialect, header: [String]?, types: [FieldType]) {
        documentTypes = types
        self.bytes = bytes
        self.dialect = dialect
        self.header = header
        isRejectFile = true
        notes = ["a reject file; importing its record column"]
    }

    /// The rows of a Parquet file.
    init(parquet bytes: InputBytes, copies: ParquetCopies, table: ImportTable?, job: ImportJob) throws(ImportError) {
        let (reader, rows) = try ParquetSource.open(bytes, copies: copies, table: table, job: job)
        let fields = reader.columns.map(\.field)
        self.bytes = rows
        parquetFields = fields
        hasNewOffsets = job.options.isDocuments && reader.mayEscapeNames && !reader.usesMetadata
        notes = ParquetSource.warnings(of: reader, table: table, options: job.options)
        needsDownload = InputStore.isInS3(bytes.path) && !copies.keeps(bytes)
        rowNumber = job.options.rowNumber
        dialect = RecordReader.Dialect(format: job.options.isDocuments ? .ndjson : .csv)
        dialect.escape = 0
        dialect.isFromParquet = true
        guard !job.options.isDocuments else { return }
        header = fields.map(\.name) + (fields.count == 1 ? ["-"] : [])
        try addRowNumberToHeader()
    }

    /// Examines a decompressed file that begins with `head`.
    init(_ bytes: InputBytes, head: [UInt8], table: ImportTable?, job: ImportJob) throws(ImportError) {
        let (options, environment) = (job.options, job.environment)
        self.bytes = bytes
        rowNumber = options.rowNumber
        let named = options.format ?? Self.format(ending: Self.ending(of: bytes.path))
        dialect = RecordReader.Dialect(format: .bson)
        if named == .bson || (options.isDocuments && options.format == nil && Self.isDump(head, named: named)) {
            guard options.isDocuments else { throw .usage("\(path) is a BSON dump; load it into a collection with --documents") }
            return
        }
        var head = try decode(head, job)
        if options.detects, let advice = Packing.unsupported(text: head) { throw .usage("\(path) is \(advice)") }
        let lineEnd = DialectDetector.lineEnd(head)
        let declared = options.detects ? DialectDetector.declaredDelimiter(head) : nil
        dialect = RecordReader.Dialect(format: .csv)
        dialect.lineEnd = lineEnd
        let skipped = max(options.skipLines ?? 0, declared == nil ? 0 : 1)
        if skipped > 0 {
            let reader = try RecordReader(try open(environment, again: true), dialect: dialect)
            try reader.skipLines(skipped)
            start = (reader.offset, reader.line)
            head = try self.bytes.head(environment, at: start.offset)
        }
        isBlank = head.allSatisfy { $0 <= 0x20 }
        // A collection may be empty, so an empty input is no CSV file that lacks its header.
        let format = named ?? (options.isDocuments && isBlank ? .ndjson : DialectDetector.format(head))
        dialect = RecordReader.Dialect(format: format == .json ? .ndjson : format, delimiter: options.delimiter ?? declared)
        dialect.lineEnd = lineEnd
        if let undecodedLine, !options.isDocuments || dialect.format == .ndjson {
            notes.append("warning: line \(undecodedLine) is not UTF-8, and such records are rejected; \(RejectFile.encodingAdvice)")
        }
        guard dialect.format != .ndjson else {
            try findJSONRecords(head, job)
            return
        }
        dialect.apply(options)
        if options.onceEscapedFiles.contains(where: { path == $0 || path.hasPrefix(InputStore.join($0, "")) }) { dialect.writer = nil }
        if let declared, options.delimiter == nil { notes.append("delimiter \(DialectDetector.name(of: declared)), from its sep= line") }
        header = options.columns
        var hasHeader = options.columns == nil || options.hasHeader
        var titleLines = 0
        if options.detects {
            if head.count == InputBytes.headSize, head.count(where: { $0 == lineEnd }) < 10 {
                head = try self.bytes.head(environment, at: start.offset, size: 16 * InputBytes.headSize)
            }
            let detector = DialectDetector(head, dialect: dialect, options: options, table: table, isDeclared: declared != nil)
            let layout = detector.layout(firstLine: skipped + 1)
            dialect = layout.dialect
            notes += layout.notes
            warnings += layout.warnings
            titleLines = layout.titleLines
            namesFieldsByPosition = layout.columns != nil
            if let columns = layout.columns { (header, hasHeader) = (columns, false) }
        }
        if let nulls = options.nulls, nulls != [""] {
            dialect.quotesAllFields = try NullQuoting.quotesAllFields(in: head, after: titleLines, dialect, NullTexts(nulls))
        }
        try readHeader(after: skipped + titleLines, hasHeader: hasHeader, job)
        try addRowNumberToHeader()
    }

    private mutating func addRowNumberToHeader() throws(ImportError) {
        guard let rowNumber else { return }
        guard header?.contains(rowNumber.name) != true else { throw .usage("\(path): \(rowNumber.conflict)") }
        header?.insert(rowNumber.name, at: 0)
    }

    /// The file with these row numbers, in place of any that it has.
    func numbered(_ number: RowNumber) throws(ImportError) -> InputFile {
        var file = self
        if rowNumber != nil { file.header?.removeFirst() }
        file.rowNumber = number
        try file.addRowNumberToHeader()
        return file
    }

    /// Finds the fields of `--unit`.
    mutating func setUnits(_ texts: [String: String]) throws(ImportError) {
        for (name, text) in texts.sorted(by: <) {
            guard let header, parquetFields == nil else { throw .usage("--unit is for CSV, which \(path) is not") }
            let own = Array(header.dropFirst(addedFieldCount))
            guard let slot = unitSlot(of: name) else {
                throw .usage("--unit names \"\(name)\", which is no field of \(path); its fields are " + FieldName.list(own))
            }
            units.append(FieldUnit(slot: slot, text: Array(text.utf8)))
        }
    }

    /// The place among the file's own fields of the one that `--unit` names.
    func unitSlot(of name: String) -> Int? {
        let own = Array((header ?? []).dropFirst(addedFieldCount))
        return own.firstIndex(of: name) ?? own.firstIndex { FieldName.plain($0) == FieldName.plain(name) ?? name }
    }

    mutating func mark(as sheet: ImportedSheet, notes: [String]) {
        self.sheet = sheet
        self.notes += notes
        // Every text of a sheet has quotes, so they must not keep `--null` from it.
        dialect.quotesAllFields = true
    }

    /// Adds those of the fields that the file does not have itself.
    mutating func add(_ fields: [FolderField]) {
        let own = header ?? parquetFields?.map(\.name) ?? []
        folderFields = fields.filter { !own.contains(where: $0.isNamed) }
        header?.insert(contentsOf: folderFields.map(\.name), at: rowNumber == nil ? 0 : 1)
    }

    /// A rejected record with the fields that the import has added to it.
    ///
    /// - Parameter index: its place among the records of all files, from 0.
    func completed(_ record: ByteView, index: Int) -> [UInt8] {
        let csv = header == nil ? nil : dialect
        let text = folderFields.reversed().reduce(record.array) { $1.added(to: $0, dialect: csv) }
        return text.withView { rowNumber?.added(to: $0, index: index, delimiter: csv?.delimiter) } ?? text
    }

    private mutating func findJSONRecords(_ head: [UInt8], _ job: ImportJob) throws(ImportError) {
        guard let array = job.options.arrayPath else {
            dialect.framing = DialectDetector.framing(head)
            guard let array = ArrayScanner.likelyRecords(in: head) else { return }
            let option = "--array " + TableProposal.argument(array)
            return notes.append("the outer object is read as one record; \(option) reads each element of that array as one")
        }
        bytes = bytes.converted { [start] (source) throws(ImportError) in
            try ArraySource(source, path: array, offset: start.offset)
        }
        (start.offset, dialect.framing) = (0, .array)
        // A wrong path is refused before anything is written.
        _ = try bytes.head(job.environment)
    }

    /// Converts the file to UTF-8 and returns its new head.
    private mutating func decode(_ head: [UInt8], _ job: ImportJob) throws(ImportError) -> [UInt8] {
        let chosen = job.options.encoding.map(TranscodingSource.name)
        let detected = TranscodingSource.marked(head) ?? (chosen ?? "UTF-16" == "UTF-16" ? TranscodingSource.unmarkedUTF16(head) : nil)
        // The head may end inside a character.
        let invalid = head.withView { $0.firstInvalidUTF8Index }.flatMap { $0 < InputBytes.headSize - 3 ? $0 : nil }
        var encoding = detected ?? chosen ?? "UTF-8"
        if let detected {
            if !detected.hasPrefix(chosen ?? "UTF-8") { notes.append("encoding \(detected), from its first bytes") }
        } else if let invalid, chosen == nil {
            // A table also takes encoded surrogates.
            let wholeCount = max(head.lastIndex { $0 < 0x80 } ?? 0, invalid + 1)
            if job.options.values.dialect == .excel {
                encoding = "WINDOWS-1252"
                notes.append("not UTF-8, so read as Windows-1252; --encoding names another")
            } else if job.options.isDocuments || head.withView({ CQLType.text.validate($0.prefix(wholeCount)) }) != nil {
                undecodedLine = head[..<invalid].count { $0 == 0x0A } + 1
            }
        } else if invalid == nil, !encoding.hasPrefix("UTF"), head.contains(where: { $0 >= 0x80 }) {
            notes.append("warning: the file is valid UTF-8, so --encoding \(encoding.lowercased()) probably garbles it")
        }
        guard encoding != "UTF-8" else { return head }
        bytes = bytes.converted { [encoding] (source) throws(ImportError) in try TranscodingSource(source, encoding: encoding) }
        return try bytes.head(job.environment)
    }

    /// Reads the header row, if there is one, and finds the first record.
    private mutating func readHeader(after lines: Int, hasHeader: Bool, _ job: ImportJob) throws(ImportError) {
        let reader = try RecordReader(try open(job.environment, again: true), dialect: dialect)
        try reader.skipLines(lines)
        var text = Array((header ?? []).map(\.utf8).joined(separator: [dialect.delimiter]))
        if hasHeader {
            let outcome = try reader.next()
            if header == nil {
                let flaw = if case .malformed(let reason) = outcome { " (\(reason))" } else { "" }
                guard outcome == .record else { throw .usage("\(path) has no header row\(flaw); name its fields with --columns") }
                guard reader.record.firstInvalidUTF8Index == nil, reader.record.firstIndex(of: 0) == nil else {
                    throw .usage("\(path): the header is not UTF-8 text; name the file's encoding, such as --encoding windows-1252")
                }
                let names = reader.fields.pointee.texts.map(\.trimmed)
                // Only empty names are dropped: the detector may have seen only the beginning of a long header.
                let count = max(dialect.cleanup?.fieldCount ?? names.count, (names.lastIndex { !$0.isEmpty } ?? 0) + 1)
                let numbered = HeaderNames.numbered(Array(names.prefix(count)), options: job.options)
                let changed = zip(names, numbered).filter { $0 != $1 }.map(\.1)
                if !changed.isEmpty { notes.append("warning: " + HeaderNames.note(on: changed)) }
                header = numbered
            } else if let given = header, outcome == .record {
                compare(reader.fields.pointee.texts, with: given, obeying: job.options.obeyedHeader)
            }
            text = reader.record.array
        }
        dialect.cleanup?.fieldCount = header?.count ?? 0
        dialect.cleanup?.headerText = text
        if header?.count == 1 {
            // A table's only field is its key, unless the import adds one.
            let takesNull = (job.options.isDocuments && header != ["_id"]) || rowNumber != nil
            dialect.cleanup?.isEmptyLineNull = takesNull && job.options.nulls?.contains("") != false
        }
        dialect.isWatched = true
        start = (reader.offset, reader.line)
    }

    /// Compares the names of a header row that is to be skipped with the given columns, whatever their case and word separators.
    private mutating func compare(_ names: [String], with given: [String], obeying other: [String]?) {
        let known = other ?? given
        let byFolded = Dictionary(known.map { (FieldName.folded($0), $0) }) { first, _ in first }
        let named = names.map { known.contains($0) ? $0 : byFolded[FieldName.folded($0)] }
        if let other, named == other {
            header = other.map { given.contains($0) ? $0 : "-" }
            return
        }
        let differing = zip(named, given).filter { $0 != $1 && $1 != "-" }
        let fields = "the fields are read as " + FieldName.list(given)
        if differing.contains(where: { $0.0 != nil }) {
            notes.append("warning: its header has another order, and is skipped; \(fields). For another order, name the columns")
        } else if let other, !differing.isEmpty {
            notes.append("warning: \(fields). For the order of Tholos before 0.4.0, name the columns: " + FieldName.list(other))
        }
    }

    /// The file's content from its start, decompressed and as UTF-8.
    ///
    /// A pipe can be opened once more after each opening with `again`, which keeps what is read.
    func open(_ environment: Environment, again: Bool = false) throws(ImportError) -> any ByteSource {
        try bytes.open(environment, again)
    }

    /// A reader at `position`, or before the first record if that is the start of the file.
    func records(
        _ environment: Environment,
        again: Bool = false,
        at position: ImportPosition = ImportPosition()
    ) throws(ImportError) -> RecordReader {
        let source = try open(environment, again: again)
        let isResumed = position.offset > start.offset
        let (offset, line) = isResumed ? (position.offset, position.line) : start
        let reader = try RecordReader(source, dialect: dialect, offset: offset, line: line, isResumed: isResumed)
        reader.folderFields = folderFields
        reader.units = units
        reader.rowNumber = rowNumber
        reader.rowNumber?.value += position.read
        return reader
    }

    /// The offset of a saved position. The text of Parquet rows varies with the versions of Tholos and DuckDB, but their lines do not.
    func offset(of position: ImportPosition, _ environment: Environment) throws(ImportError) -> Int {
        guard parquetFields != nil, position.offset > 0 else { return position.offset }
        if format == .csv {
            let reader = try records(environment)
            while try reader.next() != .end, reader.line < position.line {}
            return reader.offset
        }
        let splitter = try jsonRecords(environment, again: false, at: ImportPosition())
        while try splitter.next() != nil, splitter.line < position.line {}
        return splitter.offset
    }

    /// A splitter of a JSON file at `position`.
    func jsonRecords(_ environment: Environment, again: Bool, at position: ImportPosition) throws(ImportError) -> JSONSplitter {
        let isResumed = position.offset > start.offset
        let (offset, line) = isResumed ? (position.offset, position.line) : start
        let source = try open(environment, again: again)
        return try JSONSplitter(source, isArray: dialect.framing == .array, offset: offset, line: line, isResumed: isResumed)
    }

    /// The ending of a file's name in lower case, without those of compression.
    static func ending(of path: String) -> Substring {
        FilePath.name(of: path).lowercased().split(separator: ".").dropFirst().last { !Packing.endings.contains($0) } ?? ""
    }

    private static func format(ending: Substring) -> ImportOptions.Format? {
        switch ending {
        case "json", "ndjson", "jsonl", "geojson": .ndjson
        case "tsv", "tab": .tsv
        case "csv": .csv
        case "bson": .bson
        default: nil
        }
    }

    private static func isDump(_ head: [UInt8], named: ImportOptions.Format?) -> Bool {
        BSONDumpReader.recognizes(head) && (named == nil || TranscodingSource.marked(head) ?? TranscodingSource.unmarkedUTF16(head) == nil)
    }
}

extension String {
    /// The text without blanks around it.
    var trimmed: String {
        var text = Substring(self)
        while text.first?.isWhitespace == true { text.removeFirst() }
        while text.last?.isWhitespace == true { text.removeLast() }
        return String(text)
    }
}
