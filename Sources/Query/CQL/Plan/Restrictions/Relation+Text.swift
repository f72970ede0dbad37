// SPDX-License-Identifier: Apache-2.0

internal import Model

extension Relation {
    /// The relation as messages show it.
    var text: String { "\(subject.text) \(`operator`.rawValue)\(operand.text)" }
}

extension Relation.Subject {
    fileprivate var text: String {
        switch self {
        case .column(let name): CQLIdentifier.quotedIfNeeded(name.name)
        case .element(let name, let key): "\(CQLIdentifier.quotedIfNeeded(name.name))[\(SelectorName.of(key))]"
        case .field(let name, let field):
            CQLIdentifier.quotedIfNeeded(name.name) + "." + CQLIdentifier.quotedIfNeeded(field.name)
        case .columns(let names): Self.tuple(names)
        case .token(let names): "token" + Self.tuple(names)
        case .score(let column, _): "BM25(\(column.name), …)"
        case .index(let name): "expr(\(name.name.name))"
        }
    }

    private static func tuple(_ names: [Identifier]) -> String {
        "(" + names.map { CQLIdentifier.quotedIfNeeded($0.name) }.joined(separator: ", ") + ")"
    }
}

extension Relation.Operand {
    /// What follows the operator, with the space between.
    fileprivate var text: String {
        switch self {
        case .term(let term): " " + SelectorName.of(term)
        case .list(let terms): " (" + terms.map { SelectorName.of($0) }.joined(separator: ", ") + ")"
        case .range(let low, let high): " \(SelectorName.of(low)) AND \(SelectorName.of(high))"
        case .none: ""
        }
    }
}
