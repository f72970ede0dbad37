// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Documents
import Model

/// A view that may show more after a restore keeps only the grants that are known to have existed at the saved time.
///
/// That is one that may return to a wider definition than its last one, and each view that reads it.
struct ViewGrants {
    /// Has no roles if the source does not know them.
    let saved: Schema
    let present: Schema
    let replaces: Bool
    /// The last definitions of the dropped views that this node remembers, by qualified name.
    let dropped: [String: TableSchema]

    /// The present roles without the grants that end.
    var remainingRoles: [RoleSchema] { saved.tables.reduce(into: present.roles.all) { endLater(on: $1, of: &$0) } }

    /// Takes the later grants on a saved view and on its readers from `roles`, and returns a detail of the plan for each.
    @discardableResult
    func endLater(on view: TableSchema, of roles: inout [RoleSchema]) -> [String] {
        guard mayShowMore(view) else { return [] }
        return ([view] + readers(of: view).filter { !mayShowMore($0) }).flatMap { each in
            takeLater(on: each, from: &roles)
                .map { "\(PlannedRestore.losesGrant) \($0.role) on \(each.qualifiedName) (to give it again: \($0.statement))" }
        }
    }

    /// The views of documents that will read one at any depth, whether they are restored or not.
    private func readers(of view: TableSchema) -> [TableSchema] {
        let all = Array(dropped.values) + (replaces ? present.tables + saved.tables : saved.tables + present.tables)
        var others = Dictionary(all.map { ($0.qualifiedName, $0) }) { $1 }.values
            .filter { $0.isDocumentView && $0 !== view }
            .map { (view: $0, inputs: $0.viewInputs) }
        var found: [TableSchema] = []
        var pending = [view]
        while let input = pending.popLast() {
            let start = others.partition { $0.view.keyspace == input.keyspace && $0.inputs.contains(input.name) }
            pending += others[start...].map(\.view)
            found += others[start...].map(\.view)
            others.removeSubrange(start...)
        }
        return found.sorted { $0.qualifiedName < $1.qualifiedName }
    }

    /// Returns the statements that give the grants again.
    private func takeLater(on view: TableSchema, from roles: inout [RoleSchema]) -> [(role: String, statement: String)] {
        let resource = Resource.table(keyspace: view.keyspace, name: view.name)
        let scope = ActionGrant.Scope.collections(database: view.keyspace, name: view.name)
        let name = [view.keyspace, view.name].map(CQLIdentifier.quotedIfNeeded).joined(separator: ".")
        var taken: [(role: String, statement: String)] = []
        for (index, role) in roles.enumerated()
        where role.grants[resource] != nil || role.actionGrants.contains(where: { $0.scope == scope }) {
            let granted = role.grants[resource] ?? []
            let holders = savedRights(ofHoldersOf: role)
            let kept = holders.reduce(granted) { kept, rights in
                kept.intersection(rights.reduce(into: Permissions()) { $0.formUnion($1.grants[resource] ?? []) })
            }
            roles[index].grants[resource] = kept.isEmpty ? nil : kept
            roles[index].actionGrants = role.actionGrants.compactMap { grant in
                guard grant.scope == scope else { return grant }
                let actions = holders.reduce(grant.actions) { actions, rights in
                    actions.intersection(rights.flatMap(\.actionGrants).filter { $0.scope == scope }.flatMap(\.actions))
                }
                return actions.isEmpty ? nil : ActionGrant(actions, on: scope)
            }
            var statements = granted.subtracting(kept).names.map { "GRANT \($0) ON \(name) TO \(CQLIdentifier.quoted(role.name))" }
            // The command sets all privileges, so it must have those that were taken on other views too.
            let whole = present.roles[role.name] ?? role
            if roles[index].actionGrants != role.actionGrants { statements.append(whole.privilegesCommand) }
            taken += statements.map { (role.name, $0) }
        }
        return taken
    }

    /// For a role and each of its members, the roles that it had at the saved time. Superusers need no grant, and are left out.
    private func savedRights(ofHoldersOf role: RoleSchema) -> [[RoleSchema]] {
        present.roles.all.compactMap { holder in
            let inherited = present.roles.inherited(by: holder)
            guard inherited.contains(where: { $0.name == role.name }), !inherited.contains(where: \.isSuperuser) else { return nil }
            guard let old = saved.roles[holder.name], RoleRestore.isSame(holder, as: old), old.canLogin || !holder.canLogin else {
                return []
            }
            return saved.roles.inherited(by: old)
        }
    }

    private func mayShowMore(_ view: TableSchema) -> Bool {
        // Privileges on a view of documents outlast its drop.
        guard let current = present.table(view.keyspace, view.name) else {
            return view.isDocumentView && view.collection != dropped[view.qualifiedName]?.collection
        }
        guard replaces else { return false }
        if view.isDocumentView || current.isDocumentView { return view.collection != current.collection }
        // A materialized view gets another query only by being created again.
        guard let then = view.view, let now = current.view, view.id != current.id else { return false }
        return (then.hasAllColumns && !now.hasAllColumns) || view.columns.contains { current.column($0.name) == nil }
            || saved.table(id: then.base)?.name != present.table(id: now.base)?.name
            || !now.namedConditions(in: present).isSubset(of: then.namedConditions(in: saved))
    }
}

extension ViewDefinition {
    /// The conditions with the names of their columns, whose ids may differ between schemas.
    func namedConditions(in schema: Schema) -> Set<[AnyHashable]> {
        Set(conditions.map { [schema.table(id: base)?.column(id: $0.column)?.name, $0.test, $0.values] as [AnyHashable] })
    }
}
