// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Environment

/// Reads the rows of a CSV or TSV file as documents.
final class CSVDocumentReader: DocumentReader {
    /// A field of the documents.
    ///
    /// A dot in a column's name makes an embedded document. An export gives it a column of its own too, if it is not always one.
    private struct Member {
        let name: String
        var column: Int?
        var members: [Member] = []
        /// The indices of `members` by the bytes of their names.
        var places: [[UInt8]: Int] = [:]
    }

    /// What the samples of several files say about their columns, by name.
    struct SharedTypes {
        fileprivate var types: [String: FieldType] = [:]
        fileprivate var spellings: [String: KeySpellings] = [:]
    }

    private let reader: RecordReader
    private let nulls: NullValues
    private let format: ValueFormat
    private let quoting: NullQuoting?
    private var columns: [CSVColumn]
    private var root: Member = Member(name: "")
    private var nameWarnings: [String] = []
    /// The columns for `DocumentRecord.otherKeys`. Unless `mayDiffer`, they are needed only for respelled keys.
    private var keyColumns: [(index: Int, mayDiffer: Bool)] = []
    /// Nil if there are embedded documents. It is made for the first record, when the types are final.
    private lazy var flat: FlatRowEncoder? =
        root.members.allSatisfy(\.members.isEmpty) ? FlatRowEncoder(columns, nulls: nulls) : nil

    static let sampleSizeMax = 4 << 20

    /// - Parameter infersTypes: false if only the header is to be checked.
    init(_ file: InputFile, _ job: ImportJob, position: ImportPosition, infersTypes: Bool) throws(ImportError) {
        let options = job.options
        let sample = try file.records(job.environment, again: true)
        let header = file.header ?? []
        nulls = NullValues(options.nulls)
        let format = try ValueFormat(options)
        self.format = format
        quoting = file.nullQuoting
        columns = try header.indices.map { (index) throws(ImportError) in
            try CSVColumn(header[index], index: index, options: options, format: format)
        }
        try Self.checkNames(of: columns, in: file, options)
        if file.documentTypes.count == columns.count {
            for index in columns.indices { columns[index].inherited = file.documentTypes[index] }
        }
        for index in file.datePlaces { columns[index].inherited = .date }
        var numbered = NumberedNames(columns.map(\.path), keepsDottedNames: options.keepsDottedNames)
        let sampleEnd =
            infersTypes && (options.isAutomatic || options.appends && !file.isPipe)
            ? Int.max : sample.offset + (infersTypes ? Self.sampleSizeMax : 4096)
        var settled = [CSVColumn.Settled](repeating: .nothing, count: columns.count)
        let fields = sample.fields
        while sample.offset < sampleEnd, case let outcome = try sample.next(), outcome != .end {
            if job.interruption.isRequested { throw .interrupted("stopped") }
            guard outcome == .record, sample.fields.pointee.count == columns.count else { continue }
            numbered.sample(sample.fields.pointee, nulls: nulls)
            for index in settled.indices where !settled[index].contains(fields.pointee.view(index)) {
                let isEscaped = quoting?.isValue(index, in: sample.fields.pointee, format.nulls) == true
                columns[index].sample(sample.fields.pointee.view(index), line: sample.recordLine, nulls: isEscaped ? .none : nulls)
                settled[index] = columns[index].settled(nulls: nulls)
            }
        }
        // One such column is the index that data frames write.
        let unnamed = columns.filter { $0.isUnnamed && $0.hasValues }.map(\.name)
        if unnamed.count > 1 { nameWarnings.append("\(file.path): \(HeaderNames.note(on: unnamed))") }
        reader = try file.records(job.environment, at: position)
        for (index, column) in columns.enumerated() {
            guard let name = column.path else { continue }
            let path = name.split(separator: ".", omittingEmptySubsequences: false).map(String.init)
            // "No." and "a..b" are no paths.
            let isPath = !path.contains("") && path.count < Document.depthMax && !numbered.plain.contains(index)
            if numbered.plain.contains(index) || (isPath && name.contains(". ")) {
                let effect = isPath ? "makes an embedded document" : "stays in the name, which a query's path cannot reach"
                let option = "--map " + TableProposal.argument("\(column.name)=\(FieldName.folded(name))")
                // The key would be read as a path and missed, so distinct records would overwrite each other.
                guard isPath || !options.upsertFields.contains(name) else {
                    throw .usage("--upsert-fields: the dot in \(ExtendedJSON.quoted(name)) \(effect); rename it with \(option)")
                }
                nameWarnings.append("the dot in \(ExtendedJSON.quoted(name)) \(effect); \(option) gives a plain field")
            }
            guard Self.add(isPath ? path[...] : [name], column: index, to: &root) else {
                throw .usage(
                    "\(file.path): the field \(ExtendedJSON.quoted(name)) repeats another one; \(file.renamingAdvice)"
                )
            }
        }
    }

    /// Refuses unknown types in the header, and options that name a field which it lacks.
    private static func checkNames(of columns: [CSVColumn], in file: InputFile, _ options: ImportOptions) throws(ImportError) {
        let header = file.header ?? []
        if header.contains(where: { TypedName($0) != nil }),
            let odd = header.first(where: { TypedName.parts($0) != nil && TypedName($0) == nil })
        {
            throw .usage(
                "\(file.path): the field \(ExtendedJSON.quoted(odd)) has an unknown type; there are auto(), string(), "
                    + "int32(), int64(), double(), decimal(), boolean(), binary(base64), binary(hex), date(…), "
                    + "date_go(…), date_ms(…) and date_oracle(…)"
            )
        }
        func require(_ wanted: [String], among names: [String], _ option: String) throws(ImportError) {
            guard let name = wanted.first(where: { !names.contains($0) }) else { return }
            throw .usage(
                "\(option): \(file.path) has no field \(ExtendedJSON.quoted(name)); its fields are " + FieldName.list(names)
            )
        }
        try require(options.values.fieldColumns.keys.sorted(), among: columns.map(\.name), "--map")
        try require(options.fieldTypes.map { options.field(named: $0.name) }, among: columns.map(\.name), "--type")
        guard options.mode != .insert else { return }
        let paths = columns.compactMap(\.path)
        let keys = options.upsertFields.filter { key in !paths.contains { $0.hasPrefix(key + ".") } }
        try require(keys, among: paths, "--mode \(options.mode) finds documents by --upsert-fields")
    }

    /// False if the path is taken.
    private static func add(_ path: ArraySlice<String>, column: Int, to parent: inout Member) -> Bool {
        guard let name = path.first else { return exchange(&parent.column, with: column) == nil }
        let index = parent.places[Array(name.utf8)] ?? parent.members.count
        if parent.places.updateValue(index, forKey: Array(name.utf8)) == nil { parent.members.append(Member(name: name)) }
        return add(path.dropFirst(), column: column, to: &parent.members[index])
    }

    var offset: Int { reader.offset }
    var line: Int { reader.line }
    var types: [FieldType] { columns.map(\.type) }
    var paths: [String] { columns.compactMap(\.path) }
    /// The keys that are read as strings, although they look like dates or ObjectIds.
    var resembledKeyTypes: [(path: String, type: FieldType)] {
        columns.compactMap { column in column.resembledType.flatMap { type in column.path.map { ($0, type) } } }
    }
    var consumed: Int { reader.source.consumed }

    /// Reads `True` and `False` as strings in the fields for which `holdsStrings` is true. Call it before the first record is read.
    func keepStrings(where holdsStrings: (_ path: String) async -> Bool) async {
        for index in columns.indices where columns[index].hasAmbiguousBooleans {
            if let path = columns[index].path, await holdsStrings(path) { columns[index].inherited = .string }
        }
    }

    /// Reads keys such as `19.90` as strings in the fields for which `holdsOnlyStrings` is true, since release 0.4.0 stored them so.
    func keepStringKeys(where holdsOnlyStrings: (_ path: String) async -> Bool) async {
        for index in columns.indices where columns[index].hasPaddedKeys {
            if let path = columns[index].path, await holdsOnlyStrings(path) { columns[index].inherited = .string }
        }
    }

    /// Reads a field as strings if stored documents have only strings there. Returns warnings of the types that still differ.
    ///
    /// A warning `isNew` unless the stored strings show that an earlier file had such values too.
    func followTypes(of stored: [Document]) -> [(text: String, isNew: Bool)] {
        columns.indices.compactMap { index -> (text: String, isNew: Bool)? in
            let column = columns[index]
            guard column.chosen == nil, let path = column.path else { return nil }
            let values = stored.compactMap { $0[path] ?? CollectionWriter.value(at: path, in: $0) }.filter { !$0.isNullish }
            guard let example = values.first else { return nil }
            let name = ExtendedJSON.quoted(path)
            let hasOnlyStrings = values.allSatisfy { $0.type == .string }
            guard column.hasValues else {
                // A file with nothing but `NA` in this field means null, as a longer file would.
                if !hasOnlyStrings { columns[index].inherited = .number }
                return nil
            }
            if hasOnlyStrings, column.type != .string, column.type != .date {
                columns[index].inherited = .string
                let isKnown: Bool = values.contains { value in
                    Array((value.asString ?? "").utf8).withView {
                        column.type.value(of: $0, isChosen: true, decimal: format.decimal) != nil
                            || (column.type.isNumeric && FieldParser.isNumber($0))
                    }
                }
                return ("\(name) gets strings, like its stored values; --type gives it another type", !isKnown)
            }
            guard hasOnlyStrings != (column.type == .string) else { return nil }
            let difference: String = "gets the type \(column.type.rawValue), unlike the stored \(ExtendedJSON.excerpt(example))"
            return ("\(name) \(difference); see --type and --null", true)
        }
    }

    /// For each column of strings that a table's rule or an option would give another type, a sentence with that option.
    func typeWarnings(_ sample: Sample) -> [String] {
        let sampled = Dictionary(sample.columns.map { ($0.name, $0) }) { first, _ in first }
        return columns.compactMap { column in
            guard column.type == .string, column.chosen == nil, column.path != nil, let seen = sampled[column.name] else {
                return nil
            }
            if let warning = TextTimes.warning(for: column.name, seen.inference) { return warning }
            // A mixture has its own note.
            guard column.mixtureNote == nil, let type = FieldType(resembling: seen.inference.type) else {
                return seen.spellingWarning
            }
            return
                "\(column.name) is stored as text; --type \(TableProposal.argument("\(column.name)=\(type.rawValue)")) converts it"
        }
    }

    /// Warnings about how the columns will be read.
    var columnWarnings: [String] { nameWarnings + columns.compactMap(\.paddingWarning) }
    var fractionWarnings: [String] { columns.compactMap(\.fractionWarning) }

    /// Makes the records tell the other readings of their keys, if stored documents may have them with other types.
    func readOtherKeys(mayDiffer: (_ path: String, FieldType) async -> Bool) async {
        for (index, column) in columns.enumerated() where column.isInferredKey {
            if let path = column.path { keyColumns.append((index, await mayDiffer(path, column.type))) }
        }
    }

    /// Adds the types of the columns that have values to those of earlier files. Strings hold what no other type does.
    func addTypes(to shared: inout SharedTypes) {
        for column in columns where column.hasValues && column.inherited == nil {
            shared.spellings[column.name, default: KeySpellings()].merge(column.spellings)
            shared.types[column.name] = shared.types[column.name] ?? column.type == column.type ? column.type : .string
        }
    }

    /// Gives each column the type that it has in all files. Call it before the first record is read.
    func useTypes(_ shared: SharedTypes) {
        for index in columns.indices where columns[index].inherited == nil {
            if let type = shared.types[columns[index].name], type != columns[index].type { columns[index].inherited = type }
            if let spellings = shared.spellings[columns[index].name] { columns[index].spellings = spellings }
        }
    }

    /// For a pipe, whose reader is opened before the records of earlier files are counted.
    func advanceRowNumber(by count: Int) { reader.rowNumber?.value += count }

    /// The columns by type, and what is surprising about them, as indented lines.
    var typeSummary: String {
        let used = columns.filter { $0.path != nil && ($0.hasValues || !$0.isUnnamed) }
        var lines: [String] = FieldType.allCases.compactMap { type in
            let names = used.filter { $0.type == type }.map { ExtendedJSON.quoted($0.path ?? "").dropFirst().dropLast() }
            return names.isEmpty ? nil : "\(type.rawValue): \(names.joined(separator: ", "))"
        }
        if used.contains(where: \.hasDefaultNulls) { lines.append("NA is stored as null, except in strings; --null changes that") }
        return (lines + used.compactMap(\.mixtureNote)).map { "  " + $0 }.joined(separator: "\n")
    }

    /// A sentence for each column that has got values of two types.
    var warnings: [String] { columns.compactMap { $0.misfitNote(file: reader.source.name) } }

    func takeRemarks(path: String, isAtEnd: Bool) -> [String] {
        columns.flatMap { $0.converter?.takeWarnings(path: path) ?? [] } + reader.takeRemarks(path: path, isAtEnd: isAtEnd)
    }

    func next() throws(ImportError) -> DocumentRecord? {
        let content: Result<Document, DocumentError>
        switch try reader.next() {
        case .end: return nil
        case .malformed(let reason): content = .rejected(reason)
        case .record where reader.fields.pointee.count != columns.count:
            content = .rejected(reader.countMismatch(expecting: columns.count))
        case .record where reader.record.firstInvalidUTF8Index != nil:
            content = .rejected("the record is not UTF-8 text; " + RejectFile.encodingAdvice)
        case .record:
            content = Result { () throws(DocumentError) in
                if let flat { return try flat.document(of: reader.fields, value: value(at:)) }
                var builder = DocumentBuilder(capacity: 512)
                try append(root.members, to: &builder)
                return builder.finish()
            }
        }
        var record = DocumentRecord(line: reader.recordLine, text: reader.record.array, content: content, isCut: reader.isRecordCut)
        for (index, mayDiffer) in keyColumns where mayDiffer || columns[index].hasRespelledKey {
            let field = reader.fields.pointee.view(index)
            guard case .success(let document) = content, let path = columns[index].path,
                let own = CollectionWriter.value(at: path, in: document),
                let other = columns[index].otherValue(of: field, besides: own)
            else { continue }
            let isRespelled = columns[index].isRespelled(field, as: other)
            record.otherKeys.append(.init(path: path, own: own, value: other, isRespelled: isRespelled))
        }
        return record
    }

    private func append(_ members: [Member], to builder: inout DocumentBuilder) throws(DocumentError) {
        for member in members {
            guard let index = member.column else {
                let mark = builder.begin(member.name)
                try append(member.members, to: &builder)
                builder.end(mark)
                continue
            }
            guard member.members.isEmpty else {
                builder.append(member.name, try combined(member, over: .null))
                continue
            }
            if reader.fields.pointee.view(index).isEmpty, columns[index].isOmittedIfEmpty { continue }
            builder.append(member.name, try value(at: index))
        }
    }

    private func value(at index: Int) throws(DocumentError) -> Value {
        let isEscaped = quoting?.isValue(index, in: reader.fields.pointee, format.nulls) == true
        return try columns[index].value(
            of: reader.fields.pointee.view(index),
            isQuoted: reader.fields.pointee.kind(index) == .quotedEmpty,
            line: reader.recordLine,
            nulls: isEscaped ? .none : nulls
        )
    }

    /// The value of a field from its own column, with the values of the columns below it.
    ///
    /// - Parameter outer: its value in the JSON of an enclosing field's column.
    private func combined(_ member: Member, over outer: Value) throws(DocumentError) -> Value {
        var result = try member.column.map(value(at:)) ?? .null
        if result.isNullish { result = outer }
        if !member.members.isEmpty, let text = result.asString, let json = try? ExtendedJSON.parse(text), json.type == .document {
            result = json
        }
        for inner in member.members {
            let value = try combined(inner, over: result.asDocument?[inner.name] ?? .null)
            if value.isNullish { continue }
            guard let document = result.isNullish ? Document() : result.asDocument else {
                let name = ExtendedJSON.quoted(member.name)
                throw DocumentError(
                    .badValue,
                    "\(name) has both a value and the field \(ExtendedJSON.quoted(inner.name)); rename one with --map"
                )
            }
            result = .document(document.setting([inner.name[...]], to: value))
        }
        return result
    }
}

extension Document {
    /// The document with a value at a path of embedded documents. A field that exists keeps its place.
    func setting(_ path: ArraySlice<Substring>, to value: Value) -> Document {
        guard let name = path.first.map(String.init) else { return self }
        let new = path.count == 1 ? value : .document((self[name]?.asDocument ?? Document()).setting(path.dropFirst(), to: value))
        let fields = map { ($0.name, $0.name == name ? new : $0.value) }
        return Document(field(name) == nil ? fields + [(name, new)] : fields)
    }
}
