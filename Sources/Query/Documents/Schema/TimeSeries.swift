// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Model

/// The rules of a time series collection, which stores each measurement as an ordinary document (docs/data-modelling.md).
///
/// An internal index on the time field serves ranges of time and the expiry.
struct TimeSeries: Sendable {
    private static let indexName: String = "_time_"
    private static let excludedOptions: [String] = [
        "capped", "validator", "validationLevel", "validationAction", "idIndex", StoredOptions.imagesName,
    ]

    private let fields: TimeSeriesOptions
    private let expireAfterSeconds: Value?

    /// Nil if these are the options of another kind of collection.
    init?(options: Document) throws(DocumentError) {
        guard let given = options["timeseries"] else { return nil }
        fields = try TimeSeriesOptions(given)
        expireAfterSeconds = options["expireAfterSeconds"]
    }

    /// The options `timeseries` and `expireAfterSeconds` that `create` or `collMod` sets.
    ///
    /// - Parameter current: that of the collection which `collMod` changes.
    static func options(_ arguments: Arguments, changing current: TimeSeries?) throws(DocumentError) -> Document {
        let given = try arguments.document("timeseries")
        let isOff = arguments.value("expireAfterSeconds") == "off"
        let fields: TimeSeriesOptions
        if let current {
            fields = try current.fields.changing(given ?? Document())
        } else if let given, arguments.owner == "create" {
            fields = try TimeSeriesOptions(.document(given))
        } else {
            guard given == nil else { throw DocumentError(.invalidOptions, "only create can make a time series collection") }
            guard !isOff, try arguments.integer("expireAfterSeconds") == nil else {
                throw DocumentError(
                    .invalidOptions,
                    "expireAfterSeconds is for time series and clustered collections; use a TTL index"
                )
            }
            return Document()
        }
        if let name = excludedOptions.first(where: {
            arguments.value($0).map { !StoredOptions.neutralValues.contains($0) } ?? false
        }) {
            throw DocumentError(.invalidOptions, "a time series collection does not take the option \(name)")
        }
        if isOff, current != nil { return ["expireAfterSeconds": "off", "timeseries": fields.listed] }
        guard let seconds = try arguments.integer("expireAfterSeconds") else { return ["timeseries": fields.listed] }
        guard (0...Int(Int32.max)).contains(seconds) else {
            throw DocumentError(.invalidOptions, "expireAfterSeconds must be from 0 to \(Int32.max), got \(seconds)")
        }
        return ["expireAfterSeconds": .long(seconds), "timeseries": fields.listed]
    }

    /// Gives the table of a new collection the internal index, and MongoDB's default index.
    func addingIndexes(to table: TableSchema) throws(DocumentError) -> TableSchema {
        var added = [try timeIndex(id: table.nextIndexID, of: table)]
        if let meta = fields.metaField {
            let definition = try IndexDefinition(
                specification: ["key": [meta: 1, fields.timeField: 1], "name": .string("\(meta)_1_\(fields.timeField)_1")],
                defaultCollation: Collation.ofCollection(options: CollectionTables.options(of: table))
            )
            added.append(CollectionTables.index(definition.adapted(to: table), id: table.nextIndexID + 1))
        }
        return table.changing(indexes: table.indexes + added, nextIndexID: table.nextIndexID + UInt32(added.count))
    }

    /// Gives the internal index the collection's expiry, which changes no term.
    func updatingExpiry(of table: TableSchema) throws(DocumentError) -> TableSchema {
        table.changing(
            indexes: try table.indexes.map { (old) throws(DocumentError) in
                old.isTimeIndex ? try timeIndex(id: old.id, of: table) : old
            }
        )
    }

    private func timeIndex(id: UInt32, of table: TableSchema) throws(DocumentError) -> IndexSchema {
        var definition = try IndexDefinition(specification: ["key": [fields.timeField: 1], "name": .string(Self.indexName)])
        if let expireAfterSeconds { definition = try definition.changing("expireAfterSeconds", to: expireAfterSeconds) }
        return CollectionTables.index(definition.adapted(to: table), id: id, options: [IndexSchema.timeIndexOption: "true"])
    }

    var metaField: String? { fields.metaField }

    func hasTime(_ measurement: Document) -> Bool { measurement.field(fields.timeField)?.type == .date }

    func check(_ measurement: Document) throws(DocumentError) {
        guard !hasTime(measurement) else { return }
        throw DocumentError(.badValue, "a measurement needs a date in its time field \(ExtendedJSON.quoted(fields.timeField))")
    }

    /// Refuses the indexes that MongoDB refuses.
    func check(index: IndexDefinition) throws(DocumentError) {
        guard !index.hasClaims, !index.isText else {
            throw DocumentError(.invalidOptions, "a time series collection cannot have a \(index.isText ? "text" : "unique") index")
        }
        guard index.name != Self.indexName else {
            throw DocumentError(.invalidOptions, "the index name \(Self.indexName) is reserved; choose another")
        }
        guard index.expireAfterSeconds == nil || index.partialFilter != nil && index.keyPattern[fields.timeField] != nil else {
            throw DocumentError(
                .invalidOptions,
                "a TTL index of a time series collection needs the time field and a partialFilterExpression; "
                    + "to expire all measurements, set expireAfterSeconds with collMod"
            )
        }
    }
}

extension Collection {
    /// The indexes that clients see. As in MongoDB, a time series collection shows none on `_id`.
    var visibleIndexes: [Index] {
        indexes.dropFirst(timeSeries == nil ? 0 : 1).filter { !$0.schema.isTimeIndex && !$0.schema.isCollatedID }
    }

    /// MongoDB's time series collections are views, so it refuses such commands with the code for a view.
    func refuseIfTimeSeries(_ command: String) throws(DocumentError) {
        guard timeSeries != nil else { return }
        throw DocumentError(.commandNotSupportedOnView, "\(command) does not work on the time series collection \(namespace)")
    }
}
