// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Synchronization

/// Confirms or undoes the options and indexes that transactions have defined (docs/internals/documents.md).
///
/// Any node may do so. Each step is a schema change on the condition that the `DefinitionMark` is still the same.
final class ProvisionalDefinitions: Sendable {
    /// A node that does not answer for so many nanoseconds loses the definitions of its transactions.
    private static let silenceMax: UInt64 = 5_000_000_000

    /// An epoch of the schema without marks, which lets commands pass without a lock.
    private let unmarkedEpoch: Atomic<UInt64> = Atomic(.max)
    private let marked: TableSelection = TableSelection { $0.definitionMark != nil }

    /// The collections that have a mark.
    func tables(on node: Node) -> [TableSchema] {
        guard unmarkedEpoch.load(ordering: .relaxed) != node.schemaEpoch else { return [] }
        let schema = node.schema
        let tables = marked.tables(in: schema)
        if tables.isEmpty { unmarkedEpoch.store(schema.epoch, ordering: .relaxed) }
        return tables
    }

    /// Records where a transaction's commit will be decided. Throws if some of its definitions were undone or dropped.
    static func prepare(_ transaction: Transaction, homeDatabase: String, _ operation: Operation) async throws(DocumentError) {
        let now = operation.now
        try await operation.catalog.change { [defined = transaction.defined] (schema) throws(DocumentError) in
            try defined.map { (earlier) throws(DocumentError) in
                guard let table = schema.liveTable(id: earlier.id), var mark = table.definitionMark, mark == earlier.definitionMark
                else { throw .writeConflict("another client has dropped or redefined \(earlier.keyspace).\(earlier.name)") }
                mark.commitTime = now
                mark.homeDatabase = homeDatabase
                return .putTable(table.marking(definitions: mark))
            }
        }
    }

    /// Removes the marks of a transaction that has committed.
    static func confirm(_ id: RetryID, in tables: [TableSchema], _ operation: Operation) async throws(DocumentError) {
        try await operation.catalog.change { schema in
            tables.compactMap { schema.liveTable(id: $0.id) }.filter { $0.definitionMark?.transaction == id }
                .map { .putTable($0.marking(definitions: nil)) }
        }
    }

    /// Settles a mark unless some node still has its transaction.
    static func settleIfEnded(_ table: TableSchema, _ operation: Operation) async throws(DocumentError) {
        guard let id = table.definitionMark?.transaction else { return }
        let scope = DefinitionMark.scope(of: "\(table.keyspace).\(table.name)")
        let open = await operation.proxy.openTransactions(writing: scope, timeout: silenceMax)
        if !open.contains(WriteIntents.hash(of: id.session, number: id.number)) { try await settle(table, operation) }
    }

    /// Confirms the definitions of a transaction that has committed. Otherwise it undoes them, and the transaction cannot commit.
    static func settle(_ table: TableSchema, _ operation: Operation) async throws(DocumentError) {
        guard let mark = table.definitionMark else { return }
        guard let homeDatabase = mark.homeDatabase else { return try await undo(mark, of: table, operation) }
        do throws(DocumentError) {
            let ending = try await TransactionCommands.outcome(
                of: mark.transaction,
                in: homeDatabase,
                started: mark.commitTime,
                operation
            )
            guard case .committed = ending else { return try await undo(mark, of: table, operation) }
        } catch {
            guard error.code == .noSuchTransaction else { throw error }
            let name = ExtendedJSON.quoted(table.qualifiedName)
            operation.runtime.settings.notice("Check the options and indexes of \(name), which are kept: \(error.shortMessage)")
        }
        try await confirm(mark.transaction, in: [table], operation)
    }

    /// A collection that the transaction has made becomes a leftover (`Catalog.countsAsMissing`).
    private static func undo(_ mark: DefinitionMark, of table: TableSchema, _ operation: Operation) async throws(DocumentError) {
        let catalog = operation.catalog
        // A capped collection cannot become an ordinary one. With others' documents, it only loses its limits.
        if table.isCapped, mark.ownsOptions, table.keptIndexes.isEmpty { try await catalog.dropIfEmpty(table, operation) }
        let options: Document = table.isCapped ? ["capped": true, "size": .integer(CappedCollection.sizeLimit)] : [:]
        try await catalog.change { schema in
            guard let current = schema.liveTable(id: table.id), current.definitionMark == mark else { return [] }
            let bare = current.marking(definitions: nil, isLeftover: mark.ownsOptions && current.keptIndexes.isEmpty)
                .changing(collection: mark.ownsOptions ? CollectionTables.definition(options: options) : nil)
            let own = current.listedIndexes.filter {
                $0.isCollatedID ? mark.ownsOptions : $0.id >= mark.firstIndex && !current.keptIndexes.contains($0.id)
            }
            return Catalog.removing(own, from: bare, in: schema)
        }
    }
}

extension Invocation {
    /// Settles the marks that the command could notice, so that it meets no definition of a transaction that has ended.
    func settleDefinitions(of tables: [TableSchema]) async {
        // A read of one replica must work without a majority.
        guard command.needs.needsLogin, operation.readLevel != .one else { return }
        let namesAny = step?.isStart == true || ["bulkWrite", "renameCollection", "listDatabases"].contains(arguments.owner)
        for table in tables {
            guard let owner = table.definitionMark?.transaction else { continue }
            // After a failure, `CatalogMaintenance` tries again.
            if let own = step?.id ?? operation.retry, own.session == owner.session {
                let isGivenUp = own.number > owner.number || own == owner && arguments.owner == "abortTransaction"
                if isGivenUp { try? await ProvisionalDefinitions.settle(table, operation) }
            } else if namesAny
                || table.keyspace == database && (subject.asString == table.name || arguments.owner == "listCollections")
            {
                try? await ProvisionalDefinitions.settleIfEnded(table, operation)
            }
        }
    }

    /// `changeSchema` for a command that defines its collection. In a transaction, it marks what it adds.
    ///
    /// It first waits for another transaction that has defined the collection, whose abort would undo this command too.
    @discardableResult
    func changeDefinition(
        _ plan: @escaping @Sendable (Schema) throws(DocumentError) -> [SchemaEdit]
    ) async throws(DocumentError) -> Schema {
        let namespace = try namespace()
        let own = step?.id
        defer { if own != nil { service.indexMaintenance.wakeCatalog() } }
        while true {
            let isTaken = Collected(false)
            let marked = Collected<TableSchema?>(nil)
            let schema = try await changeSchema { (schema) throws(DocumentError) in
                let old = Catalog.table(namespace, in: schema)
                let owner = old?.definitionMark?.transaction
                isTaken.change { $0 = owner != nil && owner != own }
                marked.change { $0 = nil }
                guard !isTaken.value else { return [] }
                guard let own, owner == nil else { return try plan(schema) }
                let mark = DefinitionMark(transaction: own, firstIndex: old?.nextIndexID ?? 2, ownsOptions: old?.isLeftover ?? true)
                return try plan(schema).map { edit in
                    guard case .putTable(let table) = edit, table.name == namespace.collection else { return edit }
                    let new = table.marking(definitions: mark)
                    marked.change { $0 = new }
                    return .putTable(new)
                }
            }
            if let own, let table = marked.value { service.transactions.transaction(of: own.session)?.noteDefinition(table) }
            guard isTaken.value else { return schema }
            try await operation.backOff(attempt: 3)
            try await awaitDefinitions(of: namespace)
        }
    }

    /// Waits for another transaction that has defined a collection, and settles its mark. A transaction fails instead.
    func awaitDefinitions(of namespace: Namespace) async throws(DocumentError) {
        guard let table = Catalog.table(namespace, in: service.node.schema), let owner = table.definitionMark?.transaction,
            owner != step?.id
        else { return }
        guard step == nil else { throw .writeConflict("another open transaction has defined \(namespace)") }
        try await operation.awaitTransactions(writing: DefinitionMark.scope(of: namespace.description), of: namespace)
        try await ProvisionalDefinitions.settle(table, operation)
    }
}
