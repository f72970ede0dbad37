// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// Reads the rows of a CSV or TSV file as documents.
final class CSVDocumentReader: DocumentReader {
    /// A field of the documents.
    ///
    /// A dot in a column's name makes an embedded document.
    private struct Member {
        let name: String
        var column: Int?
        var members: [Member] = []
    }

    private let reader: RecordReader
    private let nulls: NullValues
    private var columns: [CSVColumn]
    private var members: [Member] = []

    private static let sampleSizeMax = 4 << 20

    /// - Parameter infersTypes: false if only the header is to be checked.
    init(_ file: InputFile, _ job: ImportJob, position: ImportPosition, infersTypes: Bool) throws(ImportError) {
        let options = job.options
        let dialect = options.dialect(file.format)
        let sample = try RecordReader(try file.open(job.environment, again: true), dialect: dialect)
        var header = options.columns ?? []
        if options.columns == nil {
            header = try sample.header()
            try Self.check(header: sample.record, count: header.count, file: file.path, delimiter: options.delimiter)
        }
        let start = position.offset > 0 ? (position.offset, position.line) : (sample.offset, sample.line)
        nulls = NullValues(options.nulls)
        columns = header.enumerated().map { index, name in
            CSVColumn(name, index: index, chosen: options.fieldTypes.last { $0.name == name }?.type)
        }
        let sampleEnd = sample.offset + (infersTypes ? Self.sampleSizeMax : 4096)
        while sample.offset < sampleEnd, case let outcome = try sample.next(), outcome != .end {
            guard outcome == .record, sample.fields.pointee.count == columns.count else { continue }
            for index in columns.indices {
                columns[index].sample(sample.fields.pointee.view(index), line: sample.recordLine, nulls: nulls)
            }
        }
        // One such column is the index that data frames write.
        guard columns.count(where: { $0.isUnnamed && $0.hasValues }) < 2 else {
            throw .usage("\(file.path): several columns have no name in the first row; remove the lines above the header")
        }
        reader = try RecordReader(try file.open(job.environment), dialect: dialect, offset: start.0, line: start.1)
        for (index, column) in columns.enumerated() where options.columns == nil || column.name != "-" {
            let path = column.name.split(separator: ".", omittingEmptySubsequences: false).map(String.init)
            // "No." and "a..b" are no paths.
            let isPath = !path.contains("") && path.count < Document.depthMax
            guard Self.add(isPath ? path[...] : [column.name], column: index, to: &members) else {
                throw .usage("\(file.path): the field \(ExtendedJSON.quoted(column.name)) repeats or overlaps another one")
            }
        }
        if let unknown = options.fieldTypes.first(where: { !header.contains($0.name) }) {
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

    /// The columns by type, and what is surprising about them, as indented lines.
    var typeSummary: String {
        let used = columns.filter { $0.name != "-" && ($0.hasValues || !$0.isUnnamed) }
        var lines: [String] = FieldType.allCases.compactMap { type in
            let names = used.filter { $0.type == type }.map { ExtendedJSON.quoted($0.name).dropFirst().dropLast() }
            return names.isEmpty ? nil : "\(type.rawValue): \(names.joined(separator: ", "))"
        }
        if used.contains(where: \.hasDefaultNulls) { lines.append("NA is stored as null, except in strings; --null changes that") }
        return (lines + used.compactMap(\.mixtureNote)).map { "  " + $0 }.joined(separator: "\n")
    }

    /// A sentence for each column that has got values of two types.
    var warnings: [String] { columns.compactMap { $0.misfitNote(file: reader.source.name) } }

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
            let field = reader.fields.pointee.view(index)
            // A row without an id gets a new one, and spreadsheets leave empty columns behind the last one.
            if field.isEmpty, columns[index].isUnnamed || columns[index].name == "_id" { continue }
            let isQuoted = reader.fields.pointee.kind(index) == .quotedEmpty
            builder.append(
                member.name,
                try columns[index].value(of: field, isQuoted: isQuoted, line: reader.recordLine, nulls: nulls)
            )
        }
    }
}
