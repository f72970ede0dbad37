// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// `BEGIN TRANSACTION … COMMIT TRANSACTION`.
///
/// A reference such as `row.column[key]` is a term of the forms `column`, `field` and `element`.
package struct TransactionStatement: Sendable {
    /// `LET name = (SELECT …)`.
    package struct Assignment: Sendable {
        package let name: Identifier
        package let select: SelectStatement
    }

    package struct Condition: Sendable {
        package enum Test: Sendable {
            case isNull, isNotNull
            case compare(Relation.Operator, Term)
        }

        package let subject: Term
        package let test: Test
    }

    /// `IF`, `ELSE IF`, or without conditions `ELSE`.
    package struct Branch: Sendable {
        package let conditions: [Condition]
        /// Its places in the transaction's `writes`.
        package let writes: Range<Int>
    }

    package var assignments: [Assignment] = []
    /// What is returned: a query, references or nothing.
    package var select: SelectStatement?
    package var references: [Term] = []
    package var branches: [Branch] = []
    /// Those of the branches, and then those that are always made.
    package var writes: [BatchStatement.Member] = []

    var selects: [SelectStatement] { assignments.map(\.select) + (select.map { [$0] } ?? []) }
}

/// The words that transactions add are no keywords, so they remain names everywhere else.
extension Parser {
    /// Whether the `BEGIN` that comes next is that of a transaction.
    func atTransaction() throws(SyntaxError) -> Bool { lexer.spells(try lookAhead(), "transaction") }

    mutating func transactionStatement() throws(SyntaxError) -> TransactionStatement {
        try expect(.begin)
        try expect(word: "transaction")
        isInTransaction = true
        var transaction: TransactionStatement = TransactionStatement()
        while lexer.spells(token, "let") { transaction.assignments.append(try letAssignment()) }
        if at(.select) {
            if try hasFrom() {
                transaction.select = try selectStatement()
            } else {
                try advance()
                transaction.references = try commaSeparated { (parser) throws(SyntaxError) in try parser.reference() }
            }
            try expect(.semicolon, ";")
        }
        if at(.if) { try branches(of: &transaction) }
        try writes(of: &transaction)
        guard try accept(word: "commit") else { throw expected("INSERT, UPDATE, DELETE or COMMIT TRANSACTION") }
        try expect(word: "transaction")
        return transaction
    }

    private mutating func branches(of transaction: inout TransactionStatement) throws(SyntaxError) {
        var conditions: [TransactionStatement.Condition]
        repeat {
            conditions = []
            if try accept(.if) {
                repeat { conditions.append(try transactionCondition()) } while try accept(.and)
                try expect(word: "then")
            }
            let start: Int = transaction.writes.count
            try writes(of: &transaction)
            transaction.branches.append(
                TransactionStatement.Branch(conditions: conditions, writes: start..<transaction.writes.count)
            )
        } while try conditions.isEmpty ? false : accept(word: "else")
        guard try accept(word: "end") else {
            throw expected("INSERT, UPDATE, DELETE\(conditions.isEmpty ? "" : ", ELSE") or END IF")
        }
        try expect(.if)
        _ = try accept(.semicolon)
    }

    private mutating func writes(of transaction: inout TransactionStatement) throws(SyntaxError) {
        while true {
            switch token.keyword {
            case .insert: transaction.writes.append(.insert(try insertStatement()))
            case .update: transaction.writes.append(.update(try updateStatement()))
            case .delete: transaction.writes.append(.delete(try deleteStatement()))
            default: return
            }
            try expect(.semicolon, ";")
        }
    }

    /// Passes over a word that is no keyword, which is given in lower case.
    mutating func accept(word: String) throws(SyntaxError) -> Bool {
        guard lexer.spells(token, word) else { return false }
        try advance()
        return true
    }

    mutating func expect(word: String) throws(SyntaxError) {
        guard try accept(word: word) else { throw expected(word.uppercased()) }
    }

    private mutating func letAssignment() throws(SyntaxError) -> TransactionStatement.Assignment {
        try advance()
        let name: Identifier = try identifier()
        try expect(.equal, "=")
        try expect(.leftParenthesis, "(")
        let select: SelectStatement = try selectStatement()
        try expect(.rightParenthesis, ")")
        try expect(.semicolon, ";")
        return TransactionStatement.Assignment(name: name, select: select)
    }

    /// Whether the `SELECT` that comes next reads a table.
    private func hasFrom() throws(SyntaxError) -> Bool {
        var ahead: Parser = self
        while !ahead.at(.from), !ahead.at(.semicolon), !ahead.at(.endOfText) { try ahead.advance() }
        return ahead.at(.from)
    }

    private mutating func transactionCondition() throws(SyntaxError) -> TransactionStatement.Condition {
        allowsReferences = true
        defer { allowsReferences = false }
        let subject: Term = try term()
        if try accept(.is) {
            let isNegated: Bool = try accept(.not)
            try expect(.null)
            return TransactionStatement.Condition(subject: subject, test: isNegated ? .isNotNull : .isNull)
        }
        let sign: Relation.Operator
        switch token.kind {
        case .equal: sign = .equal
        case .notEqual: sign = .notEqual
        case .less: sign = .less
        case .lessOrEqual: sign = .lessOrEqual
        case .greater: sign = .greater
        case .greaterOrEqual: sign = .greaterOrEqual
        default: throw expected("=, !=, <, <=, >, >=, IS NULL or IS NOT NULL")
        }
        try advance()
        return TransactionStatement.Condition(subject: subject, test: .compare(sign, try term()))
    }
}

extension Lexer {
    /// Whether a token is a word, which is given in lower case.
    func spells(_ token: Token, _ word: String) -> Bool {
        token.kind == .word && text[token.start..<token.end].buffer.elementsEqual(word.utf8) { $0 == $1 || $0 | 0x20 == $1 }
    }
}
