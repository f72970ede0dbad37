// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import CQLProtocol
internal import Model
internal import MongoProtocol
import ShellLanguage

/// Reads a table or a collection through the document port, for one SQL statement.
final class SQLReader {
    private static let millisecondsPerDay: Int64 = 86_400_000

    private(set) var source: SQLSource
    private let shell: ShellSession
    private let runner: OperationRunner
    private var cursor: DocumentCursor?
    private var hasWarnedOfField: Bool = false
    private var hasWarnedOfForm: Bool = false
    /// The first fields of a collection's indexes.
    private var indexedFields: [String]?

    init(_ source: SQLSource, _ shell: ShellSession) {
        self.source = source
        self.shell = shell
        runner = shell.documents.plainRunner
    }

    /// Reads the first documents, which shows that the role may, and gives a collection its columns.
    func sample() async throws(ShellError) {
        guard try await shell.documents.isListed(source.table, in: source.keyspace) else {
            throw .usage("the document port does not have \(source.name)")
        }
        var count = 0
        try await readSample { document in
            if source.isCollection { source.addColumns(of: document) }
            count += 1
        }
        if count == SQLSource.sampleSize { source.isExact = false }
    }

    func readSample(_ visit: (Document) -> Void) async throws(ShellError) {
        var first = try await open(pipeline: [["$limit": .integer(source.isCollection ? SQLSource.sampleSize : 1)]])
        while try await runner.refill(&first) { first.take(.max).forEach(visit) }
    }

    /// The texts of a field in some documents from all over the collection. Its first ones are mostly of one season.
    func scatteredTexts(of column: SQLSource.Column) async -> [String] {
        let count: Value = .integer(SQLSource.sampleSize)
        var find: Document = [
            "find": .string(source.table), "tokenRange": [.int64(.min), .int64(.max)], "limit": count, "batchSize": count,
            "singleBatch": true,
        ]
        let field: String = column.path[0]
        if SQLTranslation.isPlain(field) { find = find.merging(["projection": .document(Document([(field, Value.int32(1))]))]) }
        return (try? await open(find))?.batch.compactMap { column.value(in: $0)?.asString } ?? []
    }

    /// The collection's entry in `listCollections`, with its options.
    func listing() async throws(ShellError) -> Document? {
        let list: Document = ["listCollections": 1, "filter": ["name": .string(source.table)], "authorizedCollections": true]
        return DocumentCursor(try await shell.documents.send(list, to: source.keyspace)).batch.first
    }

    /// The filter with which an index finds the documents whose field is one of some texts or integers; nil if none does.
    ///
    /// It is nil too if the field has values of another type, which may change the answer or call for a warning.
    func lookup(of literals: [SQLSelect.Literal], in column: SQLSource.Column) async -> Value? {
        guard source.isCollection, !column.isMixed, source.arrayField(column.name) == nil,
            column.path.allSatisfy(SQLTranslation.isPlain)
        else { return nil }
        var values: [Value] = []
        for literal in literals {
            switch literal {
            case .string(let text) where column.type == .text:
                values.append(.string(text))
            case .number(let text) where column.kind == "number":
                guard let number = Int64(text), number.magnitude < 1 << 53 else { return nil }
                values.append(.int64(number))
            default: return nil
            }
        }
        if indexedFields == nil {
            let reply: Document? = try? await shell.documents.send(["listIndexes": .string(source.table)], to: source.keyspace)
            let usable: [Document] =
                reply.map { DocumentCursor($0).batch.filter { $0["partialFilterExpression"] == nil && $0["hidden"] != true } } ?? []
            indexedFields = usable.compactMap { $0["key"]?.asDocument?.first }.filter(\.value.isNumber).map(\.name)
        }
        guard indexedFields?.contains(column.name) == true else { return nil }
        let kinds: [String] = ["number", "string", "object", "binData", "objectId", "bool", "date", "regex", "timestamp"]
        let others: Value = [column.name: ["$type": .array(kinds.filter { $0 != column.kind }.map(Value.string))]]
        let probe: DocumentCursor? = try? await open([
            "find": .string(source.table), "filter": others, "limit": 1, "singleBatch": true,
        ])
        return probe?.batch.isEmpty == true ? [column.name: ["$in": .array(values)]] : nil
    }

    /// CQL's own columns of a collection hide the fields of the same names.
    func warnOfHiddenFields(in statement: String, advice: String) {
        let names = StatementWord.split(statement).filter(\.isName).map(\.name)
        for name in SQLSource.collectionColumns where names.contains(name) {
            guard let field = source.column(name) else { continue }
            shell.warn(
                "the shell cannot answer this as SQL, so \(name) means \(name == "id" ? "_id as JSON" : "the whole document"), "
                    + "and not the field \(field.name) (\(field.kind ?? "null")); \(advice)"
            )
        }
    }

    /// Looks in the whole collection for a field that has no value in the sample.
    func search(for name: String) async throws(ShellError) {
        // `$ne` alone would miss an array in which one element is null or lacks the field.
        let filters: [Value] = [[name: ["$ne": .null]]] + SQLArrayField.candidates(for: name).map(\.filter)
        let found = try await maxima(of: ["$$ROOT"], matchingAny: filters).first?.asDocument
        if let found { source.addColumns(of: found) } else { source.noteAllNull(name) }
    }

    /// SQL has one value of one type for a column. Operators pass over other types, and each treats arrays in its own way.
    /// Neither must happen in silence.
    ///
    /// - Parameter ids: a filter on `_id` or an index, if the statement reads only those documents.
    func warnOfMixedTypes(in columns: [SQLSource.Column], among ids: Value?) async throws(ShellError) {
        guard !columns.allSatisfy(source.isUniform) else { return }
        let others = columns.compactMap { column -> Value? in
            column.kind.map { [column.name: ["$ne": .null, "$not": ["$type": .string($0)]]] }
        }
        // A column of arrays is only counted or tested for null, so only its parents matter.
        let arrays = columns.flatMap { SQLArrayField.candidates(for: $0.name).dropLast($0.kind == BSONType.array.name ? 1 : 0) }
        let tests = arrays.map { field -> Value in ["$isArray": .string("$" + field.array)] }
        let withoutArrays: Value = ["$cond": [["$or": .array(tests)], .null, "$$ROOT"]]
        let results = try await maxima(of: tests + [withoutArrays], matchingAny: others + arrays.map(\.filter), among: ids)
        var warned: Set<String> = []
        for (field, result) in zip(arrays, results) where result == .bool(true) && warned.insert(field.name).inserted {
            let consequence =
                "so the answer may mislead: a filter may match any element, sums and averages skip arrays, "
                + "and counts and groups take an array as one value"
            shell.warn(field.message(in: source, consequence: consequence))
        }
        guard let found = results.last?.asDocument else { return }
        let values = Document(columns.map { ($0.name, $0.value(in: found) ?? .null) })
        let kinds = columns.compactMap { column in column.kind.map { "\(column.name) as \($0)" } }.joined(separator: ", ")
        shell.warn(
            "\(source.name) mixes types. The statement reads \(kinds), but a document has \(ExtendedJSON.excerpt(.document(values))); "
                + "filters, sums and averages pass over values of other types"
        )
    }

    /// The next rows of a translation's result. The first call runs it.
    func nextPage(of translation: SQLTranslation, size: Int) async throws(ShellError) -> ShellRows {
        var open = if let cursor { cursor } else { try await self.open(pipeline: translation.pipeline) }
        defer { cursor = open }
        var documents: [Document] = []
        while try await runner.refill(&open), documents.count < size { documents += open.take(size - documents.count) }
        return page(of: documents, columns: translation.columns, selectsAll: translation.selectsAll, isLast: open.batch.isEmpty)
    }

    func page(of documents: [Document], columns: [SQLTranslation.Output], selectsAll: Bool, isLast: Bool) -> ShellRows {
        if selectsAll, source.isCollection, !hasWarnedOfField, let name = documents.lazy.compactMap(source.unknownField).first {
            hasWarnedOfField = true
            shell.warn("* shows the fields of the first documents; select others, such as \(name), by name")
        }
        if !source.isCollection, !hasWarnedOfForm, shell.settings.format != .table,
            let column = columns.first(where: { $0.place.type.isComposed || $0.place.type == .duration })
        {
            hasWarnedOfForm = true
            shell.warn("\(column.title) is given as text in Extended JSON, unlike by a statement that CQL answers")
        }
        let cells = documents.map { document in columns.map { Self.cell($0.place.value(in: document) ?? .null, of: $0.place.type) }
        }
        return ShellRows(columns: specifications(of: columns), cells: cells, isLast: isLast)
    }

    func specifications(of columns: [SQLTranslation.Output]) -> [ColumnSpecification] {
        columns.map { ColumnSpecification(keyspace: source.keyspace, table: source.table, name: $0.title, type: $0.place.type) }
    }

    func close() async { await runner.discard(cursor.take()) }

    /// The largest value of each expression among the matching documents; empty if none matches.
    private func maxima(
        of expressions: [Value],
        matchingAny filters: [Value],
        among ids: Value? = nil
    ) async throws(ShellError) -> [Value] {
        let fields = expressions.enumerated().map { index, value -> (String, Value) in ("value\(index)", ["$max": value]) }
        // Even where any match will do, a group spares the scan the order of `_id`.
        let group: Value = ["$group": .document(Document([("_id", .null)] + fields))]
        let any: Value = ["$or": .array(filters)]
        var found = try await open(pipeline: [["$match": ids.map { ["$and": [$0, any]] } ?? any], group])
        guard try await runner.refill(&found), let result = found.batch.first else { return [] }
        return fields.map { name, _ in result[name] ?? .null }
    }

    private func open(pipeline: [Value]) async throws(ShellError) -> DocumentCursor {
        try await open(["aggregate": .string(source.table), "pipeline": .array(pipeline), "cursor": .document(Document())])
    }

    func open(_ command: Document) async throws(ShellError) -> DocumentCursor { DocumentCursor(try await send(command)) }

    /// Runs a read with the session's consistency.
    func send(_ command: Document) async throws(ShellError) -> Document {
        let isOne = [.one, .localOne].contains(shell.settings.consistency)
        let concern: Document = isOne ? Document() : ["readConcern": ["level": "majority"]]
        return try await shell.documents.send(command.merging(concern), to: source.keyspace)
    }

    /// A value as CQL has it. Its type may differ from its column's, as that of a sum or of a collection's field does.
    static func cell(_ value: Value, of type: CQLType) -> ShellRows.Cell {
        switch value {
        case .null, .undefined: (nil, type)
        case .int32(let number): (ValueCoding.int32(number), .int)
        case .int64(let number): (ValueCoding.int64(number), .bigint)
        case .double(let number): (ValueCoding.double(number), .double)
        case .decimal(let number):
            (try? CQLType.decimal.parse(text: number.description)).map { ($0, .decimal) } ?? (Array(number.description.utf8), .text)
        case .bool(let flag): (ValueCoding.boolean(flag), .boolean)
        case .string(let text): (ValueCoding.text(text), .text)
        case .date(let time) where type == .date: (ValueCoding.date(days: Int32(clamping: time / millisecondsPerDay)), .date)
        case .date(let time): (ValueCoding.timestamp(milliseconds: time), .timestamp)
        case .binary(let subtype, let bytes): (bytes, subtype == 4 && bytes.count == 16 ? .uuid : .blob)
        case .objectID(let id): (ValueCoding.text("\(id)"), .text)
        default: (ValueCoding.text(ExtendedJSON.text(value)), .text)
        }
    }
}
