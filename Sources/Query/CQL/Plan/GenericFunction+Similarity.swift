// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

extension GenericFunction {
    /// Refuses arguments of a similarity that aren't vectors of floats, or not of as many.
    func checkVectors(_ types: [CQLType], _ terms: [Term], _ position: SourcePosition) throws(CQLError) {
        for (type, term) in zip(types, terms) {
            if case .vector(.float, _) = type { continue }
            throw .invalid("\(position) Function system.\(title) requires a float vector argument, but found argument"
                + " \(SelectorName.of(term)) of type \(type)")
        }
        guard Set(types).count == 1 else {
            let found = types.map(\.description).joined(separator: " and ")
            throw .invalid("\(position) All arguments must have the same vector dimensions, but they are of types \(found)")
        }
    }

    /// The type of an argument of a similarity that is a list, a bind marker or null; nil for other arguments, which say
    /// theirs, and of other functions.
    ///
    /// - Parameter other: the type of the other argument, as far as it says it by itself.
    func vectorType(of term: Term, beside other: CQLType?) -> CQLType? {
        guard case .similarity = self else { return nil }
        switch term.form {
        case .list(let elements): return CQLType(vectorOf: .float, dimension: elements.count)
        case .marker, .null: return other
        default: return nil
        }
    }

    /// The same among values, where `types` are the user-defined ones that arguments may name.
    func vectorType(of operands: [Term], at index: Int, _ types: UserTypes) throws(CQLError) -> CQLType? {
        guard case .similarity = self else { return nil }
        let other = operands[1 - index]
        let known = try other.ownType(types)
        return vectorType(of: operands[index], beside: known ?? vectorType(of: other, beside: nil))
    }
}

extension SelectPlanner {
    /// A similarity of what is selected.
    ///
    /// Markers and null are of the type of the other argument, which may be behind them.
    mutating func compileSimilarity(
        _ function: GenericFunction,
        of operands: [Term],
        _ term: Term
    ) throws(CQLError) -> (Selector, CQLType) {
        var compiled: [(selector: Selector, type: CQLType)?] = []
        for operand in operands {
            if operand.isMarker || operand.isNull {
                compiled.append(nil)
                continue
            }
            let (selector, type) = try compile(operand, as: function.vectorType(of: operand, beside: nil))
            compiled.append((selector: selector, type: type))
        }
        guard let known = compiled.compactMap({ $0?.type }).first else { throw untyped(term) }
        var arguments: [Selector] = []
        var types: [CQLType] = []
        for (index, operand) in operands.enumerated() {
            if let (selector, type) = compiled[index] {
                arguments.append(selector)
                types.append(type)
                continue
            }
            let place = "arg\(index)(system.\(function.functionName))"
            arguments.append(.constant(try compiler.compile(operand, as: known, for: place)))
            types.append(known)
        }
        let resolved = try function.resolved(types, operands, term.position)
        return (.call(resolved, arguments), resolved.resultType)
    }
}
