// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model
internal import Storage

/// A filter with its values known.
struct RowFilter: Sendable {
    enum Test: Sendable {
        /// `=` and `!=`; nil is null, which only conditions of IF may compare with.
        case equal([UInt8]?), notEqual([UInt8]?)
        case compare(Comparison, [UInt8]?)
        case anyOf([[UInt8]?]), noneOf([[UInt8]?])
        case contains([UInt8]), containsKey([UInt8]), notContains([UInt8]), notContainsKey([UInt8])
        case element(key: [UInt8], Comparison?, [UInt8]?)
        case elementIn(key: [UInt8], [[UInt8]?], isNegated: Bool)
        /// `LIKE 'prefix%'`.
        case prefix([UInt8])
        /// Any other `LIKE`: a token of the text matches one of the patterns, which are folded already.
        case like([LikeMatcher])
        case words(WordMatcher)
    }

    let column: ColumnSchema
    /// Its texts have gone through `analysis`.
    let test: Test
    /// What a row's texts go through before they are compared.
    private let analysis: TermAnalysis?
    /// The values of an IN in their order, if there are many: each row would be compared with all of them.
    private let sorted: [[UInt8]]?
    /// The least and the greatest value of an IN; nil in a condition.
    private var extremes: (low: [UInt8], high: [UInt8])?

    /// Puts the values of a request into a filter.
    ///
    /// - Parameter allowsNull: whether null may be compared with, as in IF; in WHERE it may not.
    init(
        _ filter: Filter,
        _ bindings: borrowing Bindings,
        allowsNull: Bool
    ) throws(CQLError) {
        try charge(16)
        column = filter.column
        analysis = filter.analysis
        let name = column.name
        let given: Test
        switch filter.test {
        case .equal(let expression):
            given = .equal(try Self.value(expression, name, bindings, allowsNull))
        case .notEqual(let expression):
            given = .notEqual(try Self.value(expression, name, bindings, allowsNull))
        case .compare(let comparison, let expression):
            let bound = try Self.value(expression, name, bindings, allowsNull)
            if allowsNull, column.type.isCollection, column.type.isMultiCell, bound == [0, 0, 0, 0] {
                let kind = column.type.kindName
                throw .invalid("Invalid comparison with an empty \(kind) for operator \"\(comparison.sign)\"")
            }
            given = .compare(comparison, try Self.comparable(bound, comparison))
        case .in(let expressions):
            given = .anyOf(try Self.values(expressions, name, bindings, allowsNull))
        case .notIn(let expressions):
            given = .noneOf(try Self.values(expressions, name, bindings, allowsNull))
        case .inList(let expression):
            given = .anyOf(try Self.elements(expression, name, bindings, allowsNull))
        case .contains(let expression):
            given = .contains(try Self.contained(expression, "CONTAINS", name, bindings, allowsNull))
        case .containsKey(let expression):
            given = .containsKey(try Self.contained(expression, "CONTAINS KEY", name, bindings, allowsNull))
        case .notInList(let expression):
            given = .noneOf(try Self.elements(expression, name, bindings, allowsNull))
        case .notContains(let expression):
            given = .notContains(try Self.contained(expression, "NOT CONTAINS", name, bindings, allowsNull))
        case .notContainsKey(let expression):
            given = .notContainsKey(try Self.contained(expression, "NOT CONTAINS KEY", name, bindings, allowsNull))
        case .like(let expression):
            guard let search = filter.search else { throw .notYet("LIKE on \(name) in this place") }
            given = try search.test(Self.required(expression, "value", name, bindings))
        case .words(let expression, let definition):
            given = .words(try WordMatcher(Self.required(expression, "value", name, bindings), definition, column: filter.column))
        case .element(let key, let comparison, let expression):
            let key = try Self.elementKey(key, filter.column, bindings, allowsNull)
            let wanted = try Self.value(expression, name, bindings, allowsNull, "map value")
            if let comparison { _ = try Self.comparable(wanted, comparison) }
            given = .element(key: key, comparison, wanted)
        case .elementIn(let key, let expressions, let isNegated):
            let key = try Self.elementKey(key, filter.column, bindings, allowsNull)
            let values = try Self.values(expressions, name, bindings, allowsNull)
            given = .elementIn(key: key, values, isNegated: isNegated)
        case .elementInList(let key, let expression):
            let key = try Self.elementKey(key, filter.column, bindings, allowsNull)
            let values = try Self.elements(expression, name, bindings, allowsNull)
            given = .elementIn(key: key, values, isNegated: false)
        }
        if let analysis = filter.analysis { test = try given.folded(by: analysis) } else { test = given }
        sorted = try test.sortedValues(column.type)
        guard !allowsNull, case .anyOf(let values) = test else { return }
        // Sorting what is in order already takes one pass.
        let known = try (sorted ?? values.compactMap(\.self)).meteredSorted { (left, right) throws(CQLError) in
            try filter.column.type.order(left, right) < 0
        }
        if let low = known.first, let high = known.last { extremes = (low, high) }
    }

    /// The values that came as one list.
    private static func elements(
        _ expression: Expression,
        _ name: String,
        _ bindings: borrowing Bindings,
        _ allowsNull: Bool
    ) throws(CQLError) -> [[UInt8]?] {
        if allowsNull, let elements = try expression.elementsWithNulls(bindings) { return elements }
        guard let list = try value(expression, name, bindings, allowsNull) else {
            throw .invalid("Invalid null list in IN condition")
        }
        let elements = try list.withView { (view) throws(CQLError) -> [[UInt8]] in
            try CQLType.elements(of: view).map(\.array)
        }
        return elements
    }

    /// - Parameter what: how messages call the value.
    private static func value(
        _ expression: Expression,
        _ name: String,
        _ bindings: borrowing Bindings,
        _ allowsNull: Bool,
        _ what: String = "value"
    ) throws(CQLError) -> [UInt8]? {
        guard allowsNull else { return try required(expression, what, name, bindings) }
        let evaluated = try expression.evaluate(bindings)
        if evaluated.isUnset { throw .invalid("Invalid 'unset' value in condition on \(name)") }
        return evaluated.array
    }

    private static func values(
        _ expressions: [Expression],
        _ name: String,
        _ bindings: borrowing Bindings,
        _ allowsNull: Bool
    ) throws(CQLError) -> [[UInt8]?] {
        var values: [[UInt8]?] = []
        for expression in expressions {
            try charge(16)
            // A marker that is left unset in the IN of a condition is no value at all.
            if allowsNull, try expression.evaluate(bindings).isUnset { continue }
            values.append(try value(expression, name, bindings, allowsNull))
        }
        return values
    }

    /// What a collection has to contain.
    private static func contained(
        _ expression: Expression,
        _ sign: String,
        _ name: String,
        _ bindings: borrowing Bindings,
        _ allowsNull: Bool
    ) throws(CQLError) -> [UInt8] {
        if let wanted = try Self.value(expression, name, bindings, allowsNull) { return wanted }
        throw .invalid("Invalid comparison with null for operator \"\(sign)\"")
    }

    /// The key of a map's element, or the index of a list's.
    private static func elementKey(
        _ expression: Expression,
        _ column: ColumnSchema,
        _ bindings: borrowing Bindings,
        _ allowsNull: Bool
    ) throws(CQLError) -> [UInt8] {
        guard allowsNull else { return try required(expression, column.type.keyName, column.name, bindings) }
        if let key = try Self.value(expression, column.name, bindings, allowsNull) { return key }
        throw .invalid("Invalid null value for \(column.type.kindName) element access")
    }

    private static func comparable(_ value: [UInt8]?, _ comparison: Comparison) throws(CQLError) -> [UInt8] {
        if let value { return value }
        throw .invalid("Invalid comparison with null for operator \"\(comparison.sign)\"")
    }

    /// A value that has to be there.
    private static func required(
        _ expression: Expression,
        _ what: String,
        _ name: String,
        _ bindings: borrowing Bindings
    ) throws(CQLError) -> [UInt8] {
        let evaluated = try expression.evaluate(bindings)
        guard let value = evaluated.array else {
            throw .invalid("Unsupported \(evaluated.isUnset ? "unset" : "null") \(what) for column \(name)")
        }
        return value
    }

    /// The same for a value that may be tested many times.
    func passes(_ value: ByteView?, _ index: inout CollectionIndex) throws(CQLError) -> Bool {
        try charge(16)
        index.testCount += 1
        guard let value, index.testCount > CollectionIndex.scansMax else { return try passes(value) }
        switch (test, column.type) {
        case (.contains(let wanted), _): return try index.contains(wanted, in: value, column.type, analysis)
        case (.containsKey(let key), .map(let keyType, _, _)): return try index.value(of: key, in: value, keyType: keyType, analysis) != nil
        case (.element(let key, _, _), .map(let keyType, let type, _)), (.elementIn(let key, _, _), .map(let keyType, let type, _)):
            return try passes(element: index.value(of: key, in: value, keyType: keyType, analysis), type)
        case (.element(let key, _, _), .list(let type, _)), (.elementIn(let key, _, _), .list(let type, _)):
            let elements: [[UInt8]] = try index.values(of: value, column.type)
            return try passes(element: Self.listIndex(key).flatMap { $0 < elements.count ? elements[$0] : nil }, type)
        default: return try passes(value)
        }
    }

    /// Whether a column's value passes.
    func passes(_ value: ByteView?) throws(CQLError) -> Bool {
        let type = column.type
        switch test {
        case .equal(let wanted): return try equal(value, wanted, type)
        case .notEqual(let unwanted): return try !equal(value, unwanted, type)
        case .compare(let comparison, let bound):
            guard let value, let bound else { return false }
            if let analysis { return comparison.holds(try type.order(analysis.fold(value), bound)) }
            return try bound.withView { (bound) throws(CQLError) in comparison.holds(try type.order(value, bound)) }
        case .anyOf(let wanted): return try isAny(value, of: wanted, type)
        case .noneOf(let unwanted):
            return value == nil ? false : try !isAny(value, of: unwanted, type)
        case .contains(let wanted): return try contains(wanted, in: value)
        case .notContains(let unwanted): return value == nil ? false : try !contains(unwanted, in: value)
        case .notContainsKey(let unwanted): return value == nil ? false : try element(unwanted, of: value).found == nil
        case .containsKey(let wanted): return try element(wanted, of: value).found != nil
        case .prefix(let prefix):
            guard let value else { return false }
            if prefix.count > ValueWork.smallSize { try charge(prefix.count / 32) }
            guard let analysis else { return prefix.withView { value.hasPrefix($0) } }
            return try analysis.fold(value).starts(with: prefix)
        case .like(let patterns):
            guard let value else { return false }
            return try matches(value, patterns)
        case .words(let matcher):
            guard let value else { return false }
            return try matcher.matches(value)
        case .element(let key, _, _), .elementIn(let key, _, _):
            let (element, type) = try self.element(key, of: value)
            return try passes(element: element, type)
        }
    }

    private func contains(_ wanted: [UInt8], in collection: ByteView?) throws(CQLError) -> Bool {
        guard let collection else { return false }
        switch column.type {
        case .list(let element, _), .set(let element, _):
            for found in try CQLType.elements(of: collection) where try equal(found, wanted, element) { return true }
        case .map(_, let element, _):
            for entry in try CQLType.entries(of: collection) where try equal(entry.value, wanted, element) { return true }
        default: break
        }
        return false
    }

    private func matches(_ text: ByteView, _ patterns: [LikeMatcher]) throws(CQLError) -> Bool {
        func isMatch(_ token: ByteView) throws(CQLError) -> Bool {
            if patterns.count > 1 { try charge(patterns.count) }
            for pattern in patterns where try pattern.matches(token) { return true }
            return false
        }
        guard let analysis else { return try isMatch(text) }
        try charge(analysis.work(on: text))
        var result: Result<Bool, CQLError> = .success(false)
        analysis.forEachToken(of: text) { token in
            if case .success(false) = result { result = Result { () throws(CQLError) in try isMatch(token) } }
        }
        return try result.get()
    }

    private func passes(element: [UInt8]?, _ type: CQLType) throws(CQLError) -> Bool {
        guard let element else { return try passes(element: nil as ByteView?, type) }
        return try element.withView { (view) throws(CQLError) in try passes(element: view, type) }
    }

    /// Whether the element that the test names passes.
    private func passes(element: ByteView?, _ type: CQLType) throws(CQLError) -> Bool {
        switch test {
        case .element(_, nil, let wanted): return try equal(element, wanted, type)
        case .element(_, let comparison?, let wanted):
            guard let element, let wanted else { return false }
            return try wanted.withView { (wanted) throws(CQLError) in comparison.holds(try type.order(element, wanted)) }
        case .elementIn(_, let wanted, let isNegated): return try isAny(element, of: wanted, type) != isNegated
        default: return false
        }
    }

    private static func listIndex(_ key: [UInt8]) throws(CQLError) -> Int? {
        guard let index = key.withView({ Int32(cql: $0) }) else { return nil }
        if index < 0 { throw .invalid("Invalid negative list index \(index)") }
        return Int(index)
    }

    /// The element of a map's key, a list's index or the path of a field's cell, and its type; nil if there is none.
    private func element(
        _ key: [UInt8],
        of value: ByteView?
    ) throws(CQLError) -> (found: ByteView?, type: CQLType) {
        switch column.type {
        case .map(let keyType, let valueType, _):
            guard let value else { return (nil, valueType) }
            for entry in try CQLType.entries(of: value) where try equal(entry.key, key, keyType) { return (entry.value, valueType) }
            return (nil, valueType)
        case .list(let element, _):
            guard let index = try Self.listIndex(key), let value else { return (nil, element) }
            let elements = try CQLType.elements(of: value)
            return (index < elements.count ? elements[index] : nil, element)
        case .userDefined(let type, _):
            guard let place = key.withView({ type.place(ofPath: $0) }) else { return (nil, .blob) }
            return (value?.field(place), type.types[place])
        default: return (nil, .blob)
        }
    }

    /// Whether a value is among those of an IN.
    private func isAny(_ value: ByteView?, of wanted: [[UInt8]?], _ type: CQLType) throws(CQLError) -> Bool {
        guard let sorted, value != nil || !type.isMultiCell else {
            for one in wanted where try equal(value, one, type) { return true }
            return false
        }
        guard let value else { return false }
        guard let analysis else { return try Self.isAny(value, of: sorted, type) }
        return try analysis.fold(value).withView { (value) throws(CQLError) in try Self.isAny(value, of: sorted, type) }
    }

    private static func isAny(_ value: ByteView, of sorted: [[UInt8]], _ type: CQLType) throws(CQLError) -> Bool {
        try sorted.search { (one) throws(CQLError) in try one.withView { (one) throws(CQLError) in try type.order(one, value) } } != nil
    }

    private func equal(_ value: ByteView?, _ wanted: [UInt8]?, _ type: CQLType) throws(CQLError) -> Bool {
        guard let value, let wanted else {
            // An empty collection of cells is null.
            if type.isCollection, type.isMultiCell, value == nil, let wanted { return wanted == [0, 0, 0, 0] }
            return value == nil && wanted == nil
        }
        if let analysis { return try analysis.fold(value) == wanted }
        return try wanted.withView { (wanted) throws(CQLError) in try type.order(value, wanted) == 0 }
    }
}

extension RowFilter.Test {
    /// The same test of texts that an index folds.
    fileprivate func folded(by analysis: TermAnalysis) throws(CQLError) -> RowFilter.Test {
        func fold(_ value: [UInt8]) throws(CQLError) -> [UInt8] {
            try value.withView(analysis.checkMarks)
            return try value.withView(analysis.fold)
        }
        switch self {
        case .equal(let value): return .equal(try value.map(fold))
        case .compare(let comparison, let value): return .compare(comparison, try value.map(fold))
        case .anyOf(let values): return .anyOf(try values.map { (value) throws(CQLError) in try value.map(fold) })
        case .contains(let value): return .contains(try fold(value))
        case .containsKey(let value): return .containsKey(try fold(value))
        case .prefix(let value): return .prefix(try fold(value))
        // Indexes that answer the others fold nothing.
        default: return self
        }
    }

    /// The values of an IN in the order of their type; nil if there are few, or null is among them.
    fileprivate func sortedValues(_ type: CQLType) throws(CQLError) -> [[UInt8]]? {
        let values: [[UInt8]?]
        switch self {
        case .anyOf(let wanted), .noneOf(let wanted): values = wanted
        default: return nil
        }
        let known = values.compactMap(\.self)
        guard values.count > 8, known.count == values.count else { return nil }
        return try known.meteredSorted { (left, right) throws(CQLError) in try type.order(left, right) < 0 }
    }
}

extension RowFilter {
    /// Between what a regular column's value lies in every row that passes; nil when nothing is known of
    /// it.
    var bounds: ColumnBounds? {
        // What nodes have counted says nothing of the sum, and bytes nothing of texts that are changed to be compared.
        if column.type == .counter || analysis != nil { return nil }
        switch test {
        case .equal(let value?): return ColumnBounds(column, low: value, high: value)
        case .compare(.less, let value?), .compare(.lessOrEqual, let value?):
            return ColumnBounds(column, low: nil, high: value)
        case .compare(.greater, let value?), .compare(.greaterOrEqual, let value?):
            return ColumnBounds(column, low: value, high: nil)
        case .anyOf: return extremes.flatMap { ColumnBounds(column, low: $0.low, high: $0.high) }
        // No text has that byte.
        case .prefix(let value): return ColumnBounds(column, low: value, high: value + [0xFF])
        default: return nil
        }
    }
}

extension CQLType {
    /// How messages call what names an element of the collection.
    fileprivate var keyName: String {
        if case .map = self { return "map key" }
        return "list index"
    }

    /// How messages call a collection.
    fileprivate var kindName: String {
        switch self {
        case .map: "map"
        case .set: "set"
        default: "list"
        }
    }
}
