// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// What a selector names of a set or map: `m[k]` or `s[a..b]`.
struct CollectionPart: Sendable {
    /// What it is a part of, as messages call it.
    let collection: String
    /// The collection's type.
    let type: CQLType
    /// Whether it is one element, whose key or value is both of the bounds.
    let isElement: Bool
    /// The least key or value that is in the part; nil if it begins with the collection.
    let from: Expression?
    /// The greatest one, which is in the part too; nil if it ends with the collection.
    let to: Expression?

    /// The type of the part itself.
    var resultType: CQLType {
        guard isElement else { return type }
        if case .map(_, let value, _) = type { return value }
        return type.element ?? type
    }

    /// The part of a collection; nil if there is nothing, but for what is frozen: of that an empty slice is empty.
    func value(in collection: ByteView, _ bindings: borrowing Bindings) throws(CQLError) -> [UInt8]? {
        let members = try members(of: collection)
        let place = try range(in: members, bindings)
        let found = members[place]
        if isElement { return found.first?.value.array }
        if found.isEmpty, type.isMultiCell { return nil }
        if case .map = type { return ValueCoding.map(found.map { (key: $0.key.array, value: $0.value.array) }) }
        return ValueCoding.collection(found.map { $0.value.array })
    }

    /// Where in the collection the part's elements are.
    func range(in collection: ByteView, _ bindings: borrowing Bindings) throws(CQLError) -> Range<Int> {
        try range(in: try members(of: collection), bindings)
    }

    /// The elements; those of a set are their own keys.
    private func members(of collection: ByteView) throws(CQLError) -> [(key: ByteView, value: ByteView)] {
        if case .map = type { return try CQLType.entries(of: collection) }
        return try CQLType.elements(of: collection).map { (key: $0, value: $0) }
    }

    private func range(
        in members: [(key: ByteView, value: ByteView)],
        _ bindings: borrowing Bindings
    ) throws(CQLError) -> Range<Int> {
        guard let keyType = type.selectedBy else { return 0..<0 }
        var start = 0
        var end = members.count
        if let least = try bound(from, bindings) { start = try count(of: members, keyType, to: least, isIncluded: false) }
        if let greatest = try bound(to, bindings) { end = try count(of: members, keyType, to: greatest, isIncluded: true) }
        return start..<max(start, end)
    }

    /// How many of the elements, which are in order, come before a bound.
    private func count(
        of members: [(key: ByteView, value: ByteView)],
        _ type: CQLType,
        to bound: [UInt8],
        isIncluded: Bool
    ) throws(CQLError) -> Int {
        try bound.withView { (bound) throws(CQLError) in
            for (index, member) in members.enumerated() where try type.order(member.key, bound) >= (isIncluded ? 1 : 0) { return index }
            return members.count
        }
    }

    /// The value of a bound; nil if there is none.
    private func bound(_ bound: Expression?, _ bindings: borrowing Bindings) throws(CQLError) -> [UInt8]? {
        guard let value = try bound?.evaluate(bindings) else { return nil }
        if value.isUnset, !isElement { return nil }
        if let bytes = value.array { return bytes }
        throw .invalid("Invalid \(value.isUnset ? "unset" : "null") value for \(isElement ? "element" : "slice")"
            + " selection on \(collection)")
    }
}

extension CollectionPart: Bindable {
    func bound(_ bindings: borrowing Bindings) throws(CQLError) -> CollectionPart {
        CollectionPart(
            collection: collection,
            type: type,
            isElement: isElement,
            from: try bound(from, bindings).map { Expression.constant($0) },
            to: try bound(to, bindings).map { Expression.constant($0) }
        )
    }
}

extension SelectPlanner {
    /// The part of a collection that the brackets of a term name.
    ///
    /// - Parameters:
    ///   - collection: what stands before the brackets.
    ///   - type: its type.
    mutating func part(_ term: Term, of collection: Term, _ type: CQLType) throws(CQLError) -> CollectionPart {
        let name = SelectorName.of(collection)
        let terms: [Term?]
        switch term.form {
        case .element(_, let key): terms = [key]
        case .slice(_, let from, let to): terms = [from, to]
        default: throw .notYet("this form of selector in a selection")
        }
        let isElement = terms.count == 1
        guard let keyType = type.selectedBy else {
            if case .list = type {
                throw .invalid("\(term.position) \(isElement ? "Element" : "Slice") selection is only allowed on sets and"
                    + " maps, but \(name) is a list")
            }
            throw .invalid("\(term.position) Invalid \(isElement ? "element selection: \(name) is" : "slice selection: \(name)")"
                + " of type \(type) is not a collection")
        }
        var bounds: [Expression?] = []
        for bound in terms {
            guard let bound else {
                bounds.append(nil)
                continue
            }
            bounds.append(try compiler.compile(bound, as: keyType, for: type.elementPlace(in: name)))
        }
        return CollectionPart(
            collection: name,
            type: type,
            isElement: isElement,
            from: bounds[0],
            to: bounds[terms.count - 1]
        )
    }
}

extension Term {
    /// What stands before the brackets of an element or a slice; nil for other terms.
    var bracketed: Term? {
        switch form {
        case .element(let inner, _), .slice(let inner, _, _): inner
        default: nil
        }
    }
}

extension CQLType {
    /// The type of what stands in brackets behind a set or map; nil for other types.
    var selectedBy: CQLType? {
        switch self {
        case .map(let key, _, _): key
        case .set(let element, _): element
        default: nil
        }
    }
}
