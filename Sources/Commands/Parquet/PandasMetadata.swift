// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// What pandas records of a data frame in its Parquet file.
struct PandasMetadata {
    /// An index of evenly spaced integers. The file has no column for it.
    struct RangeIndex {
        let name: String?
        let start: Int64
        let stop: Int64
        let step: Int64

        var count: Int128 {
            step == 0 ? 0 : max((Int128(stop) - Int128(start) + Int128(step - step.signum())) / Int128(step), 0)
        }
    }

    static let key: String = "pandas"

    /// Without the default index, which only numbers the rows.
    private(set) var indexes: [RangeIndex] = []
    /// By column: the types that Parquet lacks.
    private(set) var foreignTypes: [String: String] = [:]

    /// Nil if it is damaged.
    init?(_ text: String) {
        guard let root = (try? ExtendedJSON.parse(text))?.asDocument else { return nil }
        for index in root["index_columns"]?.asArray?.compactMap(\.asDocument) ?? [] {
            guard let start = index["start"]?.asExactInt64, let stop = index["stop"]?.asExactInt64,
                let step = index["step"]?.asExactInt64
            else { return nil }
            let name = index["name"].flatMap { $0 == .null ? nil : $0.asString ?? ExtendedJSON.text($0) }
            if name != nil || start != 0 || step != 1 {
                indexes.append(RangeIndex(name: name, start: start, stop: stop, step: step))
            }
        }
        for column in root["columns"]?.asArray?.compactMap(\.asDocument) ?? [] {
            guard let name = (column["field_name"] ?? column["name"])?.asString, let type = column["numpy_type"]?.asString else {
                continue
            }
            if ["timedelta", "duration", "period"].contains(where: type.hasPrefix) { foreignTypes[name] = type }
        }
    }
}
