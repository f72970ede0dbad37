// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// Gives terms their types, and collects what the bind markers stand for.
struct ExpressionCompiler {
    let keyspace: String
    let table: String
    /// What markers stand for, by index, as far as their places are known: in a batch, only those of one
    /// of its statements.
    private(set) var markers: [Int: ColumnSpecification] = [:]
    /// The column or other place that each marker stands for, whatever the marker's own name.
    private(set) var receivers: [Int: String] = [:]
    /// The columns that `token(…)` takes values of.
    var partitionKey: [ColumnSchema] = []
    /// The ids of those whose decimals are stored in their shortest form: a view's that are clustering columns of its table.
    var canonicalKeyColumns: [UInt32] = []
    /// The user-defined types that type hints may name.
    let types: UserTypes
    /// Set in a transaction.
    var references: LetReferences?

    init(keyspace: String, table: String, types: UserTypes = .none) {
        self.keyspace = keyspace
        self.table = table
        self.types = types
    }

    /// The term as a value of `type` for the place `name` (a column or `[limit]` and the like).
    mutating func compile(
        _ term: Term,
        as type: CQLType,
        for name: String
    ) throws(CQLError) -> Expression {
        let referenceCount = references?.all.count
        let value = try compileForm(of: term, as: type, for: name)
        guard references?.all.count != referenceCount, type == .varint, try term.ownType(types, references) != .varint
        else { return value }
        // A view finds its partitions by their bytes, so a number of fixed width must become as short as a varint is.
        return .cast(value, from: .bigint, to: .varint)
    }

    private mutating func compileForm(of term: Term, as type: CQLType, for name: String) throws(CQLError) -> Expression {
        try charge(32)
        switch term.form {
        case .null: return .null
        case .marker(let marker):
            note(marker, type, name)
            return type.needsOrdering
                ? .orderedMarker(marker.index, type) : .marker(marker.index, type)
        case .literal(let literal):
            // A prepared statement means the moment of each execution.
            if type == .timestamp, literal.isNow { return .call(.currentTimestamp, []) }
            return .constant(try Self.constant(literal, type, name))
        case .list(let elements): return try compileList(elements, type, name, term)
        case .set(let elements): return try compileSet(elements, type, name, term)
        case .map(let entries): return try compileMap(entries, type, name, term)
        case .tuple(let elements): return try compileTuple(elements, type, name, term)
        case .call(let call): return try compileCall(call, type, name, term)
        case .typeHint(let hint, let inner):
            let hinted = try hint.resolved(types)
            // Of a marker drivers are told what its place is, and a constant that may be of both types is of that of its place.
            let isOfPlace = inner.isMarker || inner.isLiteral(of: hinted, and: type)
            guard hinted.isAssignable(to: type) || isOfPlace && hinted.counts(type) else {
                throw .invalid(
                    "\(term.position) cannot assign a value of type \(hinted) to \(name)"
                        + " of type \(type)"
                )
            }
            // A varint has as few bytes as it needs, whatever it is said to be.
            let wanted = type == .varint || isOfPlace ? type : hinted
            // The hint doesn't say whether it is for a frozen collection.
            return try compileWhole(inner, as: wanted, for: name)
        case .negation(let inner): return try compile(.negation, of: [inner], as: type, for: name, term)
        case .arithmetic(let left, let sign, let right):
            return try compile(.operation(sign), of: [left, right], as: type, for: name, term)
        case .cast(let inner, let target): return try compileCast(inner, target, as: type, for: name, term)
        case .userType(let entries): return try compileFields(entries, type, name, term)
        case .column, .field, .element, .slice, .countRows: return try compileSelector(term, as: type, for: name)
        }
    }

    private mutating func compileSelector(_ term: Term, as type: CQLType, for name: String) throws(CQLError) -> Expression {
        if let references { return try compile(reference: term, references, as: type, for: name) }
        switch term.form {
        case .column(let column):
            throw .invalid("\(column.position) column '\(column.name)' cannot be used as a value")
        default:
            throw .invalid("\(term.position) a selector cannot be used as a value for \(name)")
        }
    }

    /// The same for what is one value even if the type's elements are cells, as what a column is compared with.
    ///
    /// Cells are sorted when they are written, so `compile` leaves a marker's value for them as it comes. Here it is put in
    /// order: drivers send the elements of sets and maps in any.
    mutating func compileWhole(
        _ term: Term,
        as type: CQLType,
        for name: String
    ) throws(CQLError) -> Expression {
        let compiled = try compile(term, as: type, for: name)
        guard case .marker(let marker, let markerType) = compiled, markerType.hasOrderedParts else { return compiled }
        return .orderedMarker(marker, markerType)
    }

    /// Takes note of what a marker stands for.
    mutating func note(_ marker: BindMarker, _ type: CQLType, _ name: String) {
        receivers[marker.index] = name
        markers[marker.index] = ColumnSpecification(
            keyspace: keyspace,
            table: table,
            name: marker.name ?? name,
            type: type
        )
    }

    // MARK: Literals

    /// The serialized value of a literal.
    static func constant(
        _ literal: Literal,
        _ type: CQLType,
        _ name: String
    ) throws(CQLError) -> [UInt8] {
        guard literal.kind.fits(type) else {
            throw .invalid(
                "\(literal.position) Invalid \(literal.kind.title) constant (\(literal.text))"
                    + " for \"\(name)\" of type \(type)"
            )
        }
        let size: Int = literal.text.utf8.count
        try charge(type.isNumeric ? ValueWork.ofDigits(size) : size / (type == .text ? 16 : 2))
        switch (literal.kind, type) {
        case (.string, .text), (.string, .ascii):
            let bytes = [UInt8](literal.text.utf8)
            if type == .ascii, bytes.contains(where: { $0 > 127 }) {
                throw .invalid("\(literal.position) Invalid ASCII character in string literal"
                    + " (for \"\(name)\")")
            }
            if let reason = bytes.withView({ type.validate($0) }) {
                throw .invalid("\(literal.position) \(reason) (for \"\(name)\")")
            }
            return bytes
        // No text is the value without bytes.
        case (.string, .timestamp) where literal.text.isEmpty, (.string, .inet) where literal.text.isEmpty: return []
        default: break
        }
        do throws(ValueParseError) {
            return try type.parse(joined: literal.text)
        } catch {
            throw .invalid("\(literal.position) \(type.refusal(of: error.text)): expected \(error.expected)"
                + " (for \"\(name)\" of type \(type))")
        }
    }

    // MARK: Collections

    private mutating func compileList(
        _ elements: [Term],
        _ type: CQLType,
        _ name: String,
        _ term: Term
    ) throws(CQLError) -> Expression {
        switch type {
        case .list(let element, _): return .list(try compileElements(elements, element, name, "list"))
        case .vector(let element, let dimension):
            guard elements.count == dimension else {
                throw .invalid("\(term.position) Invalid vector literal for \(name) of type \(type); expected \(dimension)"
                    + " elements, but given \(elements.count)")
            }
            return .vector(try compileElements(elements, element, name, "vector"), of: element)
        default: throw .invalid("\(term.position) Invalid list literal for \(name) of type \(type)")
        }
    }

    private mutating func compileElements(
        _ elements: [Term],
        _ type: CQLType,
        _ name: String,
        _ kind: String
    ) throws(CQLError) -> [Expression] {
        var compiled: [Expression] = []
        for item in elements {
            try Self.check(item, type, "Invalid \(kind) literal for \(name): value")
            compiled.append(try compile(item, as: type, for: "value(\(name))"))
        }
        return compiled
    }

    private mutating func compileSet(
        _ elements: [Term],
        _ type: CQLType,
        _ name: String,
        _ term: Term
    ) throws(CQLError) -> Expression {
        if case .map(let key, _, _) = type, elements.isEmpty { return .map([], key) }
        guard case .set(let element, _) = type else {
            throw .invalid("\(term.position) Invalid set literal for \(name) of type \(type)")
        }
        return .set(try compileElements(elements, element, name, "set"), element)
    }

    private mutating func compileMap(
        _ entries: [MapEntry],
        _ type: CQLType,
        _ name: String,
        _ term: Term
    ) throws(CQLError) -> Expression {
        guard case .map(let key, let value, _) = type else {
            throw .invalid("\(term.position) Invalid map literal for \(name) of type \(type)")
        }
        var compiled: [(key: Expression, value: Expression)] = []
        for entry in entries {
            try Self.check(entry.key, key, "Invalid map literal for \(name): key")
            try Self.check(entry.value, value, "Invalid map literal for \(name): value")
            compiled.append(
                (
                    try compile(entry.key, as: key, for: "key(\(name))"),
                    try compile(entry.value, as: value, for: "value(\(name))")
                )
            )
        }
        return .map(compiled, key)
    }

    private mutating func compileTuple(
        _ elements: [Term],
        _ type: CQLType,
        _ name: String,
        _ term: Term
    ) throws(CQLError) -> Expression {
        guard case .tuple(let types) = type else {
            if elements.count == 1 { return try compile(elements[0], as: type, for: name) }
            throw .invalid("\(term.position) Invalid tuple type literal for \(name) of type \(type)")
        }
        guard elements.count <= types.count else {
            throw .invalid(
                "\(term.position) Invalid tuple literal for \(name): too many elements. Type \(type) expects"
                    + " \(types.count) but got \(elements.count)"
            )
        }
        var compiled: [Expression] = []
        for (index, element) in elements.enumerated() {
            if case .literal(let literal) = element.form, !literal.kind.fits(types[index]) {
                throw .invalid("\(element.position) Invalid tuple literal for \(name): component \(index) is not of type"
                    + " \(types[index])")
            }
            compiled.append(try compile(element, as: types[index], for: "\(name)[\(index)]"))
        }
        return .tuple(compiled)
    }

    /// A value of a user-defined type; fields that aren't named are null.
    private mutating func compileFields(
        _ entries: [FieldEntry],
        _ type: CQLType,
        _ name: String,
        _ term: Term
    ) throws(CQLError) -> Expression {
        guard case .userDefined(let definition, _) = type else {
            throw .invalid("\(term.position) Invalid user type literal for \(name) of type \(type)")
        }
        try charge(definition.types.count)
        var fields = [Expression](repeating: .null, count: definition.types.count)
        for entry in entries {
            let place = try definition.place(ofEntry: entry)
            let fieldName = entry.field.name
            let fieldType = definition.types[place]
            if case .literal(let literal) = entry.value.form, !literal.kind.fits(fieldType) {
                throw .invalid("\(term.position) Invalid user type literal for \(name): field \(fieldName) is not of type"
                    + " \(fieldType)")
            }
            fields[place] = try compile(entry.value, as: fieldType, for: "\(name).\(fieldName)")
        }
        return .fields(fields, definition, areCells: type.isMultiCell)
    }

    /// Refuses a constant in a collection that can't be one of its elements; `place` says which, and begins the sentence.
    private static func check(_ term: Term, _ type: CQLType, _ place: @autoclosure () -> String) throws(CQLError) {
        guard case .literal(let literal) = term.form, !literal.kind.fits(type) else { return }
        throw .invalid("\(term.position) \(place()) \(SelectorName.of(term)) is not of type \(type)")
    }

    // MARK: Functions

    private mutating func compileCall(
        _ call: FunctionCall,
        _ type: CQLType,
        _ name: String,
        _ term: Term
    ) throws(CQLError) -> Expression {
        try call.checkKeyspace(term.position)
        let functionName = call.name.name.name
        guard !Aggregate.functionNames.contains(functionName.lowercased()) else {
            throw .invalid("\(term.position) Aggregation functions are not supported in the where"
                + " clause or as a value: \(functionName)")
        }
        if functionName == "token" { return try compileToken(call, type, name, term) }
        if ["fromjson", "from_json"].contains(functionName.lowercased()), call.arguments.count == 1 {
            return .json(try compile(call.arguments[0], as: .text, for: "arg0(system.\(functionName))"), type)
        }
        if let function = GenericFunction.named(functionName) {
            return try compile(function, of: call.arguments, as: type, for: name, term)
        }
        guard let function = ScalarFunction.named(functionName, arguments: call.arguments.count)
        else {
            throw ScalarFunction.missing(functionName, arguments: call.arguments.count, at: term.position)
        }
        guard let result = function.result(for: type) else {
            throw .invalid(
                "\(term.position) type error: the result of \(functionName) cannot be assigned"
                    + " to \(name) of type \(type)"
            )
        }
        var arguments: [Expression] = []
        var types: [CQLType] = []
        for (index, argument) in call.arguments.enumerated() {
            let argumentType = try result.argumentType(index, of: argument)
            types.append(argumentType)
            arguments.append(
                try compile(argument, as: argumentType, for: "arg\(index)(system.\(functionName))")
            )
        }
        try result.check(types, term.position)
        return .call(result.resolved(types), arguments)
    }

    /// `token(…)` of values: the token that they have as a partition key.
    private mutating func compileToken(
        _ call: FunctionCall,
        _ type: CQLType,
        _ name: String,
        _ term: Term
    ) throws(CQLError) -> Expression {
        let function = ScalarFunction.token(isComposite: partitionKey.count > 1)
        guard let result = function.result(for: type) else {
            throw .invalid(
                "\(term.position) type error: the result of token cannot be assigned to \(name)"
                    + " of type \(type)"
            )
        }
        guard call.arguments.count == partitionKey.count else {
            let (required, provided) = (partitionKey.count, call.arguments.count)
            throw ScalarFunction.wrongCount("token", required: required, provided: provided, at: term.position)
        }
        var arguments: [Expression] = []
        for (argument, column) in zip(call.arguments, partitionKey) {
            // Not the column's name, by which drivers take a value for that of the key.
            let value = try compile(argument, as: column.type, for: "arg\(arguments.count)(system.token)")
            arguments.append(canonicalKeyColumns.contains(column.id) ? value.canonical(column.type) : value)
        }
        return .call(result, arguments)
    }
}

extension Literal {
    /// Whether it is `'now'`, which as a timestamp is the moment of the statement.
    fileprivate var isNow: Bool { kind == .string && text.lowercased() == "now" }
}

extension Term {
    /// Whether it is a constant that can be a value of either type.
    fileprivate func isLiteral(of one: CQLType, and other: CQLType) -> Bool {
        guard case .literal(let literal) = form else { return false }
        return literal.kind.fits(one) && literal.kind.fits(other)
    }
}

extension Literal.Kind {
    /// The name of the kind of constant in messages.
    var title: String {
        switch self {
        case .string: "STRING"
        case .integer: "INTEGER"
        case .float: "FLOAT"
        case .boolean: "BOOLEAN"
        case .duration: "DURATION"
        case .uuid: "UUID"
        case .blob: "HEX"
        }
    }

    /// Whether a constant written this way can be a value of `type`.
    func fits(_ type: CQLType) -> Bool {
        switch (self, type) {
        case (.string, .text), (.string, .ascii), (.string, .timestamp), (.string, .date),
            (.string, .time), (.string, .inet):
            true
        case (.integer, .tinyint), (.integer, .smallint), (.integer, .int), (.integer, .bigint),
            (.integer, .varint), (.integer, .decimal), (.integer, .float), (.integer, .double),
            (.integer, .counter), (.integer, .timestamp), (.integer, .date), (.integer, .time):
            true
        case (.float, .float), (.float, .double), (.float, .decimal): true
        case (.boolean, .boolean), (.duration, .duration), (.blob, .blob): true
        case (.uuid, .uuid), (.uuid, .timeuuid): true
        // Its fields in a text; a single one may be a number and the like.
        case (.blob, .tuple): false
        case (_, .tuple): true
        default: false
        }
    }
}

extension CQLType {
    /// What a marker for the index or key of an element stands for, in a collection called `name`.
    func elementPlace(in name: String) -> String {
        switch self {
        case .list: "idx(\(name))"
        case .set: "value(\(name))"
        default: "key(\(name))"
        }
    }

    /// Says that a constant isn't a value of this type, in the words that users know from Cassandra.
    func refusal(of text: String) -> String {
        let digits = text.hasPrefix("-") ? text.dropFirst() : text[...]
        let isNumber = !digits.isEmpty && digits.utf8.allSatisfy { Lexer.isDigit($0) }
        return switch self {
        case .date where isNumber: "Unable to make unsigned int (for date) from: '\(text)'"
        case .time where isNumber: "Unable to make long (for time) from: '\(text)'"
        case .timestamp where isNumber: "Unable to make long (for date) from: '\(text)'"
        case .int: "Unable to make int from '\(text)'"
        case .varint: "unable to make int from '\(text)'"
        case .bigint, .counter: "Unable to make long from '\(text)'"
        case .smallint: "Unable to make short from '\(text)'"
        case .tinyint: "Unable to make byte from '\(text)'"
        case .float, .double, .boolean: "Unable to make \(self) from '\(text)'"
        case .decimal: "unable to make BigDecimal from '\(text)'"
        case .blob: "cannot parse '\(text.hasPrefix("0x") ? text.dropFirst(2) : text[...])' as hex bytes"
        case .timeuuid where UUID(text) != nil: "TimeUUID supports only version 1 UUIDs"
        case .uuid, .timeuuid: "Unable to make UUID from '\(text)'"
        case .inet: "Unable to make inet address from '\(text)'"
        case .timestamp: "Unable to parse a date/time from '\(text)'"
        case .date: "Unable to coerce '\(text)' to a formatted date (long)"
        case .time: "Unable to coerce '\(text)' to a formatted time (long)"
        case .duration: "Unable to convert '\(text)' to a duration"
        default: "'\(text)' isn't a valid \(self)"
        }
    }

    /// Whether a number that is said to be of this type may stand for a date, as its day, or for a time, as its nanoseconds.
    ///
    /// Not any value of the type: it may have no bytes, or more nanoseconds than a day.
    fileprivate func counts(_ other: CQLType) -> Bool { (self, other) == (.int, .date) || (self, other) == (.bigint, .time) }

    /// Whether a value of this type may stand where `other` is wanted.
    func isAssignable(to other: CQLType) -> Bool {
        if self == other || frozen == other.frozen { return true }
        switch (self, other) {
        case (.ascii, .text), (.timeuuid, .uuid): return true
        // Both are 64 bits, and as many milliseconds.
        case (.bigint, .timestamp), (.timestamp, .bigint): return true
        // Their bytes are a varint's too.
        case (.int, .varint), (.bigint, .varint): return true
        case (_, .blob): return !isCollection
        default: return false
        }
    }
}

extension UserType {
    /// The place of the field that an entry of a literal names.
    func place(ofEntry entry: FieldEntry) throws(CQLError) -> Int {
        try charge(types.count)
        if let place = place(of: entry.field.name) { return place }
        throw .invalid("\(entry.field.position) Unknown field '\(entry.field.name)' in value of user defined type \(name)")
    }
}

extension TypeReference {
    /// The type that is meant.
    ///
    /// - Parameter types: the user-defined ones that it may name.
    func resolved(_ types: UserTypes, isInFrozen: Bool = false) throws(CQLError) -> CQLType {
        switch form {
        case .scalar(let type): return type
        case .list(let element):
            let type = try element.resolved(types, isInFrozen: isInFrozen)
            return try collection(.list(type, frozen: isInFrozen), of: [type])
        case .set(let element):
            let type = try element.resolved(types, isInFrozen: isInFrozen)
            return try collection(.set(type, frozen: isInFrozen), of: [type])
        case .map(let key, let value):
            let keyType = try key.resolved(types, isInFrozen: isInFrozen)
            let valueType = try value.resolved(types, isInFrozen: isInFrozen)
            return try collection(.map(keyType, valueType, frozen: isInFrozen), of: [keyType, valueType])
        case .tuple(let elements):
            var fields: [CQLType] = []
            for element in elements { fields.append(try element.resolved(types, isInFrozen: true)) }
            return try checked(.tuple(fields))
        case .frozen(let inner):
            let type = try inner.resolved(types, isInFrozen: true)
            guard type.isComposed else {
                // Cassandra finds this when it parses, and drivers have another exception for it.
                throw CQLError(
                    .syntax,
                    "\(position) frozen<> is only allowed on collections, tuples, and user-defined"
                        + " types (got \(type))"
                )
            }
            return type
        case .vector(let element, let dimension): return try vector(of: element, dimension, types)
        case .named(let name): return .userDefined(try types.type(name), frozen: isInFrozen)
        case .custom(let name):
            if let type = CQLType.scalar(ofClass: name) { return type }
            throw .notYet("the custom type '\(name)'")
        }
    }

    private func vector(
        of element: TypeReference,
        _ dimension: Literal,
        _ types: UserTypes
    ) throws(CQLError) -> CQLType {
        let type = try element.resolved(types, isInFrozen: true)
        if type == .counter { throw .invalid("\(position) counters are not allowed inside vectors") }
        let count = Int(dimension.text) ?? .max
        guard count > 0 else {
            throw .invalid("\(position) vectors may only have positive dimensions; given \(dimension.text)")
        }
        guard let vector = CQLType(vectorOf: type, dimension: count) else {
            throw .invalid("\(position) vectors may have at most \(CQLType.valuesMax) elements; given \(dimension.text)")
        }
        return try checked(vector)
    }

    /// Refuses types of which one value alone would take too much memory.
    private func checked(_ type: CQLType) throws(CQLError) -> CQLType {
        guard type.hasTooManyValues else { return type }
        throw .invalid("\(position) values may have at most \(CQLType.valuesMax) elements, with those of the vectors inside of"
            + " them")
    }

    /// A collection, if it can be one of such elements: what is inside of collections must be frozen.
    private func collection(_ type: CQLType, of elements: [CQLType]) throws(CQLError) -> CQLType {
        for element in elements where element.isMultiCell {
            let kind = element == .counter ? "Counters" : element.isUserDefined ? "Non-frozen UDTs" : "Non-frozen collections"
            throw .invalid("\(position) \(kind) are not allowed inside collections: \(type)")
        }
        return type
    }
}
