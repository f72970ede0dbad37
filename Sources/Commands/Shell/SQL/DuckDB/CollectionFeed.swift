// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Model
internal import MongoProtocol
internal import Parquet
import ShellLanguage

/// Reads a collection through the document port. Its top-level fields are the columns.
final class CollectionFeed: RowFeed {
    /// A field's values do not allow the use that `needsPlainValues` stands for.
    struct OddValues: Error {}

    private static let batchSize: Value = 10_000

    let rows: RowFile
    /// Whether the documents must come in their natural order, which costs a sort.
    var needsOrder: Bool = true
    /// Ends the read as soon as a field is not `FieldShape.isPlain`.
    var needsPlainValues: Bool = false
    var rowLimit: Int?
    var cutoff: SortCutoff?
    /// Those of CQL's columns `id` and `doc` that DuckDB gets, unless a field has the same name.
    var cqlColumns: [String] = []
    /// The columns that an empty collection is taken to have.
    var nullColumns: [String] = []
    /// Whether the collection has a collation, which DuckDB lacks.
    private var hasCollation: Bool = false
    private let reader: SQLReader
    private let root: FieldShape
    /// Nil for whole documents.
    private let projection: Document?
    private let namesID: Bool
    /// Of the documents to read; nil for the whole collection.
    private var filter: Value?
    private let shell: ShellSession

    /// - Parameters:
    ///   - paths: the fields that the query names.
    ///   - ignoresCase: whether the query means every spelling of them.
    ///   - sendsAll: whether DuckDB gets the other fields too.
    ///   - stored: the top-level fields for the stored rows, which are documents; empty for all, and nil for no such rows.
    init(
        _ reader: SQLReader,
        paths: [[String]],
        ignoresCase: Bool = false,
        sendsAll: Bool,
        storing stored: [String]? = nil,
        _ shell: ShellSession
    ) throws {
        self.reader = reader
        self.shell = shell
        root = FieldShape(paths: sendsAll ? nil : paths)
        rows = try RowFile(storesRows: stored != nil)
        let names = paths.map { $0[0] }
        namesID = names.contains { $0.foldingCase == "_id" }
        if sendsAll || stored?.isEmpty == true {
            projection = nil
        } else if ignoresCase, !names.isEmpty {
            // A projection heeds case, and any document may have a new spelling. So it can only leave out known fields.
            let wanted = Set(names.map(\.foldingCase))
            let others = Set(reader.source.columns.map { $0.path[0] }.filter { !wanted.contains($0.foldingCase) })
            projection = Document(others.filter(SQLTranslation.isPlain).sorted().map { ($0, Value.int32(0)) })
        } else {
            let wanted = Set(names + (stored ?? [])).sorted()
            let fields = (["_id": wanted.isEmpty ? 1 : 0] as Document).merging(Document(wanted.map { ($0, Value.int32(1)) }))
            projection = wanted.allSatisfy(SQLTranslation.isPlain) ? fields : nil
        }
    }

    var source: SQLSource { reader.source }
    var readsAll: Bool { filter == nil && rowLimit == nil }

    var losses: [String] {
        let texts = hasCollation ? root.fields.filter(\.hasText).map(\.name) : []
        let loss = "compares by bytes, since DuckDB lacks the collection's collation; COLLATE NOCASE ignores case"
        return root.fields.flatMap(\.losses) + (texts.isEmpty ? [] : ["the text of \(texts.joined(separator: ", ")) \(loss)"])
    }

    var textTimes: [(name: String, type: String)] { root.fields.compactMap { field in field.timeType.map { (field.name, $0) } } }

    /// The fields with values that DuckDB orders otherwise than MongoDB does.
    var misordered: [String] { root.fields.filter(\.isMisordered).map(\.name) }

    /// In the order of the shell's own `*`, and likewise without a generated `_id`.
    var columns: [RowFile.Column] {
        let order = source.starColumns.map { $0.path[0] }
        func rank(_ place: Int) -> Int { order.firstIndex(of: root.fields[place].name) ?? order.count + place }
        let fields = root.fields.indices.sorted { rank($0) < rank($1) }.compactMap { place -> RowFile.Column? in
            let field = root.fields[place]
            if field.name == "_id", field.isObjectID, !namesID, root.fields.count > 1 { return nil }
            return ("f\(place)", .init(field.name.isEmpty ? "(no name)" : field.name, field.duckType))
        }
        let own = cqlColumns.filter { name in !root.fields.contains { $0.name.foldingCase == name } }
        return fields + own.map { ($0, .init($0, .scalar(.text))) }
            + nullColumns.enumerated().map { ("null\($0)", .init($1, .scalar(.null))) }
    }

    func findCollation() async throws(ShellError) {
        let collation = try await reader.listing()?["options"]?.asDocument?["collation"]?.asDocument
        hasCollation = collation.map { $0["locale"] != "simple" } ?? false
    }

    /// Reads only the documents that the query names by `_id` or an indexed field, if it names them wherever it uses the collection.
    func narrow(to uses: [QuerySyntax.TableUse]) async throws {
        let fields: [SQLSource.Column] = source.columns.filter { $0.path.count == 1 && !$0.isMixed }
        for field in fields.filter({ $0.name == "_id" }) + fields.filter({ $0.name != "_id" }) where filter == nil {
            let lists: [[SQLSelect.Literal]] = uses.compactMap { $0.values(of: field.name) }
            guard lists.count == uses.count, source.columns.count(where: { $0.name.foldingCase == field.name.foldingCase }) == 1
            else { continue }
            let literals: [SQLSelect.Literal] = Array(lists.joined())
            guard !Self.mayCompareTimes(field, in: uses) else { continue }
            if field.name != "_id" {
                if knowsFields(of: uses) { filter = await reader.lookup(of: literals, in: field) }
            } else if case let ids = literals.compactMap({ Self.value(of: $0, for: field) }), ids.count == literals.count {
                filter = SQLSelect.Literal.idFilter(for: literals, as: ids)
            }
        }
        guard filter != nil else { return }
        // The fields need their types even if those documents lack them.
        try await reader.readSample { root.append(fieldsOf: $0, to: &rows.out) }
    }

    /// If the query uses a field of text elsewhere too, it may run again with times. Other spellings then equal the literals.
    private static func mayCompareTimes(_ field: SQLSource.Column, in uses: [QuerySyntax.TableUse]) -> Bool {
        guard field.firstText.flatMap(ISOText.form) != nil else { return false }
        return uses.contains { use in use.needsAllColumns || use.paths.count { $0.last?.foldingCase == field.name.foldingCase } > 1
        }
    }

    /// Whether the sample has all fields that the query may mean. Others are known only from reading all documents.
    private func knowsFields(of uses: [QuerySyntax.TableUse]) -> Bool {
        let known: [[String]] = source.columns.filter { $0.kind != nil }.map { $0.path.map(\.foldingCase) }
        return uses.allSatisfy { use in
            let paths: [[String]] = use.paths.map { $0.map(\.foldingCase) }
            let own: [[String]] = paths.map { $0.count > 1 && $0[0] == use.alias.foldingCase ? Array($0.dropFirst()) : $0 }
            return !use.needsAllColumns && own.allSatisfy(known.contains)
        }
    }

    private static func value(of literal: SQLSelect.Literal, for id: SQLSource.Column) -> Value? {
        switch literal {
        case .number(let text) where id.kind == "number": Int64(text).map(Value.int64)
        case .string(let text) where id.type == .text: .string(text)
        case .string(let text) where id.type == .uuid: (try? id.type.parse(text: text)).map { .binary(subtype: 4, $0) }
        case .string(let text) where id.kind == BSONType.objectID.name: ObjectID(hex: text).map(Value.objectID)
        default: nil
        }
    }

    func read() async throws {
        _ = root.takeOutdated()
        repeat {
            try rows.removeAll()
            try await readOnce()
        } while root.takeOutdated()
        try rows.flush()
    }

    private func readOnce() async throws {
        var cursor = try await open()
        do {
            while true {
                try append(cursor.take(.max))
                guard let getMore = cursor.getMore else { return }
                try shell.checkInterrupt()
                cursor = DocumentCursor(
                    try await shell.documents.send(getMore.merging(["batchSize": Self.batchSize]), to: source.keyspace)
                )
            }
        } catch {
            await shell.documents.plainRunner.discard(cursor)
            throw error
        }
    }

    private func open() async throws(ShellError) -> DocumentCursor {
        var find: Document = ["find": .string(source.table), "batchSize": Self.batchSize]
        if let projection, cqlColumns.isEmpty { find = find.merging(["projection": .document(projection)]) }
        if let filter { return try await reader.open(find.merging(["filter": filter])) }
        if let rowLimit { find = find.merging(["limit": .integer(rowLimit)]) }
        guard !needsOrder else { return try await reader.open(find) }
        do {
            return try await reader.open(find.merging(["tokenRange": [.int64(.min), .int64(.max)]]))
        } catch {
            // Nodes of earlier releases lack it.
            guard error.message.contains("tokenRange") else { throw error }
            return try await reader.open(find)
        }
    }

    private func append(_ documents: ArraySlice<Document>) throws {
        let (rows, root, cutoff) = (self.rows, self.root, self.cutoff)
        for document in documents where cutoff?.admits(document) != false {
            rows.beginRow()
            root.append(fieldsOf: document, to: &rows.out)
            for name in cqlColumns {
                rows.beginField(name)
                let text = name == "id" ? IDText.text(document["_id"] ?? .null) : ExtendedJSON.text(.document(document))
                JSONString.plain.append(text, to: &rows.out)
            }
            if rows.storesRows { rows.stored.append(document.bytes) }
            try rows.endRow()
        }
        guard root.fields.count <= FieldShape.fieldCountMax else {
            throw ShellError.usage(
                "\(source.name) has more than \(FieldShape.fieldCountMax) different fields; name those that you need instead of *"
            )
        }
        if needsPlainValues, !root.isPlain { throw OddValues() }
    }
}
