// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// The name of a collection with that of its database, checked by MongoDB's rules.
struct Namespace: Hashable, Sendable, CustomStringConvertible {
    let database: String
    let collection: String

    init(database: String, collection: String) throws(DocumentError) {
        try Self.validate(database: database)
        self.database = database
        self.collection = collection
        guard let first = collection.utf8.first, first != UInt8(ascii: "."), !collection.utf8.contains(0) else {
            throw DocumentError(
                .invalidNamespace,
                "invalid namespace '\(self)': a collection name is empty, starts with '.' or has NUL"
            )
        }
    }

    /// A name of the form `database.collection`.
    init(_ full: String) throws(DocumentError) {
        let dot = full.utf8.firstIndex(of: UInt8(ascii: ".")) ?? full.endIndex
        let (database, collection) = (full.utf8[..<dot], full.utf8[dot...].dropFirst())
        try self.init(database: String(decoding: database, as: UTF8.self), collection: String(decoding: collection, as: UTF8.self))
    }

    /// Names are equal if their bytes are; `String` would also equate different spellings of one letter.
    static func == (a: Namespace, b: Namespace) -> Bool {
        Value.string(a.collection) == .string(b.collection) && Value.string(a.database) == .string(b.database)
    }

    var description: String { "\(database).\(collection)" }

    static func validate(database: String) throws(DocumentError) {
        guard (1...63).contains(database.utf8.count), !database.utf8.contains(where: isForbidden) else {
            let rule = "it has 1 to 63 bytes and none of / \\ . \" space and NUL"
            throw DocumentError(.invalidNamespace, "invalid database name '\(database)': \(rule)")
        }
    }

    private static func isForbidden(inDatabase byte: UInt8) -> Bool {
        switch Unicode.Scalar(byte) {
        case "/", "\\", ".", " ", "\"", "\0": true
        default: false
        }
    }

    /// Refuses names that can be looked up, but not created.
    func checkCreatable() throws(DocumentError) {
        // The hidden tables rely on '$' being refused.
        guard !description.utf8.contains(UInt8(ascii: "$")) else {
            throw DocumentError(.invalidNamespace, "invalid namespace '\(self)': names cannot contain '$'")
        }
        guard description.utf8.count <= 255 else {
            throw DocumentError(.invalidNamespace, "the namespace has \(description.utf8.count) bytes; the limit is 255")
        }
        guard !collection.hasPrefix("system.") || ["system.js", "system.version"].contains(collection) else {
            throw DocumentError(.invalidNamespace, "invalid namespace '\(self)': names that start with 'system.' are reserved")
        }
    }
}

extension Namespace {
    /// Call it for a read of a collection that does not exist. A reader of an empty oplog would wait for ever.
    func refuseOplog() throws(DocumentError) {
        guard database == "local", collection == "oplog.rs" else { return }
        throw DocumentError(115, "Tholos has no oplog; follow the writes with a change stream (watch)")
    }
}
