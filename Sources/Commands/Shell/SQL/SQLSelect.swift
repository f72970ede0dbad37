// SPDX-License-Identifier: Apache-2.0

internal import Model

/// A SELECT of one table in SQL, which may have clauses that CQL lacks.
struct SQLSelect {
    /// The statement has no exact translation. Another route answers it or says why not, so no reason is given.
    struct Unsupported: Error {}

    struct UnknownColumn: Error {
        let name: String
    }

    enum Function: String {
        case count, sum, avg, min, max
    }

    indirect enum Term: Equatable {
        /// A column or an alias, with any dots that qualify it.
        case name(String)
        /// A selector by its position, from 1.
        case position(Int)
        case countRows
        case countDistinct(Term)
        case aggregate(Function, Term)
        case round(Term, digits: Int)
        case cast(Term, type: String)

        var isName: Bool { if case .name = self { true } else { false } }

        var hasAggregate: Bool {
            switch self {
            case .name, .position: false
            case .countRows, .countDistinct, .aggregate: true
            case .round(let inner, _), .cast(let inner, _): inner.hasAggregate
            }
        }
    }

    enum Literal {
        case number(String)
        case string(String)
        case boolean(Bool)

        var text: String {
            switch self {
            case .number(let digits): digits
            case .string(let text): CQLIdentifier.stringLiteral(text)
            case .boolean(let flag): "\(flag)"
            }
        }
    }

    /// The raw values are MongoDB's operators.
    enum Comparison: String {
        case equal = "$eq"
        case notEqual = "$ne"
        case less = "$lt"
        case lessOrEqual = "$lte"
        case greater = "$gt"
        case greaterOrEqual = "$gte"

        var sign: String {
            switch self {
            case .equal: "="
            case .notEqual: "<>"
            case .less: "<"
            case .lessOrEqual: "<="
            case .greater: ">"
            case .greaterOrEqual: ">="
            }
        }

        var opposite: Comparison {
            switch self {
            case .equal: .notEqual
            case .notEqual: .equal
            case .less: .greaterOrEqual
            case .lessOrEqual: .greater
            case .greater: .lessOrEqual
            case .greaterOrEqual: .less
            }
        }
    }

    enum Predicate {
        case isNull
        case oneOf([Literal])
        case compare(Comparison, Literal)
        case like(String)
    }

    indirect enum Condition {
        case all([Condition])
        case any([Condition])
        case not(Condition)
        case test(Term, Predicate)
        case compare(Term, Comparison, Term)

        /// `a = 1 OR a = 2` becomes `a IN (1, 2)`, which can use a key.
        static func either(_ parts: [Condition]) -> Condition {
            var (subject, values): (Term?, [Literal]) = (nil, [])
            for part in parts.map(\.conjuncts) {
                guard part.count == 1, case .test(let term, .oneOf(let listed)) = part[0], term == subject ?? term else {
                    return .any(parts)
                }
                (subject, values) = (term, values + listed)
            }
            return subject.map { .test($0, .oneOf(values)) } ?? .any(parts)
        }

        /// The conditions that must all hold.
        var conjuncts: [Condition] {
            switch self {
            case .all(let parts): parts.flatMap(\.conjuncts)
            case .any(let parts) where parts.count == 1: parts[0].conjuncts
            default: [self]
            }
        }
    }

    struct Ordering {
        let term: Term
        let isDescending: Bool
        let hasNullsFirst: Bool
    }

    var isDistinct: Bool = false
    /// Empty for `*`.
    var selectors: [(term: Term, alias: String?)] = []
    /// The keyspace, if it is given, and the table.
    var table: [String] = []
    var tableAlias: String?
    var filter: Condition?
    var groupBy: [Term] = []
    var having: Condition?
    var orderBy: [Ordering] = []
    var limit: Int?
    var offset: Int?

    var isGrouped: Bool { selectors.contains(where: \.term.hasAggregate) || !groupBy.isEmpty || having != nil }

    /// Whether it ends after the first few rows of any table.
    var readsFewRows: Bool { limit != nil && filter == nil && orderBy.isEmpty && !isGrouped && !isDistinct }

    /// Whether CQL gives its filter the same meaning. It differs in the wildcards of LIKE, and in negations of null.
    var filtersAsCQL: Bool {
        (filter?.conjuncts ?? []).allSatisfy {
            switch $0 {
            case .test(.name, .oneOf), .test(.name, .compare): true
            default: false
            }
        }
    }

    /// The columns whose values the filter lists.
    var fixedColumns: [String] { (filter?.conjuncts ?? []).compactMap(fixedColumn) }

    func fixedColumn(of condition: Condition) -> String? {
        if case .test(.name(let name), .oneOf) = condition { unqualified(name) } else { nil }
    }

    /// A column's name without that of the table or its alias.
    func unqualified(_ name: String) -> String {
        let prefix = (tableAlias ?? table.last ?? "") + "."
        return name.lowercased().hasPrefix(prefix.lowercased()) ? String(name.dropFirst(prefix.count)) : name
    }
}
