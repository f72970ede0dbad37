// SPDX-License-Identifier: Apache-2.0

extension CQLType {
    /// The type that a CQL text spells, as `description` writes it; nil for anything else.
    ///
    /// - Parameter types: the user-defined types that it may name.
    package init?(parsing text: String, types: [String: UserType] = [:]) {
        var rest = Substring(text)
        guard let type = CQLType.parse(&rest, types, depth: 0), rest.allSatisfy({ $0 == " " }) else {
            return nil
        }
        self = type
    }

    /// As deep as statements nest types, and user-defined types those inside of them: dropped columns have tuples in the place of
    /// those. `frozen`, which `description` writes around each inner one, is no level.
    private static let depthMax = 64 + UserType.depthMax

    private static func parse(
        _ rest: inout Substring,
        _ types: [String: UserType],
        depth: Int,
        isInFrozen: Bool = false
    ) -> CQLType? {
        guard depth <= depthMax else { return nil }
        rest = rest.drop { $0 == " " }
        let userDefined = { (name: String) in types[name].map { CQLType.userDefined($0, frozen: false) } }
        if let name = CQLIdentifier.takeQuoted(from: &rest) { return userDefined(name) }
        let name = rest.prefix { $0.isLetter || $0.isNumber || $0 == "_" }.lowercased()
        rest = rest.dropFirst(name.count).drop { $0 == " " }
        guard rest.first == "<" else { return scalars[name] ?? userDefined(name) }
        rest = rest.dropFirst()
        let isFrozen = name == "frozen"
        guard !isFrozen || !isInFrozen else { return nil }
        var parameters: [CQLType] = []
        while true {
            let inner = parse(&rest, types, depth: isFrozen ? depth : depth + 1, isInFrozen: isFrozen)
            guard let parameter = inner else { return nil }
            parameters.append(parameter)
            rest = rest.drop { $0 == " " }
            guard let separator = rest.popFirst() else { return nil }
            if separator == ">" { break }
            guard separator == "," else { return nil }
            if name == "vector" { return parseVector(of: parameter, &rest) }
        }
        switch (name, parameters.count) {
        case ("frozen", 1): return parameters[0].frozen
        case ("list", 1): return .list(parameters[0], frozen: false)
        case ("set", 1): return .set(parameters[0], frozen: false)
        case ("map", 2): return .map(parameters[0], parameters[1], frozen: false)
        case ("tuple", _): return CQLType.tuple(parameters).frozen
        default: return nil
        }
    }

    /// A vector, of which all before its dimension has been read.
    private static func parseVector(of element: CQLType, _ rest: inout Substring) -> CQLType? {
        rest = rest.drop { $0 == " " }
        let digits = rest.prefix { $0.isNumber }
        rest = rest.dropFirst(digits.count).drop { $0 == " " }
        guard let dimension = Int(digits), rest.popFirst() == ">" else { return nil }
        return CQLType(vectorOf: element, dimension: dimension)
    }
}
