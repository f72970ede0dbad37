// SPDX-License-Identifier: Apache-2.0

/// `INSERT`, `UPDATE`, `DELETE` and `BATCH`.
extension Parser {
    /// Which settings a statement takes after `USING`.
    enum UsingChoice {
        case all
        case timestampAndTimeout
        case timeoutAlone
    }

    mutating func usingClause(_ choice: UsingChoice) throws(SyntaxError) -> UsingClause {
        var using = UsingClause()
        guard try accept(.using) else { return using }
        repeat {
            if choice != .timeoutAlone, try accept(.timestamp) {
                using.timestamp = try integerOrMarker()
            } else if choice == .all, try accept(.ttl) {
                using.timeToLive = try integerOrMarker()
            } else if try accept(.timeout) {
                using.timeout = try term()
            } else {
                switch choice {
                case .all: throw expected("TTL, TIMESTAMP or TIMEOUT")
                case .timestampAndTimeout: throw expected("TIMESTAMP or TIMEOUT")
                case .timeoutAlone: throw expected("TIMEOUT")
                }
            }
        } while try accept(.and)
        return using
    }

    mutating func insertStatement() throws(SyntaxError) -> InsertStatement {
        try expect(.insert)
        try expect(.into)
        let table = try tableName()
        let source: InsertStatement.Source
        if try accept(.json) {
            source = try jsonSource()
        } else {
            guard at(.leftParenthesis) else { throw expected("'(' or JSON") }
            let columns = try columnNames()
            try expect(.values)
            allowsReferences = isInTransaction
            let terms = try parenthesized { (parser) throws(SyntaxError) in try parser.term() }
            allowsReferences = false
            source = .values(columns: columns, terms: terms)
        }
        let ifNotExists = try ifNotExists()
        return InsertStatement(
            table: table, source: source, condition: ifNotExists ? .notExists : .none,
            using: try usingClause(.all))
    }

    private mutating func jsonSource() throws(SyntaxError) -> InsertStatement.Source {
        let start = position
        let term: Term
        switch token.kind {
        case .questionMark, .colon: term = Term(.marker(try marker()), at: start)
        case .string, .dollarString: term = Term(.literal(try literal()), at: start)
        default: throw expected("a JSON string or a bind marker")
        }
        guard try accept(.default) else { return .json(term, defaultUnset: false) }
        if try accept(.null) { return .json(term, defaultUnset: false) }
        guard try accept(.unset) else { throw expected("NULL or UNSET") }
        return .json(term, defaultUnset: true)
    }

    mutating func updateStatement() throws(SyntaxError) -> UpdateStatement {
        try expect(.update)
        let table = try tableName()
        let using = try usingClause(.all)
        try expect(.set)
        allowsReferences = isInTransaction
        let assignments = try commaSeparated { (parser) throws(SyntaxError) in
            try parser.assignment()
        }
        allowsReferences = false
        try expect(.where)
        let relations = try relations()
        return UpdateStatement(
            table: table, using: using, assignments: assignments, relations: relations,
            condition: try writeCondition())
    }

    /// `IF EXISTS`, `IF` relations, or nothing.
    private mutating func writeCondition() throws(SyntaxError) -> WriteCondition {
        guard try accept(.if) else { return .none }
        if at(.exists) {
            // EXISTS may also be the name of a column.
            let next = try lookAhead()
            if next.kind == .endOfText || next.kind == .semicolon || next.kind == .word {
                try advance()
                return .exists
            }
        }
        let relations = try relations()
        for relation in relations where !relation.isCondition {
            throw SyntaxError(
                "IF compares a column or a part of one by =, !=, <, <=, >, >= or IN, and a column by CONTAINS",
                at: relation.position)
        }
        return .relations(relations)
    }

    private mutating func assignment() throws(SyntaxError) -> UpdateStatement.Assignment {
        let column = try columnName()
        let change: UpdateStatement.Assignment.Change
        switch token.kind {
        case .equal:
            try advance()
            change = try assignedValue(column)
        case .plusEqual:
            try advance()
            let added = try term()
            let hasTimes = token.end - token.start == 2 && rawText.lowercased() == "at"
            if hasTimes { try advance() }
            change = hasTimes ? .place(added, times: try term()) : .add(added)
        case .minusEqual:
            try advance()
            change = .subtract(try term())
        case .leftBracket:
            try advance()
            let key = try term()
            try expect(.rightBracket, "]")
            try expect(.equal, "=")
            change = .setElement(key, try term())
        case .dot:
            try advance()
            let field = try identifier("a field name")
            try expect(.equal, "=")
            change = .setField(field, try term())
        default:
            throw expected("'=', '+=', '-=', '[' or '.'")
        }
        return UpdateStatement.Assignment(column: column, change: change)
    }

    /// What follows `column =`: a term, the column plus or minus a term, or a term plus the column.
    private mutating func assignedValue(
        _ column: Identifier
    ) throws(SyntaxError) -> UpdateStatement.Assignment.Change {
        if try atColumn() {
            let same = try columnName()
            try require(same, isSameAs: column)
            if try accept(.plus) { return .add(try term()) }
            guard at(.minus) else { throw expected("'+' or '-'") }
            // A minus right before a number is a part of it, and the number is added, as in Cassandra: so `v = v-1` is possible
            // beside a condition, though nothing is subtracted from what is no counter.
            let next = try lookAhead()
            if next.kind == .integer, next.start == token.end { return .add(try term()) }
            try advance()
            return .subtract(try isInTransaction ? subtrahend() : term())
        }
        // The plus before a column isn't arithmetic over constants, so it ends the term.
        let value = try termBeforeColumn()
        guard at(.plus) else { return .set(value) }
        try advance()
        try require(try columnName(), isSameAs: column)
        return .prepend(value)
    }

    private func require(_ same: Identifier, isSameAs column: Identifier) throws(SyntaxError) {
        guard same.name != column.name else { return }
        throw SyntaxError(
            "'\(column.name)' can only be set to a value, or to itself plus or minus one, "
                + "but '\(same.name)' is another column",
            at: same.position)
    }

    /// `BEGIN BATCH … APPLY BATCH`.
    mutating func batchStatement() throws(SyntaxError) -> BatchStatement {
        try expect(.begin)
        var kind = BatchStatement.Kind.logged
        if try accept(.unlogged) {
            kind = .unlogged
        } else if try accept(.counter) {
            kind = .counter
        } else {
            _ = try accept(.logged)
        }
        try expect(.batch)
        let using = try usingClause(.all)
        var members: [BatchStatement.Member] = []
        while !at(.apply) {
            switch token.keyword {
            case .insert: members.append(.insert(try insertStatement()))
            case .update: members.append(.update(try updateStatement()))
            case .delete: members.append(.delete(try deleteStatement()))
            default: throw expected("INSERT, UPDATE, DELETE or APPLY BATCH")
            }
            _ = try accept(.semicolon)
        }
        try expect(.apply)
        try expect(.batch)
        return BatchStatement(kind: kind, using: using, members: members)
    }

    mutating func deleteStatement() throws(SyntaxError) -> DeleteStatement {
        try expect(.delete)
        var targets: [DeleteStatement.Target] = []
        if !at(.from) {
            targets = try commaSeparated { (parser) throws(SyntaxError) in
                try parser.deleteTarget()
            }
        }
        try expect(.from)
        let table = try tableName()
        let using = try usingClause(.timestampAndTimeout)
        try expect(.where)
        let relations = try relations()
        return DeleteStatement(
            targets: targets, table: table, using: using, relations: relations,
            condition: try writeCondition())
    }

    private mutating func deleteTarget() throws(SyntaxError) -> DeleteStatement.Target {
        let column = try columnName()
        if try accept(.leftBracket) {
            let key = try term()
            try expect(.rightBracket, "]")
            return .element(column, key)
        }
        if try accept(.dot) { return .field(column, try identifier("a field name")) }
        return .column(column)
    }
}

extension Relation {
    /// Whether `IF` takes it: it has fewer forms than `WHERE`, as in Cassandra.
    fileprivate var isCondition: Bool {
        switch (subject, `operator`) {
        case (.columns, _), (.token, _), (.index, _): false
        case (.column, .contains), (.column, .containsKey): true
        case (_, .equal), (_, .notEqual), (_, .less), (_, .lessOrEqual), (_, .greater), (_, .greaterOrEqual), (_, .in): true
        default: false
        }
    }
}
