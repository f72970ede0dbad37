// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// Builds the SQL expressions that turn Parquet values into the text that the import reads. Each gives NULL for a null.
struct ValueSQL {
    /// Lists or maps that are nested too deeply for one expression. Their JSON later replaces a marker.
    private struct Deferred {
        let marker: String
        /// The SQL for a flat list of them, in the order of their markers.
        let all: String
        let type: ParquetType
    }

    /// Each level of nested lambdas doubles the time and memory that DuckDB takes to plan a query.
    private static let lambdaDepthMax: Int = 6

    /// Whether JSON is Extended JSON, which names the types, and not that of a column whose type is known.
    let isForDocuments: Bool
    /// Makes the variables of nested lambdas differ.
    var depth: Int = 0

    /// A value as a field of CSV.
    func text(_ value: String, _ type: ParquetType) -> String {
        switch type {
        case .list, .map, .record: json(value, type)
        // DuckDB writes .5 if no digit stands before the point.
        case .decimal(let precision, let scale) where precision == scale: #"regexp_replace(\#(value)::VARCHAR, '0?\.', '0.')"#
        case .scalar(.blob): "'0x' || hex(\(value))"
        case .scalar(.timeInUTC): "\(value)::TIME"
        case .scalar(.date):
            "CASE WHEN \(value) BETWEEN DATE '0001-01-01' AND DATE '9999-12-31' THEN \(value)::VARCHAR ELSE \(midnight(value)) END"
        case .scalar(.interval):
            """
            (year(\(value)) * 12 + month(\(value))) || 'mo' || day(\(value)) || 'd' || hour(\(value)) || 'h' || minute(\(value)) || 'm'
            || microsecond(\(value)) || 'us'
            """
        case .scalar(let scalar) where scalar.isTimestamp: timestamp(value, scalar)
        case .scalar(let scalar): scalar.durationUnit.map { "\(value) || '\($0)'" } ?? value
        case .decimal: value
        }
    }

    /// About how many bytes a value has; nil if its type has a fixed size.
    static func size(_ value: String, _ type: ParquetType, depth: Int = 0) -> String? {
        switch type {
        case .scalar(.blob): return "octet_length(\(value))"
        case .scalar, .decimal: return type.stored == .scalar(.text) || type == .scalar(.json) ? "strlen(\(value))" : nil
        case .list where depth >= lambdaDepthMax: return "strlen(\(value)::VARCHAR)"
        case .list(let element):
            let fixed = "len(\(value)) * \(8 * max(element.scalars.count, 1))"
            guard let each = size("e\(depth)", element, depth: depth + 1) else { return fixed }
            return sum([fixed, "list_sum(list_transform(\(value), lambda e\(depth): \(each)))"])
        case .map(let key, let member):
            return size("map_entries(\(value))", .list(.record([.init("key", key), .init("value", member)])), depth: depth)
        case .record(let fields):
            let sizes = fields.enumerated().compactMap { size("struct_extract_at(\(value), \($0 + 1))", $1.type, depth: depth) }
            return sizes.isEmpty ? nil : sum(sizes)
        }
    }

    /// A sum that takes null for 0. It is a balanced tree, because DuckDB limits the depth of an expression.
    static func sum(_ terms: [String]) -> String {
        guard terms.count > 1 else { return terms.first.map { "coalesce(\($0), 0)" } ?? "0" }
        return "(\(sum(Array(terms.prefix(terms.count / 2)))) + \(sum(Array(terms.dropFirst(terms.count / 2)))))"
    }

    /// A value in which those of the `julian` types have their year, month and day in the Gregorian calendar, also before 1582.
    static func gregorian(_ value: String, _ type: ParquetType, julian: Set<ParquetType.Scalar>, depth: Int = 0) -> String {
        guard !julian.isDisjoint(with: type.scalars) else { return value }
        func inner(_ value: String, _ type: ParquetType) -> String { gregorian(value, type, julian: julian, depth: depth + 1) }
        // The calendars move apart by three days in four centuries, which count from the Julian 1 March of the year 0.
        func shift(_ day: String) -> String {
            let days = "(4 * \(day) + 2877883)"
            return "(CASE WHEN \(day) < -141427 THEN floor(\(days) / 146100) - floor(\(days) / 584400) - 2 ELSE 0 END)::INTEGER"
        }
        switch type {
        case .scalar(.date): return "(\(value) - \(shift("(\(value) - DATE '1970-01-01')")))"
        case .scalar, .decimal:
            return "make_timestamp(epoch_us(\(value)) - 86400000000 * \(shift("floor(epoch_us(\(value)) / 86400000000)")))"
        case .list(let element): return "list_transform(\(value), lambda r\(depth): \(inner("r\(depth)", element)))"
        case .map(let key, let member):
            return
                "map_from_entries(\(inner("map_entries(\(value))", .list(.record([.init("key", key), .init("value", member)])))))"
        case .record(let fields):
            let members = zip(1..., fields).map { "f\($0) := " + inner("struct_extract_at(\(value), \($0))", $1.type) }
            return "(CASE WHEN \(value) IS NOT NULL THEN struct_pack(\(members.joined(separator: ", "))) END)"
        }
    }

    /// ISO 8601 with all its digits, so that the import can warn of those that it drops; milliseconds where that has no year.
    private func timestamp(_ value: String, _ scalar: ParquetType.Scalar) -> String {
        let hasNanoseconds = scalar == .timestampNanoseconds || scalar == .localTimestampNanoseconds
        let clock = hasNanoseconds ? "make_timestamp_ns(epoch_ns(\(value)))" : "make_timestamp(epoch_us(\(value)))"
        let isUTC = scalar == .timestamp || scalar == .timestampNanoseconds
        let iso =
            isForDocuments
            ? #"'{"$date":"' || replace(\#(clock)::VARCHAR, ' ', 'T') || 'Z"}'"# : "\(clock)::VARCHAR" + (isUTC ? " || 'Z'" : "")
        // Infinity has no number, and must be rejected instead of becoming null.
        let infinite = isForDocuments ? #"'{"$date":"infinity"}'"# : "'infinity'"
        let finite = """
            CASE WHEN epoch_us(\(value)) BETWEEN -62135596800000000 AND 253402300799999999 THEN \(iso)
            ELSE '{"$date":{"$numberLong":"' || (epoch_us(\(value)) // 1000) || '"}}' END
            """
        return "coalesce(\(hasNanoseconds ? iso : finite), CASE WHEN \(value) IS NOT NULL THEN \(infinite) END)"
    }

    /// A date as the milliseconds of its start, which any year has.
    private func midnight(_ value: String) -> String {
        """
        CASE WHEN NOT isfinite(\(value)) THEN '{"$date":"infinity"}'
        ELSE '{"$date":{"$numberLong":"' || (\(value) - DATE '1970-01-01')::BIGINT * 86400000 || '"}}' END
        """
    }

    private func json(_ value: String, _ type: ParquetType) -> String {
        var deferred: [Deferred] = []
        var text = json(value, type, among: "[\(value)]", levels: Self.lambdaDepthMax, &deferred)
        let inner = ValueSQL(isForDocuments: isForDocuments, depth: depth + 1)
        while let next = deferred.popLast() {
            let each = inner.json("e\(depth)", next.type, among: next.all, levels: Self.lambdaDepthMax - 1, &deferred)
            let texts = "list_transform(list_filter(\(next.all), lambda x: x IS NOT NULL), lambda e\(depth): \(each))"
            let pairs = "list_zip(string_split(\(text), \(next.marker)), \(texts))"
            text = "list_aggregate(list_transform(\(pairs), lambda x: concat(x[1], x[2])), 'string_agg', '')"
        }
        return text
    }

    /// The JSON of some `levels` of lists and maps, with markers for deeper ones. `all` lists the values at the same path.
    private func json(_ value: String, _ type: ParquetType, among all: String, levels: Int, _ deferred: inout [Deferred]) -> String
    {
        let inner = ValueSQL(isForDocuments: isForDocuments, depth: depth + 1)
        let element = "e\(depth)"
        func joined(_ list: String, _ member: String) -> String {
            "coalesce(list_aggregate(list_transform(\(list), lambda \(element): \(member)), 'string_agg', ','), '')"
        }
        func field(_ place: Int, of records: String) -> String {
            "list_transform(\(records), lambda x: struct_extract_at(x, \(place)))"
        }
        let whole: String
        switch type {
        case .list where levels == 0, .map where levels == 0:
            // JSON has no raw control characters.
            whole = "chr(1) || '\(deferred.count);'"
            deferred.append(Deferred(marker: whole, all: all, type: type))
        case .list(let type):
            let member = inner.json(element, type, among: "flatten(\(all))", levels: levels - 1, &deferred)
            whole = "'[' || \(joined(value, "coalesce(\(member), 'null')")) || ']'"
        case .map(let keyType, let valueType):
            let plain = ValueSQL(isForDocuments: false, depth: depth + 1)
            let key = quoted(plain.text("struct_extract_at(\(element), 1)", keyType))
            let name = isForDocuments ? #"regexp_replace(\#(key), '^"\$', '"\\u0024')"# : key
            let members = field(2, of: "flatten(list_transform(\(all), lambda x: map_entries(x)))")
            let member = inner.json("struct_extract_at(\(element), 2)", valueType, among: members, levels: levels - 1, &deferred)
            let entry = "\(name) || ':' || coalesce(\(member), 'null')"
            whole = "'{' || \(joined("map_entries(\(value))", entry)) || '}'"
        case .record(let fields):
            let texts = zip(1..., fields).map { place, member in
                json("struct_extract_at(\(value), \(place))", member.type, among: field(place, of: all), levels: levels, &deferred)
            }
            whole = type.isTuple && !isForDocuments ? array(texts) : object(texts, fields)
        case .scalar, .decimal: return isForDocuments ? extendedJSON(value, type) : plainJSON(value, type)
        }
        return "CASE WHEN \(value) IS NOT NULL THEN \(whole) END"
    }

    private func array(_ texts: [String]) -> String {
        "'[' || concat_ws(',', " + texts.map { "coalesce(\($0), 'null')" }.joined(separator: ", ") + ") || ']'"
    }

    func object(_ members: [(value: String, field: ParquetType.Field)], localTimes: Set<String> = []) -> String {
        let texts = members.map { value, field in
            let isLocal = [.date, .localTimestamp, .localTimestampNanoseconds].map(ParquetType.scalar).contains(field.type)
            guard isLocal, localTimes.contains(field.name) else { return json(value, field.type) }
            return "CASE WHEN year(\(value)) BETWEEN 1 AND 9999 THEN \(quoted(value)) ELSE \(json(value, field.type)) END"
        }
        return object(texts, members.map(\.field))
    }

    private func object(_ texts: [String], _ fields: [ParquetType.Field]) -> String {
        let parts = zip(texts, fields).map { text, field in
            let name = isForDocuments ? ExtendedJSON.escapedName(field.name) : ExtendedJSON.quoted(field.name)
            // concat_ws leaves out a NULL.
            return DuckDB.constant(name + ":")
                + " || " + (field.isSparse ? "(\(text))" : "coalesce(\(text), 'null')")
        }
        return "'{' || concat_ws(',', \(parts.joined(separator: ", "))) || '}'"
    }

    private func plainJSON(_ value: String, _ type: ParquetType) -> String {
        switch type {
        case .decimal, .scalar(.boolean), .scalar(.float), .scalar(.double): "(\(text(value, type)))::VARCHAR"
        case .scalar(let scalar) where scalar.integerBits != nil: "\(value)::VARCHAR"
        default: quoted(text(value, type))
        }
    }

    private func extendedJSON(_ value: String, _ type: ParquetType) -> String {
        func wrapped(_ name: String, _ text: String) -> String { #"'{"$\#(name)":"' || (\#(text))::VARCHAR || '"}'"# }
        guard case .scalar(let scalar) = type else { return wrapped("numberDecimal", text(value, type)) }
        switch scalar {
        case .int64, .uint32: return wrapped("numberLong", value)
        case .uint64:
            let long = wrapped("numberLong", value)
            return "CASE WHEN \(value) <= \(Int64.max) THEN \(long) ELSE \(wrapped("numberDecimal", value)) END"
        case .float, .double:
            return wrapped(
                "numberDouble",
                "replace(replace(replace(\(value)::DOUBLE::VARCHAR, '-nan', 'nan'), 'nan', 'NaN'), 'inf', 'Infinity')"
            )
        case .blob: return #"'{"$binary":{"base64":"' || to_base64(\#(value)) || '","subType":"00"}}'"#
        case .uuid, .uuidText: return #"'{"$uuid":' || \#(quoted(value)) || '}'"#
        case .objectID: return #"'{"$oid":' || \#(quoted(value)) || '}'"#
        // A changed value must not end its document or its line. `json` reports what is wrong, but would undo escapes.
        case .extendedJSON:
            return
                #"CASE WHEN json_valid(\#(value)) THEN regexp_replace(\#(value), '[\r\n]', ' ', 'g') ELSE json(\#(value))::VARCHAR END"#
        case .date: return midnight(value)
        default: return scalar.isTimestamp ? timestamp(value, scalar) : plainJSON(value, type)
        }
    }

    private func quoted(_ text: String) -> String { "to_json((\(text))::VARCHAR)::VARCHAR" }
}

extension ParquetType.Scalar {
    package var isTimestamp: Bool {
        [.timestamp, .timestampNanoseconds, .localTimestamp, .localTimestampNanoseconds].contains(self)
    }

    /// CQL's symbol for the unit of a duration.
    var durationUnit: String? {
        [.seconds: "s", .milliseconds: "ms", .microseconds: "us", .nanoseconds: "ns", .months: "mo"][self]
    }

    /// The size of the smallest signed integer that holds its values; nil if it is no integer.
    package var integerBits: Int? {
        switch self {
        case .int8: 8
        case .int16, .uint8: 16
        case .int32, .uint16: 32
        case .int64, .uint32: 64
        case .uint64: 128
        default: nil
        }
    }
}
