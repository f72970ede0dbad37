// SPDX-License-Identifier: Apache-2.0

internal import Model

/// The fields of user-defined types that a keyspace's statements must add after its tables.
///
/// A type may gain a non-frozen collection, but no new column can then have that type without freezing it.
struct LateFields {
    /// The tables in an order in which they can be created.
    let tables: [TableSchema]
    /// By type name: the last table that has such a type as a non-frozen column.
    private var lastUsers: [String: String] = [:]

    init(_ all: [TableSchema]) {
        let types = all.flatMap(Self.grownTypes)
        // A type cannot be altered once it is in a partition key.
        func fixesType(_ table: TableSchema) -> Bool { table.partitionKey.contains { types.contains(where: $0.type.mentions) } }
        tables = all.filter { !fixesType($0) } + all.filter(fixesType)
        for table in tables {
            for type in Self.grownTypes(of: table) { lastUsers[type.name] = table.name }
        }
    }

    private static func grownTypes(of table: TableSchema) -> [UserType] {
        table.columns.compactMap { column in
            guard case .userDefined(let type, false) = column.type, type.fields.contains(where: \.type.isMultiCell) else {
                return nil
            }
            return type
        }
    }

    /// The type without its late fields.
    func initial(_ type: UserType) -> UserType {
        guard lastUsers[type.name] != nil else { return type }
        return UserType(keyspace: type.keyspace, name: type.name, fields: Array(type.fields.prefix { !$0.type.isMultiCell }))
    }

    /// The statements that complete a type, if they belong behind this table.
    func additions(to type: UserType, after table: TableSchema) -> String? {
        guard lastUsers[type.name] == table.name else { return nil }
        return type.fields.drop { !$0.type.isMultiCell }
            .map { "ALTER TYPE \(type.title) ADD \(CQLIdentifier.quotedIfNeeded($0.name)) \($0.type);" }.joined(separator: "\n")
    }
}
