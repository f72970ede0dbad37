// SPDX-License-Identifier: Apache-2.0

internal import Model

/// Which field of a file goes into which column of a table.
struct FieldMapping {
    /// Where a field goes. The numbers are indices of the table's columns.
    enum Target: Hashable {
        case column(Int)
        case writeTime(Int)
        case timeToLive(Int)
        /// The times of the row's liveness.
        case livenessWriteTime, livenessTimeToLive
        case ignored
    }

    private let table: ImportTable
    private var exact: [String: Int] = [:]
    private var lowered: [String: [Int]] = [:]
    private var folded: [String: [Int]] = [:]
    private var renamed: [String: Target] = [:]

    /// - Parameter renames: the arguments of `--map`.
    /// - Throws: `ImportError.usage` if one of them names no column.
    init(_ table: ImportTable, renames: [String: String] = [:]) throws(ImportError) {
        self.table = table
        for (index, column) in table.columns.enumerated() {
            exact[column.name] = index
            lowered[column.name.lowercased(), default: []].append(index)
            folded[FieldName.folded(column.name), default: []].append(index)
        }
        var targets: [String: Target] = [:]
        for (field, name) in renames.sorted(by: <) {
            guard let target = name == "-" ? .ignored : target(name) else {
                throw .usage("--map \(field)=\(name): the table \(table.name) has no column \(name); \(columnList)")
            }
            targets[field] = target
        }
        renamed = targets
    }

    private var columnList: String { "its columns are " + FieldName.list(table.columns.map(\.name)) }

    /// The column of that name, or of the same but for case or word separators, or the one that `--create` makes for it.
    ///
    /// Nil also when several columns are as near.
    func column(_ field: String) -> Int? {
        if case .column(let index)? = renamed[field] { return index }
        let name = FieldName.unquoted(field)
        if let index = exact[field] ?? exact[name] { return index }
        let key = FieldName.folded(name)
        if let near = lowered[name.lowercased()] ?? (key.isEmpty ? nil : folded[key]) { return near.count == 1 ? near[0] : nil }
        return FieldName.plain(name).flatMap { exact[$0] }
    }

    /// Nil for a field that the table has no place for.
    func target(_ field: String) -> Target? {
        if let target = renamed[field] { return target }
        if exact[field] == nil, let (name, isWriteTime) = Self.cellTime(field) {
            if name.isEmpty { return table.hasCounters ? nil : isWriteTime ? .livenessWriteTime : .livenessTimeToLive }
            if renamed[name] == .ignored { return .ignored }
            if let index = column(name), !table.columns[index].role.isKey, table.columns[index].type != .counter {
                return isWriteTime ? .writeTime(index) : .timeToLive(index)
            }
        }
        return column(field).map(Target.column)
    }

    /// Takes `writetime(NAME)` or `ttl(NAME)` apart; nil for any other field.
    static func cellTime(_ field: String) -> (name: String, isWriteTime: Bool)? {
        guard field.hasSuffix(")"), let open = field.firstIndex(of: "(") else { return nil }
        let function = field[..<open].lowercased()
        guard function == "writetime" || function == "ttl" else { return nil }
        return (String(field[open...].dropFirst().dropLast()), function == "writetime")
    }

    /// The target of each field of a CSV file.
    ///
    /// - Throws: `ImportError.usage` for a field that the table lacks (unless told to leave such out),
    ///   for two fields of one column, and when a key column has no field.
    func targets(of input: InputFile, ignoreUnknown: Bool) throws(ImportError) -> [Target] {
        let (header, file) = (input.header ?? [], input.path)
        var fieldOf: [Target: String] = [:]
        var targets: [Target] = []
        for field in header {
            guard let target = field == "-" && exact[field] == nil ? .ignored : target(field) ?? (ignoreUnknown ? .ignored : nil) else {
                throw .usage(
                    "\(file): the table \(table.name) has no column for the field \"\(field)\"; \(columnList). Name its column with "
                        + "--map FIELD=COLUMN, or leave such fields out with --ignore-unknown"
                )
            }
            switch target {
            case .ignored: break
            case .livenessWriteTime, .livenessTimeToLive:
                guard fieldOf.updateValue(field, forKey: target) != nil else { break }
                throw .usage("\(file): the field \"\(field)\" stands twice; \(input.renamingAdvice)")
            case .column(let index), .writeTime(let index), .timeToLive(let index):
                guard let other = fieldOf.updateValue(field, forKey: target) else { break }
                throw .usage(
                    "\(file): the fields \"\(other)\" and \"\(field)\" both name the column \(table.columns[index].name); "
                        + (other == field ? input.renamingAdvice : "--map FIELD=COLUMN moves one, --map FIELD=- drops it")
                )
            }
            targets.append(target)
        }
        for (index, column) in table.columns.enumerated() where column.role.isKey && fieldOf[.column(index)] == nil {
            throw .usage("\(file): there is no field for the key column \(column.name); the fields are " + FieldName.list(header))
        }
        return targets
    }
}
