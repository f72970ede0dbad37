// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Words

/// The operators for whole values. Each scores 1.
extension SearchCompiler {
    private static let types: String = "a boolean, an ObjectId, a number, a string, a date or a UUID"

    mutating func addEquals(_ options: SearchOptions) throws(DocumentError) {
        let path: [UInt8] = Array(try options.require("path", options.string("path")).utf8)
        let value: Field = try options.require("value", options.document.field("value"))
        guard let kind = DocumentWords.kind(of: value) else { throw options.wrong("value", needs: "null, \(Self.types)") }
        // As in MongoDB, nothing equals infinity or NaN here.
        let isComparable: Bool = value.value.asDouble?.isFinite != false
        try add(kind, at: [path]) { term in isComparable ? term(value).map { [WordRange($0)] } ?? [] : [] }
    }

    mutating func addIn(_ options: SearchOptions) throws(DocumentError) {
        let given: Field = try options.require("value", options.document.field("value"))
        let values: [Field] = given.elements.map(Array.init) ?? [given]
        guard let kind = values.first.flatMap(DocumentWords.kind), kind != .null,
            values.allSatisfy({ DocumentWords.kind(of: $0) == kind })
        else { throw options.wrong("value", needs: "one or more values of one type: \(Self.types)") }
        let paths: [[UInt8]] = try SearchPaths(options).resolved(among: knownPaths)
        try charge(128 * values.count * paths.count)
        try allocate((given.bytes.count + 128 * values.count) * paths.count)
        try add(kind, at: paths) { term in
            Set(values.compactMap(term)).sorted { $0.lexicographicallyPrecedes($1) }.map(WordRange.init)
        }
    }

    mutating func addRange(_ options: SearchOptions) throws(DocumentError) {
        func bound(_ open: String, _ closed: String) throws(DocumentError) -> (value: Field, isIncluded: Bool)? {
            guard options[open] == nil || options[closed] == nil else {
                throw SearchOptions.mistake("\(options.name) takes either \(open) or \(closed)")
            }
            let name: String = options[open] == nil ? closed : open
            guard options[name] != nil, let value = options.document.field(name) else { return nil }
            guard [.number, .date, .token, .objectID].contains(DocumentWords.kind(of: value)), !value.value.isNaN else {
                throw options.wrong(name, needs: "a number, a date, a string or an ObjectId")
            }
            // The term of a longer string ends in a hash, which has no order.
            if case let size = value.value.asString?.utf8.count ?? 0, size > WordTerm.valueSizeMax {
                throw SearchOptions.mistake(
                    "\(options.name).\(name) has \(size) bytes, but a bound may have \(WordTerm.valueSizeMax);"
                        + " compare longer strings in a $match after $search"
                )
            }
            return (value, name == closed)
        }
        let (low, given) = (try bound("gt", "gte"), try bound("lt", "lte"))
        guard let kind = (low ?? given).flatMap({ DocumentWords.kind(of: $0.value) }) else {
            throw SearchOptions.mistake("\(options.name) needs gt, gte, lt or lte")
        }
        guard given.map({ DocumentWords.kind(of: $0.value) == kind }) != false else {
            throw SearchOptions.mistake("\(options.name) needs bounds of one type")
        }
        // NaN is in no range.
        let high = given ?? (kind == .number ? (Field.wrapping(.double(.infinity), name: ""), true) : nil)
        let paths: [[UInt8]] = try SearchPaths(options).resolved(among: knownPaths)
        var rest: ArraySlice<[UInt8]> = paths[...]
        try add(kind, at: paths) { term in
            var range: WordRange = WordTerm.range(of: WordTerm.field(rest.removeFirst(), kind))
            if let low, let first = term(low.value) { range.lower = low.isIncluded ? first : WordRange(first).upper }
            if let high, let last = term(high.value) { range.upper = high.isIncluded ? WordRange(last).upper : last }
            return range.lower.lexicographicallyPrecedes(range.upper) ? [range] : []
        }
    }

    mutating func addExists(_ options: SearchOptions) throws(DocumentError) {
        let path: [UInt8] = Array(try options.require("path", options.string("path")).utf8)
        query.add(.term(path.withView { WordTerm.term($0, in: DocumentWords.presenceField) }))
    }

    /// Adds a clause for the documents that have one of some terms at one of some paths.
    ///
    /// - Parameter ranges: is called for each path in turn, with the means to make its terms.
    private mutating func add(
        _ kind: WordTerm.Kind,
        at paths: [[UInt8]],
        ranges: (_ term: (Field) -> [UInt8]?) -> [WordRange]
    ) throws(DocumentError) {
        var count: Int = 0
        for path in paths {
            let mapping: DocumentWords.Mapping = words.mappings.mapping(of: path) ?? DocumentWords.Mapping()
            guard kind != .token || mapping.values.contains(.token) else {
                throw SearchOptions.mistake("Path \(String(decoding: path, as: UTF8.self).excerpt) needs to be indexed as token")
            }
            let found: [WordRange] = ranges { [words] in words.term(of: $0, at: path, mapping) }
            query.add(found.count == 1 && found[0] == WordRange(found[0].lower) ? .term(found[0].lower) : .ranges(found))
            if kind == .number { query.addDoubt(about: WordTerm.field(path, .omission)) }
            count += kind == .number ? 2 : 1
            try checkSize()
        }
        if count != 1 { query.combine(count, matching: 1) }
        query.set(score: 1)
    }
}
