// SPDX-License-Identifier: Apache-2.0

internal import BSON

extension Value {
    /// A copy that does not keep the rest of its document in memory.
    var detached: Value {
        switch self {
        case .document(let document): .document(document.detached)
        case .array(let elements): .array(elements.map(\.detached))
        case .codeWithScope(let code, let scope): .codeWithScope(code, scope.detached)
        default: self
        }
    }
}

/// `$min` and `$max`, which ignore null.
final class ExtremeAccumulator: SelectingAccumulator {
    private let sign: Int
    private let collator: (any Collator)?
    private var best: Value?
    private(set) var size = 0

    private init(sign: Int, _ context: QueryContext) {
        self.sign = sign
        collator = context.collator
    }

    static func minimum(_ context: QueryContext) -> any Accumulator { ExtremeAccumulator(sign: -1, context) }
    static func maximum(_ context: QueryContext) -> any Accumulator { ExtremeAccumulator(sign: 1, context) }

    func add(_ value: Value?) throws {
        guard let value = value.nonNull, best.map({ value.compare($0, collator: collator).signum() == sign }) ?? true else {
            return
        }
        best = value.detached
        size = try ValueLimits.size(of: value)
    }

    var keptCount: Int { 1 }

    func key(of value: Value?, at _: Int) throws -> [UInt8]? {
        guard let value = value.nonNull else { return nil }
        var key: [UInt8] = []
        try OrderedKey.meteredAppend(value, descending: sign > 0, collator: collator, to: &key)
        return key
    }

    func state() -> [Value] { [result()] }

    func result() -> Value { best ?? .null }
}

/// `$first` and `$last`.
final class EndAccumulator: Accumulator {
    private let keepsFirst: Bool
    private var kept: Value?
    private(set) var size = 0

    private init(keepsFirst: Bool) { self.keepsFirst = keepsFirst }

    static func first(_: QueryContext) -> any Accumulator { EndAccumulator(keepsFirst: true) }
    static func last(_: QueryContext) -> any Accumulator { EndAccumulator(keepsFirst: false) }

    func add(_ value: Value?) throws {
        if keepsFirst, kept != nil { return }
        kept = value?.detached ?? .null
        size = try ValueLimits.size(of: value)
    }

    var retention: Retention? { keepsFirst ? .first : .last }

    func state() -> [Value] { kept.map { [$0] } ?? [] }

    func result() -> Value { kept ?? .null }
}

/// `$push`, `$addToSet`, `$concatArrays` and `$setUnion`.
final class ListAccumulator: Accumulator {
    /// The name of an accumulator that takes arrays and collects their elements.
    private let flattens: String?
    private var distinct: ValueSet?
    private var elements: [Value] = []
    private var valueSize = 0
    var size: Int { (valueSize + 32 * elements.count) * (distinct == nil ? 1 : 2) }

    private init(flattens: String? = nil, distinctIn context: QueryContext? = nil) {
        self.flattens = flattens
        distinct = context.map { ValueSet(collator: $0.collator) }
    }

    static func push(_: QueryContext) -> any Accumulator { ListAccumulator() }
    static func addToSet(_ context: QueryContext) -> any Accumulator { ListAccumulator(distinctIn: context) }
    static func concatArrays(_: QueryContext) -> any Accumulator { ListAccumulator(flattens: "$concatArrays") }
    static func setUnion(_ context: QueryContext) -> any Accumulator { ListAccumulator(flattens: "$setUnion", distinctIn: context) }

    func add(_ value: Value?) throws {
        guard let value else { return }
        guard let flattens else { return try append(value.detached) }
        guard let elements = value.asArray else { throw DocumentError(.typeMismatch, flattens, needs: "arrays", got: value) }
        for element in elements { try append(element.detached) }
    }

    private func append(_ value: Value) throws {
        guard distinct?.insert(value).isNew != false else { return }
        valueSize += try ValueLimits.size(of: value, depth: 1)
        try ValueLimits.checkTotalSize(valueSize)
        elements.append(value)
    }

    var retention: Retention? { flattens != nil ? nil : distinct == nil ? .all : .distinct }

    func state() -> [Value] { flattens == nil ? elements : elements.map { [$0] } }

    func result() -> Value { .array(elements) }
}

/// `$mergeObjects`.
final class MergeAccumulator: Accumulator {
    private let notDocument: ErrorCode
    private var merged = MergedDocument()
    var size: Int { 2 * merged.size }

    private init(notDocument: ErrorCode) { self.notDocument = notDocument }

    static func expression(_: QueryContext) -> any Accumulator { MergeAccumulator(notDocument: 40400) }
    static func group(_: QueryContext) -> any Accumulator { MergeAccumulator(notDocument: 5_911_200) }

    func add(_ value: Value?) throws {
        guard let value = value.nonNull else { return }
        guard let document = value.asDocument else {
            throw DocumentError(notDocument, "$mergeObjects", needs: "documents", got: value)
        }
        for field in document { try merged.set(field.name, to: field.value.detached) }
    }

    func state() throws -> [Value] { [try result()] }

    func result() throws -> Value { .document(try merged.document()) }
}

/// `$firstN`, `$lastN`, `$minN` and `$maxN`.
final class SelectionAccumulator: SelectingAccumulator {
    enum Kind {
        case first, last, least, greatest

        var parameters: Parameters {
            let notDocument: ErrorCode = self == .first || self == .last ? 5_787_801 : 5_787_900
            return Parameters(["input": 5_787_907, "n": 5_787_906], notDocument: notDocument, unknown: 5_787_901)
        }
    }

    private let kind: Kind
    private let collator: (any Collator)?
    private var selected: TopK<Value>
    private var added = 0
    var size: Int { selected.size }

    init(_ kind: Kind, count: Int, collator: (any Collator)?) {
        self.kind = kind
        self.collator = collator
        selected = TopK(count: count)
    }

    var keptCount: Int { selected.count }

    func key(of value: Value?, at position: Int) throws -> [UInt8]? {
        guard let ranked = kind == .first || kind == .last ? .integer(position) : value.nonNull else { return nil }
        var key: [UInt8] = []
        // Not metered for memory, since merging states must not be stopped for that.
        try charge(ordering: 64 + ValueLimits.shallowSize(of: ranked), collator: collator)
        OrderedKey.append(ranked, descending: kind == .last || kind == .greatest, collator: collator, to: &key)
        return key
    }

    func add(_ value: Value?) throws {
        added += 1
        guard let key = try key(of: value, at: added), selected.admits(key) else { return }
        try selected.insert(value?.detached ?? .null, key: key, size: ValueLimits.size(of: value))
    }

    func state() throws -> [Value] { kind == .last ? try selected.sorted().reversed() : try selected.sorted() }

    func result() throws -> Value { .array(try state()) }
}

/// `$top`, `$topN`, `$bottom` and `$bottomN`.
///
/// Each value is a pair of a sort key and an output.
final class RankingAccumulator: SelectingAccumulator {
    enum End { case top, bottom }

    private let end: End
    private let givesArray: Bool
    private var selected: TopK<Value>
    var size: Int { selected.size }

    init(_ end: End, count: Int?) {
        self.end = end
        givesArray = count != nil
        selected = TopK(count: count ?? 1)
    }

    var keptCount: Int { selected.count }

    func key(of value: Value?, at _: Int) -> [UInt8]? {
        guard case .binary(_, var key)? = value?.asArray?.first else { return nil }
        if end == .bottom { OrderedKey.invert(&key, from: 0) }
        return key
    }

    func add(_ value: Value?) throws {
        guard let key = key(of: value, at: 0), selected.admits(key), let output = value?.asArray?.last else { return }
        try selected.insert(output.detached, key: key, size: ValueLimits.size(of: output))
    }

    func state() throws -> [Value] {
        try selected.sortedWithKeys().map { [.binary(subtype: 0, end == .bottom ? $0.key.map(~) : $0.key), $0.element] }
    }

    func result() throws -> Value {
        let outputs = end == .top ? try selected.sorted() : try selected.sorted().reversed()
        return givesArray ? .array(outputs) : outputs.first ?? .null
    }
}
