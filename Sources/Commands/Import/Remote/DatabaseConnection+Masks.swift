// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Client
internal import Model
internal import ToolSupport

extension DatabaseConnection {
    /// Whether the login sees a table's values without their masks; nil if the cluster does not tell, as without an authorizer.
    func mayUnmask(_ table: TableName) async -> Bool? {
        guard case .cluster(let client) = self, let user = client.settings.credentials?.user,
            case let role = CQLIdentifier.quoted(user), let roles = try? await page("LIST ROLES OF \(role)", QueryParameters())
        else { return nil }
        if let place = roles.metadata.columns.columns.firstIndex(where: { $0.name == "super" }),
            roles.arrays.contains(where: { $0[place] == [1] })
        {
            return true
        }
        guard let grants = try? await query("LIST UNMASK PERMISSION ON TABLE \(table.cql) OF \(role)") else { return nil }
        if case .rows(let rows) = grants { return rows.rowCount > 0 }
        return false
    }
}
