// SPDX-License-Identifier: Apache-2.0

internal import Model
internal import Parquet
import ShellLanguage

/// A column of one table or collection whose texts are all dates or all times.
struct TextTime: Hashable {
    let keyspace: String
    let table: String
    let name: String
    /// The type of DuckDB that reads them.
    let type: String
}

/// A table or collection that DuckDB reads, with all places where the query names it.
struct QueryInput {
    let feed: any RowFeed
    let uses: [QuerySyntax.TableUse]

    var source: SQLSource { feed.source }
    var table: TableFeed? { feed as? TableFeed }
    var collection: CollectionFeed? { feed as? CollectionFeed }
    /// The names in the query that may be its columns.
    var names: [String] { uses.flatMap(\.paths).map { $0[0] } }

    /// The fields that the query names, and that have dates or times as text.
    var textTimes: [TextTime] {
        feed.textTimes.filter { names.map(\.foldingCase).contains($0.name.foldingCase) }
            .map { TextTime(keyspace: source.keyspace, table: source.table, name: $0.name, type: $0.type) }
    }

    /// Finds the tables of a query, and reads no more than a sample.
    ///
    /// - Parameter refusal: CQL's error, which may be the better one for a table that does not exist.
    static func all(in syntax: QuerySyntax, spelled text: String, refusal: ShellError, _ shell: ShellSession) async throws -> [Self]
    {
        var groups: [(source: SQLSource, uses: [QuerySyntax.TableUse])] = []
        for use in syntax.tables {
            let source: SQLSource
            if let known = groups.first(where: { $0.uses.contains { $0.name == use.name } }) {
                source = known.source
            } else {
                source = try await findSource(use.name, spelled: text, refusal: refusal, shell)
            }
            if let index = groups.firstIndex(where: { $0.source.name == source.name }) {
                groups[index].uses.append(use)
            } else if let other = groups.first(where: { $0.uses.contains { $0.viewName == use.viewName } }) {
                throw ShellError.usage("DuckDB cannot tell \(other.source.name) from \(source.name); use only one of them")
            } else {
                groups.append((source, [use]))
            }
        }
        var inputs: [QueryInput] = []
        for (source, uses) in groups { inputs.append(QueryInput(feed: try await feed(from: source, for: uses, shell), uses: uses)) }
        // `doc` is the whole document, as in CQL, unless the name means something else. Only then is `id` no mistake.
        let taken = syntax.aliases.union(inputs.flatMap(\.source.columns).map { $0.path[0].foldingCase })
        for input in inputs {
            let named = SQLSource.collectionColumns.filter { !taken.contains($0) && input.names.map(\.foldingCase).contains($0) }
            if named.contains("doc") { input.collection?.cqlColumns = named }
        }
        return inputs
    }

    /// As in CQL, a name without quotes means its lower case. If there is no such table, any other case will do.
    private static func findSource(
        _ name: [String],
        spelled text: String,
        refusal: ShellError,
        _ shell: ShellSession
    ) async throws(ShellError) -> SQLSource {
        guard name.count <= 2 else { throw .usage("expected TABLE or KEYSPACE.TABLE, got \(name.joined(separator: "."))") }
        if name.count == 2, ["system", "temp", "memory"].contains(name[0].foldingCase) {
            throw .usage("DuckDB reserves the name \(name[0]); run USE \(name[0]), and name the table without its keyspace")
        }
        let stored = name.map { text.contains(CQLIdentifier.quoted($0)) ? $0 : $0.lowercased() }
        let path = name.count == 2 ? stored : [shell.settings.keyspace ?? shell.documents.database] + stored
        do {
            return try await SQLSource.find(path, shell)
        } catch {
            guard error.isRefusal else { throw error }
            if let source = await SQLSource.find(resembling: name.count == 2 ? name : [path[0]] + name, shell) { return source }
            if refusal.name == "InvalidRequest" { throw refusal }
            throw .usage("there is no table or collection \(path.joined(separator: "."))")
        }
    }

    private static func feed(
        from source: SQLSource,
        for uses: [QuerySyntax.TableUse],
        _ shell: ShellSession
    ) async throws -> any RowFeed {
        let reader = SQLReader(source, shell)
        if source.isCollection { try await reader.sample() }
        let known = reader.source.columns
        let named = uses.flatMap(\.paths)
        // The name of a table, if it is no column, stands for the whole row.
        let sendsAll = uses.contains { use in
            let alias = use.alias.foldingCase
            let namesRow = use.paths.contains { $0.map(\.foldingCase) == [alias] }
            return use.needsAllColumns || (namesRow && !known.contains { $0.path[0].foldingCase == alias })
        }
        guard source.isCollection else {
            let names = Set(named.map { $0[0].foldingCase })
            let feed = try TableFeed(source, sending: known.filter { sendsAll || names.contains($0.name.foldingCase) }, shell)
            await feed.narrow(to: uses)
            return feed
        }
        let paths = named + dottedFields(of: reader.source, among: named.map { $0[0] }).map(\.path)
        let feed = try CollectionFeed(reader, paths: paths, ignoresCase: true, sendsAll: sendsAll, shell)
        try await feed.narrow(to: uses)
        try await feed.findCollation()
        return feed
    }

    /// The nested fields that the query names as `*` shows them, such as `"address.city"`.
    private static func dottedFields(of source: SQLSource, among names: [String]) -> [SQLSource.Column] {
        Set(names).sorted().compactMap(source.column).filter { $0.path.count > 1 }
    }

    /// Lets it read only so many rows. A collection's columns come from its documents, so those must have all that are named.
    func limit(to count: Int) {
        guard let collection else { return feed.rowLimit = count }
        let known = source.columns.filter { $0.kind != nil }.map { $0.path.map(\.foldingCase) } + collection.cqlColumns.map { [$0] }
        let paths = uses.flatMap(\.paths).map { $0.map(\.foldingCase) }.filter { $0[0] != uses[0].alias.foldingCase }
        guard paths.allSatisfy(known.contains) else { return }
        feed.rowLimit = max(count, SQLSource.sampleSize)
    }

    /// What the person must know about the rows that DuckDB has got.
    func warnings(_ shell: ShellSession) async throws(ShellError) -> [String] {
        let omitted = try feed.columns(spelledAs: names).omitted
        let losses =
            feed.losses
            + (await maskedColumns(shell)).map {
                "\($0) is masked, so without UNMASK the statement filters, joins and computes with its masked values"
            }
        return losses.map { "in \(source.name), \($0)" }
            + omitted.map { "the statement passes over \($0) in \(source.name), since it spells that name otherwise" }
    }

    private func maskedColumns(_ shell: ShellSession) async -> [String] {
        guard let table else { return [] }
        let query =
            "SELECT column_name FROM system_schema.column_masks WHERE keyspace_name = "
            + "\(CQLIdentifier.stringLiteral(source.keyspace)) AND table_name = \(CQLIdentifier.stringLiteral(source.table))"
        let masked = await shell.schemaRows(query, 1).map { $0[0] }.filter(table.sent.map(\.name).contains)
        // The document port has no masks, so it admits only the roles that see the clear values.
        guard !masked.isEmpty, (try? await SQLReader(source, shell).sample()) == nil else { return [] }
        return masked
    }

    /// Creates or replaces its views.
    ///
    /// - Parameters:
    ///   - keyed: the types whose columns are the records of `OrderKey`.
    ///   - widened: the columns whose integers have 64 bits.
    ///   - times: the `textTimes` that are read as dates and timestamps.
    func define(in session: DuckDBSession, keyed: [CQLType], widened: Set<String>, times: Set<TextTime>) throws {
        let columns = try feed.columns(spelledAs: names).kept.map { column -> RowFile.Column in
            if let record = keyed.lazy.compactMap({ table?.keyed(column, of: $0) }).first { return record }
            guard widened.contains(column.field.name.foldingCase) else { return column }
            return (column.key, .init(column.field.name, column.field.type.widened))
        }
        let dotted = Self.dottedFields(of: source, among: names).map { ", \($0.quotedPath) AS \(CQLIdentifier.quoted($0.name))" }
        let casts: [String] = textTimes.filter(times.contains).filter { time in
            columns.contains { $0.field.name == time.name }
        }.map {
            "CAST(\(CQLIdentifier.quoted($0.name)) AS \($0.type)) AS \(CQLIdentifier.quoted($0.name))"
        }
        let replaced: String = casts.isEmpty ? "" : " REPLACE (\(casts.joined(separator: ", ")))"
        let query = "SELECT *\(replaced)\(dotted.joined()) FROM (\(feed.rows.query(for: columns))) AS t"
        for name in Set(uses.map(\.viewName)) { try session.define(name, as: query) }
    }
}

extension ParquetType {
    /// The type with 64 bits for each integer in it.
    var widened: ParquetType {
        switch self {
        case .scalar(let scalar): scalar.integerBits == nil ? self : .scalar(.int64)
        case .decimal: self
        case .list(let element): .list(element.widened)
        case .map(let key, let value): .map(key.widened, value.widened)
        case .record(let fields): .record(fields.map { .init($0.name, $0.type.widened) })
        }
    }
}
