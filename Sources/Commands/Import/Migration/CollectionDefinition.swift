// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// Names are compared by their bytes, as in MongoDB.
struct CollectionName: Hashable, Comparable, Sendable, CustomStringConvertible {
    let database: String
    let collection: String

    init(_ database: String, _ collection: String) { (self.database, self.collection) = (database, collection) }

    /// From `{db, coll}`, as in a change event.
    init(_ fields: Document) { self.init(fields["db"]?.asString ?? "", fields["coll"]?.asString ?? "") }

    var description: String { "\(database).\(collection)" }

    /// Whether it holds the state of a server instead of an application's data.
    var isInternal: Bool {
        ["config", "local"].contains(database) || collection.hasPrefix("$admin.")
            || (collection.hasPrefix("system.") && collection != "system.js")
            || (database == "admin" && ["tempusers", "temproles"].contains(collection))
    }

    func command(_ verb: String, _ fields: Document = [:]) -> Document { Document([(verb, .string(collection))]).adding(fields) }

    static func == (a: Self, b: Self) -> Bool {
        a.database.utf8.elementsEqual(b.database.utf8) && a.collection.utf8.elementsEqual(b.collection.utf8)
    }
    static func < (a: Self, b: Self) -> Bool { a.description < b.description }
}

/// A collection or view, in a form that is the same whichever server lists it.
struct CollectionDefinition: Equatable, Sendable {
    let name: CollectionName
    let options: Document
    /// Without that of `_id`.
    var indexes: [Document]
    /// Null for a view, and in a dump.
    let uuid: Value
    /// Whether Tholos lists it with `insertionOrder`.
    var keepsInsertionOrder: Bool = false

    /// These describe a server's own storage, not what a collection or index does.
    private static let storageFields: Set<String> = [
        "v", "ns", "background", "dropDups", "safe", "textIndexVersion", "2dsphereIndexVersion", "flags", "temp", "autoIndexId",
    ]
    private static let flags: Set<String> = ["unique", "sparse", "hidden", "capped", "prepareUnique"]
    /// The options that `collMod` can change, with their defaults.
    static let changeableOptions: Document = [
        "validator": [:], "validationLevel": "strict", "validationAction": "error",
        "changeStreamPreAndPostImages": ["enabled": false],
    ]

    init(_ name: CollectionName, options: Document, indexes: [Document], uuid: Value = .null) {
        (self.name, self.options, self.uuid) = (name, Self.normalized(options), uuid)
        // Tholos keeps the storage options of a collection, but not those of an index.
        self.indexes = indexes.filter { $0["name"] != "_id_" }.map { Self.normalized($0.removing(["storageEngine"])) }
    }

    var isView: Bool { options["viewOn"] != nil }
    var isCapped: Bool { options["capped"] != nil }
    var isTimeSeries: Bool { options["timeseries"] != nil }
    var metaField: String? { options["timeseries"]?.asDocument?["metaField"]?.asString }

    /// The indexes that `other` lacks, or defines differently.
    func indexes(notIn other: CollectionDefinition) -> [Document] {
        indexes.filter { index in !other.indexes.contains { $0.compare(index) == 0 } }
    }

    private static func normalized(_ fields: Document) -> Document {
        let kept: [(String, Value)] = fields.removing(storageFields).compactMap { field in
            if flags.contains(field.name) { return field.value.isTruthy ? (field.name, .bool(true)) : nil }
            if field.value == changeableOptions[field.name] || field.value.asDocument?.isEmpty == true { return nil }
            guard field.name == "collation", let collation = field.value.asDocument else { return (field.name, field.value) }
            return collation["locale"] == "simple" ? nil : (field.name, .document(normalized(collation.removing(["version"]))))
        }
        return Document(kept.sorted { $0.0 < $1.0 })
    }
}
