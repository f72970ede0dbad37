// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Environment

/// How far a copy of a server has come. Its file has a title, a BSON document and that document's XXH3.
///
/// The invariant: a copied document that differs from the source's has an event after `token`, or is `blocked`.
final class CopyState {
    /// A collection or view of the target that belongs to the copy.
    struct Entry {
        /// Its UUID in the target; nil if it has to be created anew.
        var uuid: Value?
        /// The documents up to this one are copied.
        var lastID: Value?
        var count: Int = 0
        var isCopied: Bool = false
        /// The ids of documents that wait for another to give up a unique value.
        var blocked: [Value] = []
    }

    let path: String
    var token: Document?
    var entries: [CollectionName: Entry] = [:]
    /// The names of the users and roles that the copy has created, and a checksum of their definitions.
    var accounts: [Document] = []
    var accountsChecksum: Value = .null
    private let source: String
    private let migration: Migration
    private var savedAt: Double = 0

    private static let title: [UInt8] = Array("tholos-import-mongodb-state 1\n".utf8)

    /// Loads the file if it exists, unless the copy is to start over.
    init(source: String, _ migration: Migration) throws {
        (self.source, self.migration, path) = (source, migration, migration.command.resume ?? "mongodb.import-state")
        guard try migration.environment.fileSystem.kind(path) != nil else { return }
        let input: InputBytes = try InputBytes(path: path, environment: migration.environment, interruption: .bySignal)
        guard try input.head(migration.environment).starts(with: Self.title) else {
            throw ImportError.usage("\(path) is not the state of a copy; remove it, or name another file with --resume")
        }
        let bytes: [UInt8] = try input.head(migration.environment, size: input.identity?.size ?? 0)
        let body: [UInt8] = Array(bytes.dropFirst(Self.title.count).dropLast(8))
        let saved: Document? = Self.checksum(body) == Array(bytes.suffix(8)) ? body.withView { try? Document(validating: $0) } : nil
        guard let saved, saved["source"] == .string(source) else {
            if migration.command.fresh { return }
            let reason: String = saved?["source"]?.asString.map { "belongs to a copy of \($0)" } ?? "is damaged"
            throw ImportError.usage("\(path) \(reason); name another file with --resume, or start over with --fresh --drop")
        }
        // Users stay the copy's own when it starts over in the same place.
        if !migration.command.fresh || saved["target"] == .string(migration.target.place) { accounts = saved.documents("accounts") }
        if migration.command.fresh { return }
        (token, accountsChecksum) = (saved["token"]?.asDocument, saved["accountsChecksum"] ?? .null)
        for fields in saved.documents("collections") where migration.includes(CollectionName(fields)) {
            entries[CollectionName(fields)] = Entry(
                uuid: fields["uuid"],
                lastID: fields["lastID"],
                count: Int(fields["count"]?.asExactInt64 ?? 0),
                isCopied: fields["copied"] == true,
                blocked: fields["blocked"]?.asArray ?? []
            )
        }
    }

    static func checksum(_ bytes: [UInt8]) -> [UInt8] {
        withUnsafeBytes(of: bytes.withView { Checksum.xxh3($0) }.littleEndian) { Array($0) }
    }

    /// Has a collection copied anew, if it belongs to the copy.
    func reset(_ name: CollectionName) { if entries[name] != nil { entries[name] = Entry() } }

    func saveIfDue() throws { if migration.seconds - savedAt >= 0.5 { try save() } }

    func save() throws {
        let collections: [Value] = entries.map { name, entry in
            let fields: [(String, Value?)] = [
                ("db", .string(name.database)), ("coll", .string(name.collection)), ("uuid", entry.uuid), ("lastID", entry.lastID),
                ("count", .integer(entry.count)), ("copied", .bool(entry.isCopied)), ("blocked", .array(entry.blocked)),
            ]
            return .document(Document(fields.compactMap { key, value in value.map { (key, $0) } }))
        }
        let body: Document = [
            "source": .string(source), "target": .string(migration.target.place), "token": token.map(Value.document) ?? .null,
            "collections": .array(collections), "accounts": .array(accounts.map(Value.document)),
            "accountsChecksum": accountsChecksum,
        ]
        try migration.environment.fileSystem.replaceDurably(path, with: Self.title + body.array + Self.checksum(body.array))
        savedAt = migration.seconds
    }
}
