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
        /// Its UUID in the target; nil while it is created anew.
        var uuid: Value?
        var sourceUUID: Value?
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
    /// The names of the users and roles that the copy has created, each with a checksum of its definition.
    var accounts: [Document] = []
    var accountsChecksum: Value = .null
    private let source: String
    private let migration: Migration
    private var savedAt: Double = 0

    private static let title: [UInt8] = Array("tholos-import-mongodb-state 1\n".utf8)

    /// Loads the file if it exists, unless the copy is to start over.
    init(source: String, _ migration: Migration) throws {
        (self.source, self.migration, path) = (source, migration, Self.path(for: migration))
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
        let isFresh: Bool = migration.command.fresh
        let collections: [Document] = saved.documents("collections").filter { migration.includes(CollectionName($0)) }
        // A target may have several addresses. A copy that resumes compares the UUIDs before it writes.
        let isComparable: Bool = !isFresh && collections.contains { $0["uuid"]?.type == .binary }
        guard isComparable || saved["target"] == .string(migration.target.place) else { return }
        try checkFinished(saved)
        // What the copy has made stays its own when it starts over, so that it drops what the source no longer has.
        accounts = saved.documents("accounts").map { isFresh ? $0.removing(["checksum"]) : $0 }
        if isFresh {
            for fields in collections where migration.command.drop {
                entries[CollectionName(fields)] = fields["uuid"].map { Entry(uuid: $0) }
            }
            return
        }
        (token, accountsChecksum) = (saved["token"]?.asDocument, saved["accountsChecksum"] ?? .null)
        for fields in collections {
            entries[CollectionName(fields)] = Entry(
                uuid: fields["uuid"],
                sourceUUID: fields["sourceUUID"],
                lastID: fields["lastID"],
                count: Int(fields["count"]?.asExactInt64 ?? 0),
                isCopied: fields["copied"] == true,
                blocked: fields["blocked"]?.asArray ?? []
            )
        }
    }

    static func path(for migration: Migration) -> String { migration.command.resume ?? "mongodb.import-state" }

    private var fileName: Value { .string(String(path.split(separator: "/").last ?? "")) }

    /// Going on after a cut-over takes a renamed file, since any flag may be part of a command that is repeated by mistake.
    private func checkFinished(_ saved: Document) throws(ImportError) {
        if saved["cutOverAs"] == fileName {
            throw .usage(
                "\(path) is of a copy that was cut over; another run could overwrite or drop what the target has gained since.\n"
                    + "Only if the target is not in use yet: rename the file, and pass the new name with --resume."
            )
        }
        if saved["finished"] == true, migration.command.drop, !migration.command.fresh {
            throw .usage(
                "\(path) is of a finished copy; leave out --drop to apply the source's changes since, "
                    + "or add --fresh to replace the copied collections, with all that was written to them"
            )
        }
    }

    static func checksum(_ bytes: [UInt8]) -> [UInt8] {
        withUnsafeBytes(of: bytes.withView { Checksum.xxh3($0) }.littleEndian) { Array($0) }
    }

    /// Has a collection copied anew, if it belongs to the copy.
    func reset(_ name: CollectionName) { entries[name] = entries[name].map { Entry(uuid: $0.uuid) } }

    func saveIfDue() throws { if migration.seconds - savedAt >= 0.5 { try save() } }

    func save(isFinished: Bool = false) throws {
        let collections: [Value] = entries.map { name, entry in
            let fields: [(String, Value?)] = [
                ("db", .string(name.database)), ("coll", .string(name.collection)), ("uuid", entry.uuid), ("lastID", entry.lastID),
                ("count", .integer(entry.count)), ("copied", .bool(entry.isCopied)), ("blocked", .array(entry.blocked)),
                ("sourceUUID", entry.sourceUUID),
            ]
            return .document(Document(fields.compactMap { key, value in value.map { (key, $0) } }))
        }
        let cutOverAs: Value = isFinished && migration.arguments.follow ? fileName : .null
        let body: Document = [
            "source": .string(source), "target": .string(migration.target.place), "token": token.map(Value.document) ?? .null,
            "collections": .array(collections), "accounts": .array(accounts.map(Value.document)),
            "accountsChecksum": accountsChecksum, "finished": .bool(isFinished), "cutOverAs": cutOverAs,
        ]
        try migration.environment.fileSystem.replaceDurably(path, with: Self.title + body.array + Self.checksum(body.array))
        savedAt = migration.seconds
    }
}
