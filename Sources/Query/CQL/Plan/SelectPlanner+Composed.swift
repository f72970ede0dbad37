// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

/// Lists, sets, maps, tuples and user-defined types of what is selected, as in `SELECT (a, b), [a, 1]`, and their fields.
extension SelectPlanner {
    /// A selector where a value of type `type` is wanted: lists and the like, which don't say theirs, go by it.
    mutating func compile(_ term: Term, as type: CQLType?) throws(CQLError) -> (Selector, CQLType) {
        switch term.form {
        case .list, .set, .map, .userType: return try compileComposed(term, as: type)
        case .tuple(let parts) where parts.count != 1: return try compileComposed(term, as: type)
        default: return try compile(term)
        }
    }

    private mutating func compileComposed(_ term: Term, as wanted: CQLType?) throws(CQLError) -> (Selector, CQLType) {
        let (terms, types) = try parts(of: term, as: wanted)
        var selected: [(selector: Selector, type: CQLType)?] = []
        for (part, type) in zip(terms, types) { selected.append(try compilePart(part, as: type)) }
        let isTuple = if case .tuple = term.form { true } else { false }
        if !isTuple, wanted == nil, let first = selected.compactMap({ $0?.type }).first {
            // The others are of the type of the first one that says it.
            for index in selected.indices {
                guard let type = selected[index]?.type else {
                    selected[index] = try compilePart(terms[index], as: first)
                    continue
                }
                guard type.isAssignable(to: first) else { throw mismatch(terms[index], first) }
            }
        }
        let known = selected.compactMap { $0 }
        guard known.count == terms.count, let first = known.first?.type else { throw untyped(term) }
        let type: CQLType
        if let wanted {
            type = wanted
        } else if isTuple {
            type = .tuple(known.map { $0.type })
        } else if case .set = term.form {
            type = .set(first, frozen: true)
        } else {
            type = .list(first, frozen: true)
        }
        let function = ScalarFunction.generic(.composed, of: known.map { $0.type }, result: type)
        return (.call(function, known.map { $0.selector }), type)
    }

    /// The parts of a literal and their types, as far as that of the whole says them; keys and values of a map alternate.
    private func parts(of term: Term, as wanted: CQLType?) throws(CQLError) -> (terms: [Term], types: [CQLType?]) {
        switch (term.form, wanted) {
        case (.tuple(let terms), .tuple(let fields)?) where terms.count <= fields.count:
            return (terms, fields.prefix(terms.count).map { Optional($0) })
        case (.list(let terms), .list(let element, _)?), (.set(let terms), .set(let element, _)?):
            return (terms, Array(repeating: element, count: terms.count))
        case (.list(let terms), .vector(let element, let dimension)?):
            guard terms.count == dimension else { throw mismatch(term, .vector(element, dimension: dimension)) }
            return (terms, Array(repeating: element, count: terms.count))
        case (.map(let entries), .map(let key, let value, _)?):
            var terms: [Term] = []
            var types: [CQLType?] = []
            for entry in entries {
                terms += [entry.key, entry.value]
                types += [key, value]
            }
            return (terms, types)
        case (.userType(let entries), .userDefined(let type, _)?):
            // Fields that aren't named are null.
            var terms = [Term](repeating: Term(.null, at: term.position), count: type.types.count)
            for entry in entries {
                let place = try type.place(ofEntry: entry)
                terms[place] = entry.value
            }
            return (terms, type.types.map { Optional($0) })
        case (.tuple(let terms), .none), (.list(let terms), .none), (.set(let terms), .none):
            return (terms, Array(repeating: nil, count: terms.count))
        case (_, let type?): throw mismatch(term, type)
        default: throw untyped(term)
        }
    }

    /// A part of type `type`; nil if neither its place nor itself says which it is.
    private mutating func compilePart(
        _ term: Term,
        as type: CQLType?
    ) throws(CQLError) -> (selector: Selector, type: CQLType)? {
        guard term.isOnlySelected else {
            var known = type
            if known == nil { known = try term.ownType(compiler.types) }
            guard let known else { return nil }
            let value = try compiler.compileWhole(term, as: known, for: "[selection]")
            return (selector: .constant(value), type: known)
        }
        let (selector, from) = try compile(term, as: type)
        guard let type else { return (selector: selector, type: from) }
        guard from.isAssignable(to: type) else { throw mismatch(term, type) }
        return (selector: selector, type: type)
    }

    /// The place and the type of a field that is selected of a value.
    ///
    /// - Parameters:
    ///   - whole: what stands before the point.
    ///   - type: its type.
    func field(_ name: Identifier, of whole: Term, _ type: CQLType) throws(CQLError) -> (place: Int, type: CQLType) {
        guard case .userDefined(let definition, _) = type else {
            throw .invalid("\(whole.position) Invalid field selection: \(SelectorName.of(whole)) of type \(type) is not a user"
                + " type")
        }
        guard let place = definition.place(of: name.name) else {
            throw .invalid("\(name.position) \(SelectorName.of(whole)) of type \(type) has no field \(name.name)")
        }
        return (place, definition.types[place])
    }

    private func mismatch(_ term: Term, _ type: CQLType) -> CQLError {
        .invalid("\(term.position) Cannot assign value \(SelectorName.of(term)) to type \(type)")
    }

    /// Says that a term by itself could be of several types.
    func untyped(_ term: Term) -> CQLError {
        .invalid("\(term.position) Cannot infer type for term \(SelectorName.of(term)) in selection"
            + " clause (try using a cast to force a type)")
    }
}

extension Term {
    /// The term as it is meant where a value of `type` is selected: the names in a map are columns, and not fields.
    func selected(as type: CQLType) -> Term {
        guard case .userType(let entries) = form, case .map = type else { return self }
        let columns = entries.map { MapEntry(key: Term(.column($0.field), at: $0.field.position), value: $0.value) }
        return Term(.map(columns), at: position)
    }
}
