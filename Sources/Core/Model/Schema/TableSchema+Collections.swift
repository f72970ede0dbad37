// SPDX-License-Identifier: Apache-2.0

/// The kinds of collection that layers below the documents must tell apart (docs/internals/formats/documents.md).
extension TableSchema {
    package var isTimeSeries: Bool { indexes.contains(where: \.isTimeIndex) }

    /// Whether its documents have record ids. A capped collection keeps its order in another way.
    package var keepsInsertionOrder: Bool { indexes.contains(where: \.isRecordIndex) }
}

extension IndexSchema {
    package static let recordIndexDefinition: [UInt8] = [0x84]
    package static let timeIndexOption: String = "time_series"
    package static let tieBreakOption: String = "tie_break_length"

    /// Whether it is the internal index on the time field of a time series collection.
    package var isTimeIndex: Bool { definition != nil && options[Self.timeIndexOption] != nil }

    package static let collatedIDOption: String = "collated_id"

    /// Whether it is the internal index that makes `_id` follow the collation of its collection.
    package var isCollatedID: Bool { definition != nil && options[Self.collatedIDOption] != nil }

    /// The first byte of the definition of an index that `isSearchFilter`. The path of the field follows it.
    package static let searchFilterMarker: UInt8 = 0x88

    /// Whether it is the internal index on a field that a vector search index declares as a filter.
    package var isSearchFilter: Bool { definition?.first == Self.searchFilterMarker }

    /// Whether a table gets it by itself, so that it is no part of the definition that a restore compares or brings back.
    package var isImplied: Bool { isCollatedID || isSearchFilter || isStandby }

    /// Whether it is the internal index on the record ids of a collection.
    package var isRecordIndex: Bool { definition == Self.recordIndexDefinition }

    /// How many bytes an extracted term has between its index key and its partition key.
    package var tieBreakLength: Int { options[Self.tieBreakOption].flatMap { UInt8($0) }.map(Int.init) ?? 0 }
}

extension TableSchema {
    /// Whether it is a history that gets records of version 2. Such a history has a second index.
    package var keepsDeltas: Bool { indexes.count > 1 && collection != nil && name == "$history" }

    /// Whether it is a capped collection whose documents have their positions as record ids.
    package var hasPositionsAsRecordIDs: Bool {
        collection != nil && indexes.contains { $0.options[IndexSchema.recordIDsOption] != nil }
    }
}

extension IndexSchema {
    /// Marks the index of positions in such a collection.
    package static let recordIDsOption: String = "record_ids"
    /// Marks a secondary index on `_id` alone, which would else be taken for `_id_`.
    package static let ordinaryIDOption: String = "ordinary_id"
}
