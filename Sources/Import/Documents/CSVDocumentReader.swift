// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Environment

/// Reads the rows of a CSV or TSV file as documents.
///
/// A column has one type, chosen from the first rows: with 01234 in it, 90210 is a string too.
final class CSVDocumentReader: DocumentReader {
    private struct Column {
        let name: String
        var type = FieldType.string
        var isChosen = false
        /// The first line whose value did not fit the inferred type and was stored as a string.
        var misfitLine: Int?
    }

    /// A field of the documents.
    ///
    /// A dot in a column's name makes an embedded document.
    private struct Member {
        let name: String
        var column: Int?
        var members: [Member] = []
    }

    private let reader: RecordReader
    private let nulls: [[UInt8]]
    /// Whether `nulls` apply to string columns too.
    private let hasChosenNulls: Bool
    private var columns: [Column]
    private var members: [Member] = []

    private static let sampleSizeMax = 4 << 20

    init(_ file: InputFile, environment: Environment, options: ImportOptions, position: ImportPosition) throws(ImportError) {
        nulls = (options.nulls ?? ["NA"]).map { Array($0.utf8) }
        hasChosenNulls = options.nulls != nil
        let dialect = options.dialect(file.format)
        let sample = try RecordReader(try file.open(environment, again: true), dialect: dialect)
        var header = options.columns ?? []
        if options.columns == nil {
            header = try sample.header()
            try Self.check(header: sample.record, count: header.count, file: file.path, delimiter: options.delimiter)
        }
        let start = position.offset > 0 ? (position.offset, position.line) : (sample.offset, sample.line)
        columns = header.enumerated().map { Column(name: $1.isEmpty ? "field\($0 + 1)" : $1) }
        let types = try Self.inferTypes(sample, count: header.count, nulls: nulls)
        reader = try RecordReader(try file.open(environment), dialect: dialect, offset: start.0, line: start.1)
        for (index, column) in columns.enumerated() where options.columns == nil || column.name != "-" {
            let chosen = options.fieldTypes.last { $0.name == column.name }?.type
            (columns[index].type, columns[index].isChosen) = (chosen ?? types[index], chosen != nil)
            let path = column.name.split(separator: ".", omittingEmptySubsequences: false).map(String.init)
            // "No." and "a..b" are no paths.
            let isPath = !path.contains("") && path.count < Document.depthMax
            guard Self.add(isPath ? path[...] : [column.name], column: index, to: &members) else {
                throw .usage("\(file.path): the field \(ExtendedJSON.quoted(column.name)) repeats or overlaps another one")
            }
        }
        if let unknown = options.fieldTypes.first(where: { chosen in !columns.contains { $0.name == chosen.name } }) {
            throw .usage("--type: \(file.path) has no field \(ExtendedJSON.quoted(unknown.name))")
        }
    }

    private static func check(header: ByteView, count: Int, file: String, delimiter: UInt8?) throws(ImportError) {
        guard header.firstInvalidUTF8Index == nil, !header.buffer.contains(0) else {
            throw .usage("\(file): the header is not UTF-8 text; convert the file with iconv, or name its --format")
        }
        guard count == 1, delimiter == nil, let other = header.buffer.first(where: ";|\t".utf8.contains) else { return }
        let name = other == 0x09 ? "\\t" : String(Unicode.Scalar(other))
        throw .usage(
            "\(file): the header is one field with '\(name)' in it; pass --delimiter '\(name)', or --delimiter , if that is right"
        )
    }

    private static func inferTypes(_ sample: RecordReader, count: Int, nulls: [[UInt8]]) throws(ImportError) -> [FieldType] {
        var types = [FieldType?](repeating: nil, count: count)
        while sample.offset < sampleSizeMax, case let outcome = try sample.next(), outcome != .end {
            guard outcome == .record, sample.fields.pointee.count == count else { continue }
            for index in 0..<count where types[index] != .string {
                let field = sample.fields.pointee.view(index)
                if field.isEmpty || isListed(field, in: nulls) { continue }
                let candidates = types[index].map { [$0] } ?? FieldType.inferred
                types[index] = candidates.first { $0.value(of: field, isChosen: false) != nil } ?? .string
            }
        }
        // A column without values so far may still have numbers later, and keeps other text as it is.
        return types.map { $0 ?? .number }
    }

    private static func isListed(_ field: ByteView, in texts: [[UInt8]]) -> Bool {
        texts.contains { text in text.count == field.count && text.withView { $0.equals(field) } }
    }

    /// False if the path is taken.
    private static func add(_ path: ArraySlice<String>, column: Int, to members: inout [Member]) -> Bool {
        guard let name = path.first else { return false }
        let found = members.firstIndex { $0.name.utf8.elementsEqual(name.utf8) }
        if found == nil { members.append(Member(name: name, column: path.count == 1 ? column : nil)) }
        guard path.count > 1 else { return found == nil }
        let index = found ?? members.count - 1
        return members[index].column == nil && add(path.dropFirst(), column: column, to: &members[index].members)
    }

    var offset: Int { reader.offset }
    var line: Int { reader.line }
    var consumed: Int { reader.source.consumed }

    /// The columns by type, such as `number: year, month; string: carrier`.
    var typeSummary: String {
        FieldType.allCases.compactMap { type in
            let names = columns.filter { $0.type == type && $0.name != "-" }.map {
                ExtendedJSON.quoted($0.name).dropFirst().dropLast()
            }
            return names.isEmpty ? nil : "  \(type.rawValue): \(names.joined(separator: ", "))"
        }.joined(separator: "\n")
    }

    /// A sentence for each column that has got values of two types.
    var warnings: [String] {
        columns.compactMap { column in
            column.misfitLine.map {
                "\(reader.source.name):\($0): \(ExtendedJSON.quoted(column.name)) is not a \(column.type.rawValue) here; such values "
                    + "were stored as strings. --type gives a field one type"
            }
        }
    }

    func next() throws(ImportError) -> DocumentRecord? {
        let content: Result<Document, DocumentError>
        switch try reader.next() {
        case .end: return nil
        case .malformed(let reason): content = .rejected(reason)
        case .record where reader.fields.pointee.count != columns.count:
            content = .rejected("expected \(columns.count) fields, got \(reader.fields.pointee.count)")
        case .record where reader.record.firstInvalidUTF8Index != nil:
            content = .rejected("the record is not UTF-8 text; convert the file with iconv")
        case .record:
            content = Result { () throws(DocumentError) in
                var builder = DocumentBuilder(capacity: 512)
                try append(members, to: &builder)
                return builder.finish()
            }
        }
        return DocumentRecord(line: reader.recordLine, text: reader.record.array, content: content)
    }

    private func append(_ members: [Member], to builder: inout DocumentBuilder) throws(DocumentError) {
        for member in members {
            guard let index = member.column else {
                let mark = builder.begin(member.name)
                try append(member.members, to: &builder)
                builder.end(mark)
                continue
            }
            // A row without an id gets a new one.
            if columns[index].name == "_id", reader.fields.pointee.view(index).isEmpty { continue }
            builder.append(member.name, try value(at: index))
        }
    }

    private func value(at index: Int) throws(DocumentError) -> Value {
        let (field, type, isChosen) = (reader.fields.pointee.view(index), columns[index].type, columns[index].isChosen)
        let isListed = Self.isListed(field, in: nulls)
        if type == .string
            ? isListed && hasChosenNulls && reader.fields.pointee.kind(index) != .quotedEmpty : isListed || field.isEmpty
        {
            return .null
        }
        if let value = type.value(of: field, isChosen: isChosen) { return value }
        let text = Value.string(String(decoding: field.buffer, as: UTF8.self))
        guard !isChosen else {
            let name = ExtendedJSON.quoted(columns[index].name)
            throw DocumentError(
                .typeMismatch,
                "\(name): expected a value of type \(type.rawValue), got \(ExtendedJSON.excerpt(text))"
            )
        }
        if columns[index].misfitLine == nil { columns[index].misfitLine = reader.recordLine }
        return text
    }
}
