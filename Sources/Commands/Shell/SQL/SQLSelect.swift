// SPDX-License-Identifier: Apache-2.0

/// A SELECT of one table in SQL, which may have clauses that CQL lacks.
struct SQLSelect {
    /// The statement has no exact translation. The user has the server's error already, so no reason is given.
    struct Unsupported: Error {}

    enum Function: String {
        case count, sum, avg, min, max
    }

    enum Term: Equatable {
        /// A column or an alias.
        case name(String)
        /// A selector by its position, from 1.
        case position(Int)
        case countRows
        case countDistinct(String)
        case aggregate(Function, String)
    }

    enum Literal {
        case number(String)
        case string(String)
        case boolean(Bool)
    }

    /// The raw values are MongoDB's operators.
    enum Comparison: String {
        case less = "$lt"
        case lessOrEqual = "$lte"
        case greater = "$gt"
        case greaterOrEqual = "$gte"

        var opposite: Comparison {
            switch self {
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
    var filter: Condition?
    var groupBy: [Term] = []
    var having: Condition?
    var orderBy: [Ordering] = []
    var limit: Int?
    var offset: Int?
}
