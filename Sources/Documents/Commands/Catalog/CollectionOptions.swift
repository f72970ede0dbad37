// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery

/// Checks the options of `create` and `collMod`.
///
/// An option whose effect Tholos doesn't have is refused, never ignored.
enum CollectionOptions {
    private static let sharedFields: Set<String> = [
        "validator", "validationLevel", "validationAction", "viewOn", "pipeline", "timeseries", "expireAfterSeconds",
        "changeStreamPreAndPostImages",
    ]
    static let createFields = sharedFields.union([
        "capped", "size", "max", "idIndex", "storageEngine", "indexOptionDefaults", "collation", "clusteredIndex",
        "encryptedFields", "flags",
    ])
    static let changeFields = sharedFields.union(["index", "cappedSize", "cappedMax"])

    /// The options that the collection keeps and `listCollections` shows.
    static func parse(_ arguments: Arguments) throws(DocumentError) -> Document {
        var sizes: [String] = []
        for name in ["size", "max", "cappedSize", "cappedMax"] where try arguments.integer(name) != nil { sizes.append(name) }
        try refuseUnsupported(arguments)
        if let name = sizes.first {
            throw DocumentError(.invalidOptions, "\(name) is for capped collections, which are not supported")
        }
        guard try arguments.integer("expireAfterSeconds") == nil else {
            throw DocumentError(.invalidOptions, "expireAfterSeconds is for time series and clustered collections; use a TTL index")
        }
        guard try arguments.array("pipeline") == nil else { throw DocumentError(.invalidOptions, "pipeline needs viewOn") }
        let collation = try arguments.document("collation").flatMap(Collation.parse)
        if let index = try arguments.document("idIndex") { try checkIDIndex(index, collation: collation) }
        // Dumps of old servers have it, and MongoDB gives it no meaning any more.
        _ = try arguments.integer("flags")
        var kept = DocumentBuilder()
        if let collation { kept.append("collation", .document(collation.specification)) }
        if let validator = try arguments.document("validator") {
            _ = try DocumentValidator(options: ["validator": .document(validator)])
            kept.append("validator", .document(validator))
        }
        // These are addressed to storage engines by name. They are kept so that a dump restores to MongoDB as it was.
        for name in ["storageEngine", "indexOptionDefaults"] {
            if let options = try arguments.document(name), !options.isEmpty { kept.append(name, .document(options)) }
        }
        for (name, choices) in [("validationLevel", ["off", "strict", "moderate"]), ("validationAction", ["error", "warn"])] {
            guard let choice = try arguments.string(name) else { continue }
            guard choices.contains(choice) else {
                throw DocumentError(.badValue, "\(name): expected one of \(choices.joined(separator: ", ")), got '\(choice)'")
            }
            kept.append(name, .string(choice))
        }
        return kept.finish()
    }

    private static func refuseUnsupported(_ arguments: Arguments) throws(DocumentError) {
        func member(_ field: String, of name: String) throws(DocumentError) -> Value? {
            guard let options = try arguments.document(name) else { return nil }
            return try arguments.require("\(name).\(field)", options[field])
        }
        let images = try arguments.document("changeStreamPreAndPostImages").map {
            Arguments($0, of: "changeStreamPreAndPostImages")
        }
        try images?.allow(only: ["enabled"])
        let isClustered = arguments.value("clusteredIndex")?.isTruthy == true
        let asked: [(isAsked: Bool, feature: String)] = [
            (try arguments.flag("capped") == true, "capped collections"),
            (try member("timeField", of: "timeseries") != nil, "time series collections"),
            (try arguments.string("viewOn") != nil, "views"),
            (isClustered, "clustered collections"),
            (try images?.require("enabled", images?.bool("enabled")) == true, "change streams"),
            (try arguments.document("encryptedFields") != nil, "encrypted fields"),
        ]
        if let feature = asked.first(where: \.isAsked)?.feature {
            throw DocumentError(.notImplemented, "\(arguments.owner): \(feature) are not supported")
        }
    }

    /// Restores name the index that every collection has.
    private static func checkIDIndex(_ index: Document, collation: Collation?) throws(DocumentError) {
        let fields = Arguments(index, of: "idIndex")
        _ = try (fields.integer("v"), fields.document("collation"))
        guard let key = try fields.document("key"), try fields.string("name") != nil else {
            throw DocumentError(.failedToParse, "idIndex needs the fields key and name")
        }
        guard IndexDefinition.id.hasKeyPattern(key) else { throw DocumentError(.badValue, "idIndex.key must be {_id: 1}") }
        _ = try IndexDefinition(specification: index, defaultCollation: collation)
    }
}
