// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import CQLProtocol
internal import Model
import ShellLanguage

/// The table or collection that an SQL statement reads.
struct SQLSource {
    struct Column {
        /// The names that lead to it in a document.
        let path: [String]
        var type: CQLType
        /// In a collection, the `$type` of its first value that is not null.
        var kind: String?
        /// Whether any value seen so far is an array.
        var hasArray: Bool = false
        /// Whether any value seen so far is of another `kind`.
        var isMixed: Bool = false
        var firstText: String?

        var name: String { path.joined(separator: ".") }

        /// Its SQL, for a table that is called `t`.
        var quotedPath: String { "t." + path.map { CQLIdentifier.quoted($0) }.joined(separator: ".") }

        func value(in document: Document) -> Value? { path.reduce(Optional(Value.document(document))) { $0?.asDocument?[$1] } }
    }

    /// In CQL, a collection has these columns, which are not the fields of its documents.
    static let collectionColumns: [String] = ["id", "doc"]
    /// The columns of a collection are those of so many documents.
    static let sampleSize: Int = 200
    private static let columnCountMax: Int = 1000

    let keyspace: String
    let table: String
    let isCollection: Bool
    private(set) var columns: [Column] = []
    /// Whether the columns and their types hold for all rows.
    var isExact: Bool = true
    private var places: [[String]: Int] = [:]
    /// The indexes of `columns` in the order of `*`.
    private var order: [Int] = []

    /// Without `columns`, it is a collection.
    private init(keyspace: String, table: String, columns found: [ColumnSpecification]? = nil) {
        self.keyspace = keyspace
        self.table = table
        isCollection = found == nil
        columns = (found ?? []).map { Column(path: [$0.name], type: $0.type) }
        order = Array(columns.indices)
    }

    /// Asks CQL for a table or collection, whose name may follow that of its keyspace. Throws unless the role may read it.
    static func find(_ name: [String], _ shell: ShellSession) async throws(ShellError) -> SQLSource {
        var options = StatementOptions()
        options.keyspace = shell.settings.keyspace
        let table = name.map { CQLIdentifier.quoted($0) }.joined(separator: ".")
        guard case .rows(let rows) = try await shell.backend.execute("SELECT * FROM \(table) LIMIT 1", options: options).body,
            let first = rows.columns.first
        else { throw .usage("\(table) has no columns") }
        var isCollection = rows.columns.map(\.name) == collectionColumns
        // A table may have the same two columns.
        if isCollection, case .rows(let found)? = try? await shell.backend.execute("DESCRIBE TABLE \(table)", options: options).body
        {
            isCollection = !found.rows.contains { found.text($0, "create_statement")?.hasPrefix("CREATE") == true }
        }
        return SQLSource(keyspace: first.keyspace, table: first.table, columns: isCollection ? nil : rows.columns)
    }

    /// The only table whose keyspace and name differ from these in case, or else a collection that CQL lacks, such as a view.
    static func find(resembling name: [String], _ shell: ShellSession) async -> SQLSource? {
        shell.catalog.isStale = true
        await shell.refreshCatalog()
        let all = shell.catalog.names.tables.flatMap { keyspace, tables in tables.map { [keyspace, $0] } }
        let similar = all.contains(name) ? [name] : all.filter { $0.map(\.foldingCase) == name.map(\.foldingCase) }
        if similar.count == 1, let source = try? await find(similar[0], shell) { return source }
        guard (try? await shell.documents.isListed(name[1], in: name[0])) == true else { return nil }
        return SQLSource(keyspace: name[0], table: name[1])
    }

    var name: String { "\(keyspace).\(table)" }
    var quotedName: String { CQLIdentifier.quoted(keyspace) + "." + CQLIdentifier.quoted(table) }

    /// Continues its name in an error.
    var columnList: String {
        guard !columns.isEmpty else { return "is empty" }
        return "has " + columns.prefix(30).map(\.name).joined(separator: ", ") + (columns.count > 30 ? ", …" : "")
    }

    /// The columns of `*`. A generated `_id` is not part of the user's data.
    var starColumns: [Column] {
        order.map { columns[$0] }.filter { $0.path != ["_id"] || $0.kind != BSONType.objectID.name || columns.count == 1 }
    }

    /// The column with this name, or else the only one that differs from it in case.
    func column(_ name: String) -> Column? {
        if let exact = columns.first(where: { $0.name.utf8.elementsEqual(name.utf8) }) { return exact }
        let similar = columns.filter { $0.name.lowercased() == name.lowercased() }
        return similar.count == 1 ? similar[0] : nil
    }

    /// Nil unless a document seen so far has an array at this field or at one of its parents.
    func arrayField(_ name: String) -> SQLArrayField? {
        let array = SQLArrayField.candidates(for: name).compactMap { column($0.array) }.first(where: \.hasArray)
        return array.map { SQLArrayField(name: name, array: $0.name) }
    }

    /// Whether no row can have a value of another type in this column, or an array around it.
    func isUniform(_ column: Column) -> Bool { isExact && (arrayField(column.name)?.array ?? column.name) == column.name }

    /// Adds the fields of a collection's document. Those of embedded documents are columns too.
    mutating func addColumns(of document: Document) {
        // A field that earlier documents lack goes before the known field that follows it here.
        var added: [Int] = []
        defer { order += added }
        for (path, value) in Self.leaves(of: document) {
            if !added.isEmpty, let known = places[path], let position = order.firstIndex(of: known) {
                order.insert(contentsOf: added, at: position)
                added = []
            }
            if places[path] == nil, columns.count < Self.columnCountMax {
                added.append(columns.count)
                places[path] = columns.count
                columns.append(Column(path: path, type: .double))
            }
            guard let place = places[path], value.type != .null else { continue }
            let kind = value.isNumber ? "number" : value.type.name
            if columns[place].kind == nil || (columns[place].kind == kind && value.type == .decimal) {
                columns[place].kind = kind
                columns[place].type = Self.type(of: value)
            }
            if columns[place].firstText?.isEmpty != false { columns[place].firstText = value.asString }
            if value.type == .array { columns[place].hasArray = true }
            if columns[place].kind != kind { (isExact, columns[place].isMixed) = (false, true) }
        }
    }

    mutating func noteAllNull(_ name: String) {
        for place in columns.indices where columns[place].name == name { columns[place].kind = BSONType.null.name }
    }

    /// The name of a field that `*` does not show.
    func unknownField(in document: Document) -> String? {
        Self.leaves(of: document).first { places[$0.path] == nil }?.path.joined(separator: ".")
    }

    private static func leaves(of document: Document, under parent: [String] = []) -> [(path: [String], value: Value)] {
        document.flatMap { field -> [(path: [String], value: Value)] in
            guard let inner = field.value.asDocument, !inner.isEmpty else { return [(parent + [field.name], field.value)] }
            return leaves(of: inner, under: parent + [field.name])
        }
    }

    private static func type(of value: Value) -> CQLType {
        switch value {
        // A field that begins with whole numbers may go on with fractions.
        case .int32, .int64, .double: .double
        case .decimal: .decimal
        case .string, .illFormedString: .text
        case .bool: .boolean
        case .date: .timestamp
        case .binary(4, _): .uuid
        case .array, .document: .tuple([])
        default: .blob
        }
    }
}
