// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// A value of a row that `LET` has read.
struct LetReference: Sendable {
    enum Step: Sendable {
        case field(Int)
        /// Of a collection of this type.
        case element(Expression, of: CQLType)
    }

    /// The index of the `LET`.
    let row: Int
    /// The index among the selected columns; nil for the row itself, which is null if it does not exist.
    var column: Int?
    var steps: [Step] = []
    var type: CQLType = .boolean

    /// - Parameter values: those of its row; nil if that does not exist.
    func value(in values: [[UInt8]?]?, _ bindings: borrowing Bindings) throws(CQLError) -> [UInt8]? {
        guard let values else { return nil }
        guard let column else { return ValueCoding.boolean(true) }
        let bindings: Bindings = copy bindings
        var value: [UInt8]? = values[column]
        for step in steps {
            guard let whole = value else { break }
            switch step {
            case .field(let place): value = try Expression.field(.constant(whole), place).evaluate(bindings).array
            case .element(let key, let type):
                value = try whole.withView { (view) throws(CQLError) in try Self.element(key, of: view, type, bindings) }
            }
        }
        return value
    }

    private static func element(
        _ key: Expression,
        of collection: ByteView,
        _ type: CQLType,
        _ bindings: borrowing Bindings
    ) throws(CQLError) -> [UInt8]? {
        guard case .list = type else {
            return try CollectionPart(collection: "a reference", type: type, isElement: true, from: key, to: key)
                .value(in: collection, bindings)
        }
        guard let index = try key.evaluate(bindings).withView({ $0.flatMap { Int32(cql: $0) } }) else {
            throw .invalid("Invalid null or unset value for the list index of a reference")
        }
        let elements: [ByteView] = try CQLType.elements(of: collection)
        return elements.indices.contains(Int(index)) ? elements[Int(index)].array : nil
    }
}

/// Resolves the references of a transaction while it is planned.
///
/// Each becomes a bind marker behind the client's, so expressions and writes evaluate it like any other value.
final class LetReferences {
    private let markerCount: Int
    private var indices: [String: Int] = [:]
    private(set) var selects: [SelectPlan] = []
    private(set) var all: [LetReference] = []

    init(after markerCount: Int) { self.markerCount = markerCount }

    func define(_ name: Identifier, as select: SelectPlan) throws(CQLError) {
        guard indices.updateValue(selects.count, forKey: name.name) == nil else {
            throw .invalid("The name '\(name.name)' has already been used by a LET assignment.")
        }
        selects.append(select)
    }

    /// The table of the row that a term refers to; nil if it is no reference.
    func table(of term: Term) -> TableSchema? {
        switch term.form {
        case .column(let name): indices[name.name].map { selects[$0].table }
        case .field(let inner, _), .element(let inner, _): table(of: inner)
        default: nil
        }
    }

    func type(of term: Term) throws(CQLError) -> CQLType { try resolve(term) { (_, _) throws(CQLError) in .null }.type }

    /// Adds a reference, and returns the marker that stands for it.
    func add(_ term: Term, _ compiler: inout ExpressionCompiler) throws(CQLError) -> (value: Expression, type: CQLType) {
        let reference: LetReference = try resolve(term) { (key, type) throws(CQLError) in
            try compiler.compileWhole(key, as: type, for: "key(\(SelectorName.of(term)))")
        }
        all.append(reference)
        return (.marker(markerCount + all.count - 1, reference.type), reference.type)
    }

    private func resolve(_ term: Term, key compile: (Term, CQLType) throws(CQLError) -> Expression) throws(CQLError) -> LetReference
    {
        switch term.form {
        case .column(let name):
            guard let row = indices[name.name] else { throw .invalid("Cannot resolve reference to tuple '\(name.name)'.") }
            return LetReference(row: row)
        case .field(let inner, let name):
            var reference: LetReference = try resolve(inner, key: compile)
            if reference.column == nil {
                let columns: [ColumnSpecification] = selects[reference.row].columns.columns
                try charge(columns.count)
                guard let column = columns.firstIndex(where: { $0.name == name.name }) else {
                    throw .invalid("Column '\(name.name)' does not exist in tuple '\(SelectorName.of(inner))'.")
                }
                (reference.column, reference.type) = (column, columns[column].type)
                return reference
            }
            guard case .userDefined(let type, _) = reference.type, let place = type.place(of: name.name) else {
                throw .invalid("\(name.position) \(SelectorName.of(inner)) of type \(reference.type) has no field \(name.name)")
            }
            reference.steps.append(.field(place))
            reference.type = type.types[place]
            return reference
        case .element(let inner, let key):
            var reference: LetReference = try resolve(inner, key: compile)
            let types: (key: CQLType, value: CQLType)
            switch reference.type {
            case .map(let key, let value, _): types = (key, value)
            case .set(let element, _): types = (element, element)
            case .list(let element, _): types = (.int, element)
            default: throw .invalid("\(term.position) Invalid element access: \(SelectorName.of(inner)) is not a collection")
            }
            reference.steps.append(.element(try compile(key, types.key), of: reference.type))
            reference.type = types.value
            return reference
        default: throw .invalid("\(term.position) \(SelectorName.of(term)) is not a reference to a column, a field or an element")
        }
    }
}

extension ExpressionCompiler {
    /// A reference as a value of `type`.
    mutating func compile(
        reference term: Term,
        _ references: LetReferences,
        as type: CQLType,
        for name: String
    ) throws(CQLError) -> Expression {
        let (value, own): (Expression, CQLType) = try references.add(term, &self)
        if case .column(let row) = term.form {
            throw .invalid("\(term.position) the reference '\(row.name)' must specify a column to be used as a value")
        }
        guard own.isAssignable(to: type) else {
            throw .invalid("\(term.position) cannot assign \(SelectorName.of(term)) of type \(own) to \(name) of type \(type)")
        }
        return value
    }
}
