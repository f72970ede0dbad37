// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// A term with its type known: what remains is to put in the values of a request.
indirect enum Expression: Sendable {
    case null
    case constant([UInt8])
    /// A bind marker by its index; the type checks what comes.
    case marker(Int, CQLType)
    /// A bind marker for a type with sets or maps inside that are one value: they are put in order.
    case orderedMarker(Int, CQLType)
    /// A field of a tuple.
    case field(Expression, Int)
    case list([Expression])
    /// Elements of a type, none of them null.
    case vector([Expression], of: CQLType)
    /// Elements that are put in the type's order, without doubles.
    case set([Expression], CQLType)
    case map([(key: Expression, value: Expression)], CQLType)
    case tuple([Expression])
    /// The fields of a user-defined type, which are null where they are unset if each is a cell.
    case fields([Expression], UserType, areCells: Bool)
    case call(ScalarFunction, [Expression])
    /// `CAST(x AS type)`.
    case cast(Expression, from: CQLType, to: CQLType)
    /// What a JSON text stands for, as a value of the type.
    case json(Expression, CQLType)
    /// A column of the object that a marker of INSERT JSON stands for.
    case jsonColumn(marker: Int, JSONColumn)
}

/// What an expression gave. A view lives as long as the request's values.
enum Evaluated {
    case bytes([UInt8])
    case view(ByteView)
    case null
    case unset

    /// Calls `body` with the bytes; nil for null and unset.
    func withView<R, E: Error>(_ body: (ByteView?) throws(E) -> R) throws(E) -> R {
        switch self {
        case .bytes(let bytes):
            return try bytes.withView { (view) throws(E) -> R in try body(view) }
        case .view(let view): return try body(view)
        case .null, .unset: return try body(nil)
        }
    }

    /// A copy of the bytes; nil for null and unset.
    var array: [UInt8]? { withView { $0?.array } }

    var isUnset: Bool {
        if case .unset = self { return true }
        return false
    }
}

/// The values of a request by bind marker, in memory that somebody else keeps.
///
/// Not an array: each request hands them on several times, and would count references each time.
struct MarkerValues {
    private let places: UnsafeBufferPointer<BoundValue>

    /// - Parameter places: stay as they are as long as this is used.
    init(_ places: UnsafeBufferPointer<BoundValue>) { self.places = places }

    /// Those of a statement without markers.
    static var none: MarkerValues { MarkerValues(UnsafeBufferPointer(start: nil, count: 0)) }

    var count: Int { places.count }

    subscript(marker: Int) -> BoundValue {
        invariant(marker >= 0 && marker < places.count, "a bind marker without a value")
        return places[marker]
    }
}

/// What a request brings along: its values by marker and its time.
struct Bindings {
    /// The value of each bind marker.
    let values: MarkerValues
    /// The write timestamp unless the statement says another, in microseconds since 1970.
    var timestamp: Int64
    /// The time for expiry, in seconds since 1970.
    let now: Int64
    /// Random bits and the clock for functions like `uuid()`.
    let functions: FunctionContext
    /// The objects of INSERT JSON that have been read, by marker: as many columns ask for each. Nil: each reads it anew.
    var jsonRows: UnsafeMutablePointer<[Int: JSONRow]>?
    /// As `QueryLimits` has it.
    var keyBytesMax: Int = CombinationSize.bytesMax

    /// The time for expiry that a request gives, if it does: its bits are a number without a sign.
    static func now(givenAs seconds: Int32?) -> Int64? { seconds.map { Int64(UInt32(bitPattern: $0)) } }

    /// The same for a part of the request whose turn comes at `time`, in microseconds since 1970.
    func at(_ time: Int64, random: RepeatedRandom? = nil) -> Bindings {
        Bindings(
            values: values,
            timestamp: timestamp,
            now: now,
            functions: FunctionContext(random: random ?? functions.random, microseconds: time),
            jsonRows: jsonRows,
            keyBytesMax: keyBytesMax
        )
    }
}

extension Expression {
    /// The value under `bindings`.
    func evaluate(_ bindings: borrowing Bindings) throws(CQLError) -> Evaluated {
        switch self {
        case .null: return .null
        case .constant(let bytes):
            if bytes.count > ValueWork.smallSize { try charge(bytes.count / 32) }
            return .bytes(bytes)
        case .marker(let index, let type):
            guard index < bindings.values.count else {
                throw .invalid("a value is missing for bind marker \(index + 1)")
            }
            switch bindings.values[index] {
            case .null: return .null
            case .unset: return .unset
            case .value(let view):
                if view.count > ValueWork.smallSize { try charge(view.count / (type.isComposed ? 4 : 32)) }
                if let reason = type.validate(view) { throw .invalid(reason) }
                return .view(view)
            }
        case .orderedMarker(let index, let type):
            let value = try Expression.marker(index, type).evaluate(bindings)
            guard case .view(let view) = value else { return value }
            return .bytes(try type.ordered(view))
        case .field(let tuple, let index): return try Self.field(index, of: tuple, bindings)
        case .list(let elements):
            guard let values = try Self.required(elements, bindings) else { return .unset }
            return .bytes(ValueCoding.collection(values))
        case .vector(let elements, let type): return .bytes(try Self.vector(elements, type, bindings))
        case .set(let elements, let type):
            guard let values = try Self.required(elements, bindings) else { return .unset }
            return .bytes(ValueCoding.collection(try Self.sortedUnique(values, type)))
        case .map(let entries, let keyType):
            return try Self.map(entries, keyType, bindings)
        case .tuple(let fields):
            var values: [[UInt8]?] = []
            for (index, field) in fields.enumerated() {
                values.append(try field.part(bindings, "tuple field number \(index)"))
            }
            return .bytes(ValueCoding.tuple(values))
        case .fields(let fields, let type, let areCells): return try Self.fields(fields, type, areCells, bindings)
        case .call(let function, let arguments):
            var values: [[UInt8]?] = []
            for argument in arguments {
                values.append(try argument.part(bindings, "argument in call to function \(function.title)"))
            }
            guard let result = try function.call(values, bindings.functions) else { return .null }
            return .bytes(result)
        case .cast(let inner, let from, let to):
            guard let value = try inner.part(bindings, "argument in call to function cast_as_\(to)") else { return .null }
            return try Cast.convert(value, from: from, to: to).map { .bytes($0) } ?? .null
        case .json(let text, let type):
            guard let text = try text.part(bindings, "argument in call to function from_json") else { return .null }
            return try JSONValue.value(in: text, of: type).map { .bytes($0) } ?? .null
        case .jsonColumn(let marker, let column): return try column.value(ofMarker: marker, bindings)
        }
    }

    /// The elements of a list that a marker stands for; nil when there is no marker or no list.
    ///
    /// Unlike in other lists, null may be among what a condition compares with. Where keys are named, it is refused with the
    /// name of its column.
    func elementsWithNulls(_ bindings: borrowing Bindings) throws(CQLError) -> [[UInt8]?]? {
        var elements: [[UInt8]?] = []
        return try forEachElement(bindings) { elements.append($0?.array) } ? elements : nil
    }

    /// The same without copies; false in place of nil. An element is valid during its call.
    func forEachElement(_ bindings: borrowing Bindings, _ body: (ByteView?) -> Void) throws(CQLError) -> Bool {
        let place: (index: Int, type: CQLType)
        switch self {
        case .marker(let index, let type), .orderedMarker(let index, let type): place = (index, type)
        default: return false
        }
        guard case .list(let element, _) = place.type, place.index < bindings.values.count,
            case .value(let list) = bindings.values[place.index]
        else { return false }
        try charge(list.count)
        func parse<R>(_ step: () throws(MalformedBytes) -> R) throws(CQLError) -> R {
            do throws(MalformedBytes) { return try step() } catch { throw .invalid("malformed collection: \(error)") }
        }
        var reader = try parse { () throws(MalformedBytes) in try ElementReader(collection: list) }
        let hasOrderedParts = element.hasOrderedParts
        while !reader.isAtEnd {
            let view = try parse { () throws(MalformedBytes) in try reader.next() }
            if let view, let reason = element.validate(view) { throw .invalid(reason) }
            if let view, hasOrderedParts { try element.ordered(view).withView { body($0) } } else { body(view) }
        }
        return true
    }

    /// The value of what another is made of, and so can't be left as it is; nil for null.
    private func part(
        _ bindings: borrowing Bindings,
        _ name: @autoclosure () -> String
    ) throws(CQLError) -> [UInt8]? {
        try charge(8)
        let value = try evaluate(bindings)
        if value.isUnset { throw .invalid("Invalid unset value for \(name())") }
        return value.array
    }

    private static func fields(
        _ fields: [Expression],
        _ type: UserType,
        _ areCells: Bool,
        _ bindings: borrowing Bindings
    ) throws(CQLError) -> Evaluated {
        var values: [[UInt8]?] = []
        try charge(8 * fields.count)
        for (place, field) in fields.enumerated() {
            let value = try field.evaluate(bindings)
            if value.isUnset, !areCells {
                let name = type.fields[place].name
                throw .invalid("Invalid unset value for field '\(name)' of user defined type \(type.name)")
            }
            values.append(value.array)
        }
        return .bytes(ValueCoding.tuple(values))
    }

    private static func field(
        _ index: Int,
        of tuple: Expression,
        _ bindings: borrowing Bindings
    ) throws(CQLError) -> Evaluated {
        let value = try tuple.evaluate(bindings)
        if value.isUnset { return .unset }
        return try value.withView { (view) throws(CQLError) -> Evaluated in
            guard let view else { return .null }
            var reader = ElementReader(tuple: view)
            do throws(MalformedBytes) {
                var skipped = 0
                while !reader.isAtEnd {
                    let field = try reader.next()
                    if skipped == index { return field.map { .bytes($0.array) } ?? .null }
                    skipped += 1
                }
            } catch {
                throw .invalid("malformed tuple: \(error)")
            }
            return .null
        }
    }

    /// The elements of a collection, which can't be null.
    ///
    /// Nil if one is unset: as in Cassandra, the whole collection is then.
    private static func required(
        _ elements: [Expression],
        _ bindings: borrowing Bindings
    ) throws(CQLError) -> [[UInt8]]? {
        var values: [[UInt8]] = []
        try charge(8 * elements.count)
        values.reserveCapacity(elements.count)
        for element in elements {
            let evaluated = try element.evaluate(bindings)
            if evaluated.isUnset { return nil }
            guard let value = evaluated.array else { throw .invalid("null is not supported inside collections") }
            values.append(value)
        }
        return values
    }

    private static func vector(
        _ elements: [Expression],
        _ type: CQLType,
        _ bindings: borrowing Bindings
    ) throws(CQLError) -> [UInt8] {
        var values: [[UInt8]] = []
        try charge(8 * elements.count)
        values.reserveCapacity(elements.count)
        for element in elements {
            guard let value = try element.evaluate(bindings).array else { throw .nullInVector }
            values.append(value)
        }
        guard let vector = ValueCoding.vector(values, of: type) else { throw .nullInVector }
        return vector
    }

    static func sortedUnique(_ values: [[UInt8]], _ type: CQLType) throws(CQLError) -> [[UInt8]] {
        let sorted = try values.meteredSorted { (a, b) throws(CQLError) in try type.order(a, b) < 0 }
        var unique: [[UInt8]] = []
        for value in sorted {
            if let last = unique.last, try type.order(last, value) == 0 { continue }
            unique.append(value)
        }
        return unique
    }

    private static func map(
        _ entries: [(key: Expression, value: Expression)],
        _ keyType: CQLType,
        _ bindings: borrowing Bindings
    ) throws(CQLError) -> Evaluated {
        guard let keys = try required(entries.map(\.key), bindings) else {
            throw .invalid("unset value is not supported for map keys")
        }
        guard let values = try required(entries.map(\.value), bindings) else { return .unset }
        var sorted: [(key: [UInt8], value: [UInt8])] = []
        for (key, value) in zip(keys, values) { sorted.append((key, value)) }
        return .bytes(ValueCoding.map(try sortedUnique(sorted, keyType)))
    }

    /// Entries in the keys' order; of a key that is given twice, the last counts.
    static func sortedUnique(
        _ entries: [(key: [UInt8], value: [UInt8])],
        _ type: CQLType
    ) throws(CQLError) -> [(key: [UInt8], value: [UInt8])] {
        let sorted = try entries.meteredSorted { (a, b) throws(CQLError) in try type.order(a.key, b.key) < 0 }
        var unique: [(key: [UInt8], value: [UInt8])] = []
        for entry in sorted {
            if let last = unique.last, try type.order(last.key, entry.key) == 0 { unique.removeLast() }
            unique.append(entry)
        }
        return unique
    }
}

extension CQLType {
    /// `compare` of owned values.
    func compare(_ a: [UInt8], _ b: [UInt8]) -> Int {
        a.withView { a in b.withView { b in compare(a, b) } }
    }

    /// Whether values have sets or maps inside (or are such), whose order the client may have wrong.
    var hasOrderedParts: Bool {
        switch self {
        case .set, .map: true
        case .list(let element, _), .vector(let element, _): element.hasOrderedParts
        case .tuple(let types): types.contains(where: \.hasOrderedParts)
        case .userDefined(let type, _): type.types.contains(where: \.hasOrderedParts)
        default: false
        }
    }

    /// Whether a value that comes with a request must be put in order: cells are sorted anyway.
    var needsOrdering: Bool {
        guard isMultiCell else { return hasOrderedParts }
        switch self {
        case .set(let element, _), .list(let element, _): return element.hasOrderedParts
        case .map(let key, let value, _): return key.hasOrderedParts || value.hasOrderedParts
        case .userDefined: return hasOrderedParts
        default: return false
        }
    }

    /// The value with its sets and maps in order, without doubles.
    func ordered(_ value: ByteView) throws(CQLError) -> [UInt8] {
        try CQL.charge(8 + value.count / 32)
        switch self {
        case .set(let element, _):
            var values: [[UInt8]] = []
            for view in try CQLType.elements(of: value) { values.append(try element.ordered(view)) }
            return ValueCoding.collection(try Expression.sortedUnique(values, element))
        case .list(let element, _) where element.hasOrderedParts:
            var values: [[UInt8]] = []
            for view in try CQLType.elements(of: value) { values.append(try element.ordered(view)) }
            return ValueCoding.collection(values)
        case .vector(let element, let dimension) where element.hasOrderedParts:
            var values: [[UInt8]] = []
            for view in try CQLType.elements(of: value, element, dimension) { values.append(try element.ordered(view)) }
            return ValueCoding.vector(values, of: element) ?? value.array
        case .map(let keyType, let valueType, _):
            var entries: [(key: [UInt8], value: [UInt8])] = []
            for entry in try CQLType.entries(of: value) {
                entries.append((try keyType.ordered(entry.key), try valueType.ordered(entry.value)))
            }
            return ValueCoding.map(try Expression.sortedUnique(entries, keyType))
        case .tuple, .userDefined:
            guard hasOrderedParts, let types = fieldTypes else { return value.array }
            var fields: [[UInt8]?] = []
            var reader = ElementReader(tuple: value)
            do throws(MalformedBytes) {
                for type in types where !reader.isAtEnd {
                    guard let field = try reader.next() else {
                        fields.append(nil)
                        continue
                    }
                    fields.append(try? type.ordered(field))
                }
            } catch {
                throw .invalid("malformed tuple: \(error)")
            }
            return ValueCoding.tuple(fields)
        default: return value.array
        }
    }

    /// The serialized values inside of a list or set.
    static func elements(of collection: ByteView) throws(CQLError) -> [ByteView] {
        try CQL.charge(8 + collection.count / 4)
        do throws(MalformedBytes) {
            return try elements(left: ElementReader(collection: collection))
        } catch {
            throw .invalid("malformed collection: \(error)")
        }
    }

    /// The serialized values inside of a vector.
    static func elements(of vector: ByteView, _ type: CQLType, _ dimension: Int) throws(CQLError) -> [ByteView] {
        try CQL.charge(8 + vector.count / 4)
        do throws(MalformedBytes) {
            return try elements(left: ElementReader(vector: vector, of: type, dimension: dimension))
        } catch {
            throw .invalid("malformed vector: \(error)")
        }
    }

    private static func elements(left: ElementReader) throws(MalformedBytes) -> [ByteView] {
        var reader = left
        var elements: [ByteView] = []
        while !reader.isAtEnd {
            guard let element = try reader.next() else {
                throw MalformedBytes(offset: 0, expected: "no null inside of a collection")
            }
            elements.append(element)
        }
        return elements
    }

    /// The serialized keys and values inside of a map.
    static func entries(of map: ByteView) throws(CQLError) -> [(key: ByteView, value: ByteView)] {
        try CQL.charge(8 + map.count / 4)
        do throws(MalformedBytes) {
            var reader = try ElementReader(map: map)
            var entries: [(key: ByteView, value: ByteView)] = []
            while !reader.isAtEnd {
                guard let key = try reader.next(), let value = try reader.next() else {
                    throw MalformedBytes(offset: 0, expected: "no null inside of a map")
                }
                entries.append((key, value))
            }
            return entries
        } catch {
            throw .invalid("malformed map: \(error)")
        }
    }
}

extension CQLError {
    /// The statement can't be executed as it is (code 0x2200).
    static func invalid(_ message: String) -> CQLError { CQLError(.invalid, message) }

    /// A vector has all its elements.
    static var nullInVector: CQLError { .invalid("null is not supported inside vectors") }

    /// Something that this version of Tholos doesn't have.
    static func notYet(_ what: String) -> CQLError {
        CQLError(.invalid, "\(what) is not supported")
    }
}
