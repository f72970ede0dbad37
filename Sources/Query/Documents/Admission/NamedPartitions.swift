// SPDX-License-Identifier: Apache-2.0

internal import Admission
internal import BSON
internal import Bytes
internal import Model

/// The partitions that a command names by `_id` or by a table's key, for `per_partition_rate_limit`.
///
/// They are found before the command runs, so that a refused command has done nothing. What is malformed is skipped here.
struct NamedPartitions {
    private let invocation: Invocation
    private let schema: Schema
    private var tokens: [UUID: (table: TableSchema, tokens: Set<Token>)] = [:]

    init(_ invocation: Invocation, in schema: Schema) {
        self.invocation = invocation
        self.schema = schema
        if invocation.arguments.owner == "bulkWrite" {
            addBulkWrite()
        } else if let table = limitedTable(try? invocation.namespace()) {
            for filter in Self.filters(of: invocation) { add(filter, table) }
            for document in Self.documents("documents", invocation) { add(inserted: document, table) }
        }
    }

    /// Counts the command once for each partition.
    func admit(_ control: AdmissionControl) throws(Refusal) {
        for (table, tokens) in tokens.values {
            for token in tokens {
                try control.admit(token, of: table, isWrite: invocation.command.isWrite, from: invocation.connection.requester)
            }
        }
    }

    /// Whether the command only finds documents by one `_id` each, so that its shape cannot make it slow.
    static func isLookup(_ invocation: Invocation) -> Bool {
        let filters: [Document] = filters(of: invocation)
        return invocation.arguments.owner != "aggregate" && !filters.isEmpty
            && filters.allSatisfy { $0["_id"].map { $0.asDocument == nil && $0.type != .regex } ?? false }
    }

    private static func filters(of invocation: Invocation) -> [Document] {
        let arguments: Arguments = invocation.arguments
        let filters: [Value?] =
            switch arguments.owner {
            case "find": [arguments.value("filter")]
            case "count", "distinct", "findAndModify": [arguments.value("query")]
            case "aggregate": [arguments.value("pipeline")?.asArray?.first?.asDocument?["$match"]]
            case "update": documents("updates", invocation).map { $0["q"] }
            case "delete": documents("deletes", invocation).map { $0["q"] }
            default: []
            }
        return filters.compactMap { $0?.asDocument }
    }

    private static func documents(_ name: String, _ invocation: Invocation) -> [Document] {
        (try? invocation.documents(name)) ?? []
    }

    private func limitedTable(_ namespace: Namespace?) -> TableSchema? {
        guard let table = namespace.flatMap({ Catalog.table($0, in: schema) }) else { return nil }
        let limit: PartitionRateLimit = table.options.partitionRateLimit
        return (invocation.command.isWrite ? limit.writes : limit.reads) > 0 ? table : nil
    }

    private mutating func addBulkWrite() {
        let tables: [TableSchema?] = Self.documents("nsInfo", invocation).map {
            limitedTable(try? Namespace($0["ns"]?.asString ?? ""))
        }
        for entry in Self.documents("ops", invocation) {
            guard let index = entry.first?.value.asExactInt64, (0..<Int64(tables.count)).contains(index),
                let table = tables[Int(index)]
            else { continue }
            if let filter = entry["filter"]?.asDocument { add(filter, table) }
            if let document = entry["document"]?.asDocument { add(inserted: document, table) }
        }
    }

    private mutating func add(_ filter: Document, _ table: TableSchema) {
        guard table.collection == nil else { return add(ids: TableKeyRanges.ids(in: table, filter: filter), table) }
        for range in TableKeyRanges.of(table, filter: filter) ?? [] {
            tokens[table.id, default: (table, [])].tokens.insert(range.lower.withView { Key.token(of: $0) })
        }
    }

    private mutating func add(inserted document: Document, _ table: TableSchema) {
        add(ids: document["_id"].map { [$0] } ?? [], table)
    }

    private mutating func add(ids: [Value], _ table: TableSchema) {
        for id in ids {
            tokens[table.id, default: (table, [])].tokens.insert(OrderedKey.encode(id).withView { Token(partitionKey: $0) })
        }
    }
}

extension PartitionRateLimit {
    /// The option of `collMod`; nil if the command does not have it.
    init?(_ arguments: Arguments) throws(DocumentError) {
        guard let rates = try arguments.document(Self.optionName) else { return nil }
        var map: [String: String] = [:]
        for rate in rates { map[rate.name] = rate.value.asExactInt64.map { String($0) } ?? ExtendedJSON.excerpt(rate.value) }
        do throws(Invalid) { try self.init(map) } catch { throw DocumentError(.badValue, error.message) }
    }
}
