// SPDX-License-Identifier: Apache-2.0

import Access
import Bytes
import Model
import Testing

@Suite struct RoleTests {
    private static let version: UUID = UUID(high: 0, low: 0)
    private static let orders: Resource = .table(keyspace: "shop", name: "orders")

    private func role(_ name: String, id: UInt64 = 1, _ change: (inout RoleSchema) -> Void = { _ in }) -> RoleSchema {
        var role = RoleSchema(id: UUID(high: 0, low: id), name: name)
        role.canLogin = true
        change(&role)
        return role
    }

    private func schema(_ roles: RoleSchema...) -> Schema {
        Schema(edits: roles.map { .putRole($0) }, epoch: 1, version: Self.version)
    }

    private func privileges(_ role: RoleSchema, in schema: Schema) -> Privileges {
        Privileges(Principal(role, checksPermissions: true), in: schema)
    }

    @Test func permissionsComeFromParentResourcesAndGrantedRoles() {
        let user = role("user") { $0.memberOf = ["team"] }
        let team = role("team") { ($0.memberOf, $0.grants) = (["staff"], [Self.orders: .modify]) }
        let staff = role("staff") { $0.grants = [.keyspace("shop"): .select] }
        let found = privileges(user, in: schema(user, team, staff))
        #expect(found.permissions(on: Self.orders) == [.select, .modify])
        #expect(found.permissions(on: .table(keyspace: "shop", name: "other")) == .select)
        #expect(found.permissions(on: .keyspace("bank")).isEmpty && !found.isSuperuser)
    }

    @Test(arguments: [true, false]) func aLoginEndsWithItsRole(checksPermissions: Bool) {
        let old = role("user") { $0.isSuperuser = true }
        let principal = Principal(old, checksPermissions: checksPermissions)
        #expect(Privileges(principal, in: schema(old)).allows(.all, on: Self.orders))
        let recreated = role("user", id: 2) { $0.isSuperuser = true }
        let locked = role("user") { ($0.isSuperuser, $0.canLogin) = (true, false) }
        for later in [schema(), schema(recreated), schema(locked)] {
            let found = Privileges(principal, in: later)
            #expect(!found.isLoggedIn && !found.isSuperuser && found.permissions(on: Self.orders).isEmpty)
        }
    }

    @Test func builtInRolesStopAtTheirDatabaseAndAtSystemKeyspaces() {
        let user = role("shop.app") {
            $0.builtInRoles = [BuiltInRole(.readWrite, database: "shop"), BuiltInRole(.read, database: nil)]
        }
        let found = privileges(user, in: schema(user))
        #expect(found.allows([.modify, .drop], on: Self.orders) && !found.allows(.drop, on: .keyspace("shop")))
        #expect(found.permissions(on: .table(keyspace: "bank", name: "t")) == .select)
        #expect(found.permissions(on: .table(keyspace: "system_auth", name: "roles")).isEmpty)
        #expect(found.permissions(on: .adminPort).isEmpty && !found.administersUsers(of: "shop"))
    }

    @Test func namesMapBetweenTheProtocols() {
        let roles = schema(role("plain"), role("admin.ops"), role("shop.a.b")).roles
        #expect(roles.account("plain", database: "admin")?.name == "plain" && roles.account("plain", database: "shop") == nil)
        #expect(roles.account("ops")?.name == "admin.ops" && roles.account("a.b", database: "shop") != nil)
        #expect(roles.account("b", database: "shop.a") == nil)
        #expect(roles.conflict(withNew: "admin.plain") != nil && roles.conflict(withNew: "ops") != nil)
    }

    @Test func dropsRemoveGrantsAndMemberships() {
        let user = role("user") {
            $0.memberOf = ["team"]
            $0.grants = [Self.orders: .select, .role("team"): .alter, .functions(keyspace: "bank"): .execute, .adminPort: .select]
        }
        let before = schema(user, role("team"))
        var after = before
        for edit in [SchemaEdit.dropTable(keyspace: "shop", name: "orders"), .dropKeyspace(name: "bank"), .dropRole(name: "team")] {
            after.apply(edit, version: Self.version)
        }
        #expect(after.roles.all == [role("user") { $0.grants = [.adminPort: .select] }])
        for (from, to) in [(before, after), (after, before)] {
            var follower = from
            for edit in from.edits(toBecome: to, keeping: []) { follower.apply(edit, version: Self.version) }
            #expect(follower.roles.all == to.roles.all)
        }
    }

    /// The bytes were written by hand from docs/internals/formats/node.md, and must stay readable.
    @Test func formatOneReadsAndIsWrittenAsItWas() throws {
        let head: [UInt8] = [7, 1] + [UInt8](repeating: 0, count: 15) + [9, 1, 0x72, 0x3F]
        let optional: [UInt8] = [0x80, 0x20, 1, 0xA, 1, 0xB, 1, 0xC, 1, 0x68, 100, 2, 0xD, 0xE]
        let grants: [UInt8] = [9, 1, 1, 2, 1, 0x6B, 2, 3, 1, 0x6B, 4, 4, 1, 0x6B, 1, 0x74, 0x18, 5, 0x40, 6, 1, 0x67, 0x20]
        let moreGrants: [UInt8] = [7, 0x80, 1, 8, 1, 0x6B, 1, 9, 8]
        let builtIn: [UInt8] = [2, 4] + Array("read".utf8) + [0, 7] + Array("dbOwner".utf8) + [1, 1, 0x6B]
        let fixture: [UInt8] = [head, optional, [1, 1, 0x67], grants, moreGrants, builtIn].flatMap { $0 }
        let expected = role("r", id: 9) {
            ($0.isSuperuser, $0.requestsPerSecondMax, $0.customData, $0.memberOf) = (true, 100, [0xD, 0xE], ["g"])
            $0.verifier = PasswordVerifier(iterations: 4096, salt: [0xA], storedKey: [0xB], serverKey: [0xC])
            $0.verifier?.bcrypt = "h"
            $0.grants = [
                .allKeyspaces: .create, .keyspace("k"): .alter, .allTables(keyspace: "k"): .drop,
                .table(keyspace: "k", name: "t"): [.select, .modify], .allRoles: .describe, .role("g"): .authorize,
                .allFunctions: .execute, .functions(keyspace: "k"): .create, .adminPort: .select,
            ]
            $0.builtInRoles = [BuiltInRole(.read, database: nil), BuiltInRole(.dbOwner, database: "k")]
        }
        var writer = ByteWriter()
        SchemaEdit.putRole(expected).encode(to: &writer)
        #expect(writer.array == fixture)
        #expect(try decoded([fixture]) == [expected])
        #expect(try decoded([fixture, [8, 1, 0x72]]).isEmpty)
        for count in fixture.indices { #expect(throws: MalformedBytes.self) { try decoded([Array(fixture.prefix(count))]) } }
    }

    @Test func formatTwoReadsAndIsWrittenAsItWas() throws {
        let head: [UInt8] = [7, 2] + [UInt8](repeating: 0, count: 15) + [9, 1, 0x72, 0x46]
        let keys: [UInt8] = [0x80, 0x20, 1, 0xA, 1, 0xB, 1, 0xC, 0x81, 0x20, 1, 0xD, 1, 0xE, 1, 0xF]
        let builtIn: [UInt8] = [1, 6] + Array("backup".utf8) + [0]
        let privileges: [UInt8] = [2, 1, 1, 0x61, 0, 2, 1, 0x62, 1, 0x63, 1, 1, 0x6B, 0]
        let fixture: [UInt8] = [head, keys, [0, 0], builtIn, privileges].flatMap { $0 }
        let expected = role("r", id: 9) {
            $0.verifier = PasswordVerifier(iterations: 4096, salt: [0xA], storedKey: [0xB], serverKey: [0xC])
            $0.verifier?.sha1 = SCRAMCredential(iterations: 4097, salt: [0xD], storedKey: [0xE], serverKey: [0xF])
            $0.builtInRoles = [BuiltInRole(.backup, database: nil)]
            $0.actionGrants = [
                ActionGrant(["a"], on: .cluster), ActionGrant(["c", "b"], on: .collections(database: "k", name: "")),
            ]
        }
        var writer = ByteWriter()
        SchemaEdit.putRole(expected).encode(to: &writer)
        #expect(writer.array == fixture)
        #expect(try decoded([fixture]) == [expected])
        for count in fixture.indices { #expect(throws: MalformedBytes.self) { try decoded([Array(fixture.prefix(count))]) } }
    }

    private func decoded(_ edits: [[UInt8]]) throws -> [RoleSchema] {
        let read = try edits.map { bytes in
            try bytes.withView { (view) throws(MalformedBytes) in
                var reader = ByteReader(view)
                return try SchemaEdit(from: &reader)
            }
        }
        return Schema(edits: read, epoch: 1, version: Self.version).roles.all
    }
}
