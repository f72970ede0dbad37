// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node

/// The commands that list, create, change and drop databases and collections.
enum CatalogCommands {
    static let all: [Command] = [
        Command("listDatabases", fields: ["filter", "nameOnly", "authorizedDatabases"], isAdminOnly: true, run: listDatabases),
        Command("listCollections", fields: ["filter", "nameOnly", "authorizedCollections", "cursor"], run: listCollections),
        Command("create", fields: CollectionOptions.createFields, isWrite: true, run: create),
        Command("collMod", fields: CollectionOptions.changeFields, isWrite: true, run: collMod),
        Command("drop", fields: [], isWrite: true, run: drop),
        Command("dropDatabase", fields: [], isWrite: true, run: dropDatabase),
        Command("renameCollection", fields: ["to", "dropTarget", "stayTemp"], isAdminOnly: true, isWrite: true) {
            (invocation) throws(DocumentError) in try await Rename(invocation).run()
        },
    ]

    private static func filter(of invocation: Invocation) throws(DocumentError) -> Filter {
        try Filter(invocation.arguments.document("filter") ?? Document(), context: invocation.operation.context)
    }

    private static func listDatabases(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let catalog = invocation.service.catalog
        let filter = try filter(of: invocation)
        _ = try invocation.arguments.bool("authorizedDatabases")
        let isNameOnly = try invocation.arguments.flag("nameOnly") == true
        let sizes = isNameOnly ? nil : await DiskUsage(of: invocation.service.node)
        var listed: [Value] = []
        var total = 0
        // Clients expect `admin` on every server.
        for name in Set(catalog.databases + ["admin"]).sorted() {
            let tables = catalog.tables(of: name)
            let size = tables.reduce(0) { $0 + (sizes?.size(of: $1) ?? 0) }
            let fields: [(String, Value)] = [
                ("name", .string(name)), ("sizeOnDisk", .long(size)), ("empty", .bool(tables.isEmpty)),
            ]
            let entry = Document(isNameOnly ? fields.prefix(1) : fields[...])
            guard try filter.matches(entry) else { continue }
            listed.append(.document(entry))
            total += size
        }
        guard !isNameOnly else { return ["databases": .array(listed)] }
        return ["databases": .array(listed), "totalSize": .long(total), "totalSizeMb": .long(total >> 20)]
    }

    private static func listCollections(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let arguments = invocation.arguments
        let filter = try filter(of: invocation)
        _ = try arguments.bool("authorizedCollections")
        let isNameOnly = try arguments.bool("nameOnly") == true
        let cursor = Arguments(try arguments.document("cursor") ?? Document(), of: "listCollections.cursor")
        try cursor.allow(only: ["batchSize"])
        var listed: [Document] = []
        for table in invocation.service.catalog.tables(of: invocation.database) {
            var entry = DocumentBuilder()
            entry.append(contentsOf: ["name": .string(table.name), "type": "collection"])
            if !isNameOnly {
                entry.append("options", CollectionTables.definition(of: table)["options"] ?? [:])
                entry.append("info", ["readOnly": .bool(table.collection == nil), "uuid": .binary(subtype: 4, table.id.bytes)])
                entry.append("idIndex", .document(IndexDefinition.id.specification))
            }
            let finished = entry.finish()
            if try filter.matches(finished) { listed.append(finished) }
        }
        return try await invocation.service.cursors.open(
            Cursor(ArrayStream(listed), namespace: "\(invocation.database).$cmd.listCollections", invocation),
            batchSize: try cursor.count("batchSize") ?? .max
        )
    }

    private static func create(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let catalog = invocation.service.catalog
        let namespace = try invocation.namespace()
        let options = try CollectionOptions.parse(invocation.arguments)
        try await catalog.change { (schema) throws(DocumentError) in
            guard let table = Catalog.table(namespace, in: schema) else {
                return try catalog.creating(namespace, options: options, in: schema).edits
            }
            guard table.collection != nil else { throw DocumentError(.namespaceExists, "\(namespace) exists as a CQL table") }
            guard try Collection(table, in: schema).options == options else {
                throw DocumentError(.namespaceExists, "\(namespace) exists with other options")
            }
            return []
        }
        return Document()
    }

    private static func collMod(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let namespace = try invocation.namespace()
        let changes = try CollectionOptions.parse(invocation.arguments)
        let indexChange = try invocation.arguments.document("index").map(IndexChange.init)
        let reply = Collected(Document())
        try await invocation.service.catalog.change { (schema) throws(DocumentError) in
            let collection = try Catalog.existing(namespace, in: schema)
            let kept = collection.options.filter { changes.field($0.name) == nil }
            let options = Document((kept + changes).map { ($0.name, $0.value) })
            guard !changes.isEmpty || indexChange != nil else { return [] }
            let (table, fields) = try indexChange?.apply(to: collection) ?? (collection.table, Document())
            reply.change { $0 = fields }
            return [.putTable(table.changing(collection: CollectionTables.definition(options: options)))]
        }
        return reply.value
    }

    private static func drop(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let catalog = invocation.service.catalog
        let namespace = try invocation.namespace()
        let indexCount = Collected<Int?>(nil)
        // Also for a name that this node doesn't know: another node may have just created the collection.
        try await catalog.change { (schema) throws(DocumentError) in
            let table = Catalog.table(namespace, in: schema)
            indexCount.change { $0 = table?.indexes.count }
            guard let table else { return [] }
            guard table.collection != nil else { throw Catalog.readOnly(namespace) }
            return Catalog.dropping(table, in: schema)
        }
        return indexCount.value.map { ["nIndexesWas": .integer($0), "ns": .string(namespace.description)] } ?? Document()
    }

    private static func dropDatabase(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let (arguments, name) = (invocation.arguments, invocation.database)
        guard try arguments.require("dropDatabase", arguments.integer("dropDatabase")) == 1 else {
            throw DocumentError(5_255_100, "the value of dropDatabase must be 1")
        }
        guard name != "admin" else { throw DocumentError(.illegalOperation, "the database 'admin' cannot be dropped") }
        try await invocation.service.catalog.change { (schema) throws(DocumentError) in
            guard let keyspace = schema.keyspaces[name], keyspace.name.utf8.elementsEqual(name.utf8), !keyspace.tables.isEmpty
            else {
                return []
            }
            guard keyspace.types.isEmpty, keyspace.tables.values.allSatisfy({ $0.collection != nil }) else {
                let advice = "drop its collections one by one, or use DROP KEYSPACE"
                throw DocumentError(.commandNotSupportedOnView, "database '\(name)' has CQL tables or types; \(advice)")
            }
            return [.dropKeyspace(name: name)]
        }
        return Document()
    }
}

extension Catalog {
    /// The collection of a name in one state of the schema, for a command that changes it.
    static func existing(_ namespace: Namespace, in schema: Schema) throws(DocumentError) -> Collection {
        guard let table = table(namespace, in: schema) else {
            throw DocumentError(.namespaceNotFound, "\(namespace) does not exist")
        }
        guard table.collection != nil else { throw readOnly(namespace) }
        return try Collection(table, in: schema)
    }
}
