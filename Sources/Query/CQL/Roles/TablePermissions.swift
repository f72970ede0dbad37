// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import Model
internal import Node

/// One shard's cache of what each role may do with each table, for the short path of prepared statements.
///
/// A hit hashes nothing and allocates nothing. Any schema change empties it.
struct TablePermissions {
    private struct Key: Hashable {
        let role: UUID
        let table: UUID

        /// Its place in `recent`; ids are random enough.
        var slot: Int { Int(truncatingIfNeeded: ((role.low ^ table.low ^ table.high) &* 0x9E37_79B9_7F4A_7C15) >> 56) }
    }

    private struct Entry {
        let key: Key
        let epoch: UInt64
        let permissions: Permissions
    }

    private static let countMax: Int = 65_536

    private var epoch: UInt64 = 0
    private var known: [Key: Permissions] = [:]
    /// In front of `known`, whose hashing would be 7 % of a read's instructions.
    private var recent: [Entry?] = [Entry?](repeating: nil, count: 256)

    /// Whether the plan may take the short path.
    ///
    /// Otherwise `QueryProcessor` decides, and reports the refusal.
    mutating func allows(_ caller: Caller, _ needed: Permissions, on table: TableSchema, _ shard: Shard) -> Bool {
        switch caller.principal {
        case .unrestricted: return true
        case .anonymous: return false
        case .role(let login):
            let key = Key(role: login.id, table: table.id)
            if let entry = recent[key.slot], entry.key == key, entry.epoch == shard.schema.epoch {
                return entry.permissions.rawValue & needed.rawValue == needed.rawValue
            }
            let permissions = load(key, caller.principal, table, shard.schema)
            recent[key.slot] = Entry(key: key, epoch: epoch, permissions: permissions)
            return permissions.isSuperset(of: needed)
        }
    }

    @inline(never)
    private mutating func load(_ key: Key, _ principal: Principal, _ table: TableSchema, _ schema: Schema) -> Permissions {
        if epoch == schema.epoch, let permissions = known[key] { return permissions }
        if epoch != schema.epoch || known.count >= Self.countMax { known.removeAll(keepingCapacity: true) }
        epoch = schema.epoch
        // Only reads reach a view or a system table, since the planner refuses writes to them.
        let resource = StatementAuthorizer.resource(reading: table, in: schema) ?? table.resource
        var permissions = Privileges(principal, in: schema).permissions(on: resource)
        // The short paths apply no masks.
        if !table.masks.isEmpty && !permissions.contains(.unmask) || MaskPermissions.holdsRawRows(table) {
            permissions.remove(.select)
        }
        known[key] = permissions
        return permissions
    }
}
