// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

extension SelectPlanner {
    /// A call of a function or operator among selectors, whose types are known.
    mutating func compile(
        _ function: GenericFunction,
        of operands: [Term],
        _ term: Term
    ) throws(CQLError) -> (Selector, CQLType) {
        try function.checkCount(operands.count, term.position)
        if case .similarity = function { return try compileSimilarity(function, of: operands, term) }
        let (arguments, types) = try compileArguments(operands) { operand, before in
            operand.isConstant || operand.isNull ? function.argumentType(after: before) : nil
        }
        let resolved = try function.resolved(types, operands, term.position)
        return (.call(resolved, arguments), resolved.resultType)
    }

    /// The arguments of a function among selectors, and their types.
    ///
    /// - Parameter constantType: the type of an argument that is a constant, after others of these types; nil for one that is
    ///   compiled as a selector, which says its type itself.
    mutating func compileArguments(
        _ terms: [Term],
        constantType: (_ argument: Term, _ before: [CQLType]) throws(CQLError) -> CQLType?
    ) throws(CQLError) -> ([Selector], [CQLType]) {
        var arguments: [Selector] = []
        var types: [CQLType] = []
        for term in terms {
            if let type = try constantType(term, types) {
                let value = try compiler.compile(term, as: type, for: "[selection]")
                arguments.append(.constant(value))
                types.append(type)
                continue
            }
            let (selector, type) = try compile(term)
            arguments.append(selector)
            types.append(type)
        }
        return (arguments, types)
    }
}

extension ExpressionCompiler {
    /// A call of a function or operator among values: what doesn't say its type is of the wanted one.
    mutating func compile(
        _ function: GenericFunction,
        of operands: [Term],
        as type: CQLType,
        for name: String,
        _ term: Term
    ) throws(CQLError) -> Expression {
        try function.checkCount(operands.count, term.position)
        try refuseAmbiguous(function, operands, type, term)
        var arguments: [Expression] = []
        var types: [CQLType] = []
        for (index, operand) in operands.enumerated() {
            var wanted = function.argumentType(after: types)
            if wanted == nil { wanted = try operand.ownType(self.types, references) }
            if wanted == nil { wanted = try function.vectorType(of: operands, at: index, self.types) }
            if wanted == nil, function.takesOtherType { wanted = try operand.impliedType(self.types) }
            let argumentType = wanted ?? type
            arguments.append(try compile(operand, as: argumentType, for: "arg\(index)(system.\(function.functionName))"))
            types.append(argumentType)
        }
        let resolved = try function.resolved(types, operands, term.position)
        guard let result = resolved.result(for: type) else {
            throw .invalid("\(term.position) Type error: cannot assign result of \(SelectorName.of(term)) (type"
                + " \(resolved.resultType)) to \(name) (type \(type))")
        }
        return .call(result, arguments)
    }

    /// `CAST(x AS type)` among values, where `x` has to say its type itself.
    mutating func compileCast(
        _ inner: Term,
        _ reference: TypeReference,
        as type: CQLType,
        for name: String,
        _ term: Term
    ) throws(CQLError) -> Expression {
        let target = try reference.resolved(types)
        var from = try inner.ownType(types, references)
        if from == nil, case .literal(let literal) = inner.form { from = literal.naturalType }
        guard let from else {
            throw .invalid("\(term.position) Ambiguous call to function system.cast_as_\(target): use type casts to"
                + " disambiguate")
        }
        guard Cast.isPossible(from: from, to: target) else {
            throw .invalid("\(term.position) \(from) cannot be cast to \(target)")
        }
        guard target.isAssignable(to: type) else {
            throw .invalid("\(term.position) Type error: cannot assign result of function system.cast_as_\(target) (type"
                + " \(target)) to \(name) (type \(type))")
        }
        return .cast(try compile(inner, as: from, for: "arg0(system.cast_as_\(target))"), from: from, to: target)
    }

    /// Refuses a marker beside an operator where numbers of several types could stand.
    private func refuseAmbiguous(
        _ function: GenericFunction,
        _ operands: [Term],
        _ type: CQLType,
        _ term: Term
    ) throws(CQLError) {
        guard case .operation(let sign) = function, type.isNumeric, type != .tinyint,
            operands.contains(where: \.isMarker), references == nil || !operands.contains(where: \.isOnlySelected)
        else { return }
        throw .invalid("\(term.position) Ambiguous '\(sign.rawValue)' operation with args"
            + " \(SelectorName.of(operands[0])) and \(SelectorName.of(operands[1])): use type hint to"
            + " disambiguate, example '(int) ?'")
    }
}

extension Term {
    var isNull: Bool {
        if case .null = form { true } else { false }
    }

    var isMarker: Bool {
        if case .marker = form { true } else { false }
    }

    /// The type of which the term is wherever it stands; nil if its place decides.
    ///
    /// - Parameter types: the user-defined ones that it may name.
    func ownType(_ types: UserTypes, _ references: LetReferences? = nil) throws(CQLError) -> CQLType? {
        switch form {
        case .column, .field, .element: return try references?.type(of: self)
        case .typeHint(let type, _), .cast(_, let type): return try type.resolved(types)
        case .literal(let literal) where literal.kind == .duration: return .duration
        case .call(let call):
            let name = call.name.name.name
            if GenericFunction.named(name) == .floor, let time = call.arguments.first {
                let type = try time.ownType(types, references)
                return type == .timeuuid ? .timestamp : type
            }
            return ScalarFunction.named(name, arguments: call.arguments.count)?.resultType
        case .arithmetic(let left, let sign, let right):
            guard let type = try left.ownType(types, references) else { return nil }
            if let other = try right.ownType(types, references) { return GenericFunction.resultType(of: sign, type, other) ?? type }
            // A whole number and a constant with a point are of the type that their place wants.
            if case .literal(let literal) = right.form, !literal.kind.fits(type) { return nil }
            return type
        case .negation(let inner): return try inner.ownType(types, references)
        case .tuple(let elements) where elements.count == 1: return try elements[0].ownType(types, references)
        default: return nil
        }
    }

    /// The type of a constant, or of a list, set or map of constants, where nothing else says it; nil for other terms without one.
    ///
    /// - Parameter types: the user-defined ones that it may name.
    fileprivate func impliedType(_ types: UserTypes) throws(CQLError) -> CQLType? {
        if let type = try ownType(types) { return type }
        switch form {
        case .literal(let literal): return literal.naturalType
        case .list(let elements): return try Self.impliedType(of: elements, types).map { .list($0, frozen: true) }
        case .set(let elements): return try Self.impliedType(of: elements, types).map { .set($0, frozen: true) }
        case .map(let entries):
            guard let key = try Self.impliedType(of: entries.map(\.key), types),
                let value = try Self.impliedType(of: entries.map(\.value), types)
            else { return nil }
            return .map(key, value, frozen: true)
        default: return nil
        }
    }

    /// That of the first of several terms that has one.
    private static func impliedType(of terms: [Term], _ types: UserTypes) throws(CQLError) -> CQLType? {
        for term in terms {
            if let type = try term.impliedType(types) { return type }
        }
        return nil
    }
}

extension FunctionCall {
    /// Refuses functions of other keyspaces than `system`, in which all are that there are.
    func checkKeyspace(_ position: SourcePosition) throws(CQLError) {
        guard let keyspace = name.keyspace?.name, keyspace != "system" else { return }
        throw .invalid("\(position) Unknown function '\(keyspace).\(name.name.name)'; user-defined functions aren't supported")
    }
}
