// SPDX-License-Identifier: Apache-2.0

internal import Bytes

// The binary form of a role, in the metadata log and the cluster's log (docs/internals/formats/node.md).

private let roleFormatVersion: UInt8 = 2

/// Bits of the byte that holds a role's switches and says which optional parts follow.
private enum RoleFlag {
    static let superuser: UInt8 = 1
    static let login: UInt8 = 2
    static let verifier: UInt8 = 4
    static let limit: UInt8 = 8
    static let customData: UInt8 = 16
    static let bcrypt: UInt8 = 32
    static let sha1: UInt8 = 64

    static func all(inFormat version: UInt8) -> UInt8 { version == 1 ? 63 : 127 }
}

extension RoleSchema {
    /// The oldest format that can hold it. It is written in that one, so that older nodes can read it.
    private var formatVersion: UInt8 {
        verifier?.sha1 == nil && actionGrants.isEmpty && !builtInRoles.contains(where: \.kind.isClusterWide) ? 1 : 2
    }

    func encode(to writer: inout ByteWriter) {
        writer.append(formatVersion)
        writer.appendUUID(id)
        writer.append(text: name)
        var flags: UInt8 = 0
        if isSuperuser { flags |= RoleFlag.superuser }
        if canLogin { flags |= RoleFlag.login }
        if verifier != nil { flags |= RoleFlag.verifier }
        if requestsPerSecondMax != nil { flags |= RoleFlag.limit }
        if customData != nil { flags |= RoleFlag.customData }
        if verifier?.bcrypt != nil { flags |= RoleFlag.bcrypt }
        if verifier?.sha1 != nil { flags |= RoleFlag.sha1 }
        writer.append(flags)
        if let verifier {
            verifier.sha256.encode(to: &writer)
            if let hash = verifier.bcrypt { writer.append(text: hash) }
            verifier.sha1?.encode(to: &writer)
        }
        if let requestsPerSecondMax { writer.appendVarint(requestsPerSecondMax) }
        if let customData { writer.append(lengthPrefixed: customData) }
        writer.appendVarint(memberOf.count)
        for name in memberOf.sorted() { writer.append(text: name) }
        writer.appendVarint(grants.count)
        let encoded = grants.map { (resource: $0.key.encoded, permissions: $0.value) }
        for grant in encoded.sorted(by: { $0.resource.lexicographicallyPrecedes($1.resource) }) {
            writer.append(grant.resource)
            writer.appendVarint(UInt64(grant.permissions.rawValue))
        }
        writer.appendVarint(builtInRoles.count)
        for role in builtInRoles {
            writer.append(text: role.kind.rawValue)
            writer.append(role.database == nil ? 0 : 1)
            if let database = role.database { writer.append(text: database) }
        }
        guard formatVersion > 1 else { return }
        writer.appendVarint(actionGrants.count)
        for grant in actionGrants { grant.encode(to: &writer) }
    }

    init(from reader: inout ByteReader) throws(MalformedBytes) {
        let version = try reader.readByte()
        guard (1...roleFormatVersion).contains(version) else {
            throw MalformedBytes(
                offset: reader.offset - 1,
                expected: "role format 1 to \(roleFormatVersion), not \(version) of a newer Tholos"
            )
        }
        self.init(id: try reader.readUUID(), name: try reader.readText())
        let flags = try reader.readByte()
        guard flags & ~RoleFlag.all(inFormat: version) == 0 else {
            throw MalformedBytes(offset: reader.offset - 1, expected: "the flags of a role")
        }
        isSuperuser = flags & RoleFlag.superuser != 0
        canLogin = flags & RoleFlag.login != 0
        if flags & RoleFlag.verifier != 0 {
            verifier = PasswordVerifier(try SCRAMCredential(from: &reader))
            if flags & RoleFlag.bcrypt != 0 { verifier?.bcrypt = try reader.readText() }
            if flags & RoleFlag.sha1 != 0 { verifier?.sha1 = try SCRAMCredential(from: &reader) }
        }
        if flags & RoleFlag.limit != 0 { requestsPerSecondMax = try reader.readCount(max: Int(Int32.max)) }
        if flags & RoleFlag.customData != 0 { customData = try reader.readLengthPrefixed().array }
        for _ in 0..<(try reader.readCount(max: reader.remaining)) { memberOf.insert(try reader.readText()) }
        for _ in 0..<(try reader.readCount(max: reader.remaining)) {
            let resource = try Resource(from: &reader)
            grants[resource] = Permissions(rawValue: UInt16(try reader.readCount(max: Int(Permissions.all.rawValue))))
        }
        for _ in 0..<(try reader.readCount(max: reader.remaining)) {
            guard let kind = BuiltInRole.Kind(rawValue: try reader.readText()) else {
                throw MalformedBytes(offset: reader.offset, expected: "a built-in role")
            }
            builtInRoles.append(BuiltInRole(kind, database: try reader.readByte() == 0 ? nil : try reader.readText()))
        }
        guard version > 1 else { return }
        for _ in 0..<(try reader.readCount(max: reader.remaining)) { actionGrants.append(try ActionGrant(from: &reader)) }
    }
}

extension SCRAMCredential {
    fileprivate func encode(to writer: inout ByteWriter) {
        writer.appendVarint(iterations)
        for part in [salt, storedKey, serverKey] { writer.append(lengthPrefixed: part) }
    }

    fileprivate init(from reader: inout ByteReader) throws(MalformedBytes) {
        self.init(
            iterations: try reader.readCount(max: Int(Int32.max)),
            salt: try reader.readLengthPrefixed().array,
            storedKey: try reader.readLengthPrefixed().array,
            serverKey: try reader.readLengthPrefixed().array
        )
    }
}

extension ActionGrant {
    fileprivate func encode(to writer: inout ByteWriter) {
        writer.appendVarint(actions.count)
        for action in actions.sorted() { writer.append(text: action) }
        writer.append(scope == .cluster ? 0 : 1)
        guard case .collections(let database, let name) = scope else { return }
        writer.append(text: database)
        writer.append(text: name)
    }

    fileprivate init(from reader: inout ByteReader) throws(MalformedBytes) {
        var actions: Set<String> = []
        for _ in 0..<(try reader.readCount(max: reader.remaining)) { actions.insert(try reader.readText()) }
        let isCluster: Bool = try reader.readCount(max: 1) == 0
        self.init(actions, on: isCluster ? .cluster : .collections(database: try reader.readText(), name: try reader.readText()))
    }
}

extension Resource {
    fileprivate var encoded: [UInt8] {
        let (kind, names): (UInt8, [String]) =
            switch self {
            case .allKeyspaces: (1, [])
            case .keyspace(let name): (2, [name])
            case .allTables(let keyspace): (3, [keyspace])
            case .table(let keyspace, let name): (4, [keyspace, name])
            case .allRoles: (5, [])
            case .role(let name): (6, [name])
            case .allFunctions: (7, [])
            case .functions(let keyspace): (8, [keyspace])
            case .adminPort: (9, [])
            }
        var writer = ByteWriter()
        writer.append(kind)
        for name in names { writer.append(text: name) }
        return writer.array
    }

    fileprivate init(from reader: inout ByteReader) throws(MalformedBytes) {
        switch try reader.readByte() {
        case 1: self = .allKeyspaces
        case 2: self = .keyspace(try reader.readText())
        case 3: self = .allTables(keyspace: try reader.readText())
        case 4: self = .table(keyspace: try reader.readText(), name: try reader.readText())
        case 5: self = .allRoles
        case 6: self = .role(try reader.readText())
        case 7: self = .allFunctions
        case 8: self = .functions(keyspace: try reader.readText())
        case 9: self = .adminPort
        default: throw MalformedBytes(offset: reader.offset - 1, expected: "a kind of resource")
        }
    }
}
