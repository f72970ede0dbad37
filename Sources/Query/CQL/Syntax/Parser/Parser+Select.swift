// SPDX-License-Identifier: Apache-2.0

/// `SELECT`.
extension Parser {
    mutating func selectStatement() throws(SyntaxError) -> SelectStatement {
        try expect(.select)
        let isJSON = try acceptModifier(.json)
        let isDistinct = try acceptModifier(.distinct)
        let selectors = try selectors()
        try expect(.from)
        var select = SelectStatement(table: try tableName())
        select.isJSON = isJSON
        select.isDistinct = isDistinct
        select.selectors = selectors
        if try accept(.where) { select.relations = try relations() }
        if try accept(.group) {
            try expect(.by)
            select.groupBy = try commaSeparated { (parser) throws(SyntaxError) in
                try parser.term(.selector)
            }
        }
        if try accept(.order) {
            try expect(.by)
            select.orderBy = try commaSeparated { (parser) throws(SyntaxError) in
                try parser.ordering()
            }
        }
        try selectTail(&select)
        return select
    }

    /// Limits and what follows them.
    private mutating func selectTail(_ select: inout SelectStatement) throws(SyntaxError) {
        if try accept(.per) {
            try expect(.partition)
            try expect(.limit)
            select.perPartitionLimit = try integerOrMarker()
        }
        if try accept(.limit) { select.limit = try integerOrMarker() }
        if try accept(.allow) {
            try expect(.filtering)
            select.allowsFiltering = true
        }
        if at(.with), try lexer.spells(lookAhead(), "ann_options") == false { try indexHints(&select) }
        if try accept(.bypass) {
            try expect(.cache)
            select.bypassesCache = true
        }
        if at(.using) { select.using = try usingClause(.timeoutAlone) }
    }

    /// `WITH included_indexes = {a, b} AND excluded_indexes = {c}`.
    private mutating func indexHints(_ select: inout SelectStatement) throws(SyntaxError) {
        try advance()
        repeat {
            let isIncluded: Bool = try accept(word: "included_indexes")
            if !isIncluded, try !accept(word: "excluded_indexes") { throw expected("included_indexes or excluded_indexes") }
            try expect(.equal, "=")
            try expect(.leftBrace, "{")
            let names: [QualifiedName] =
                at(.rightBrace) ? [] : try commaSeparated { (parser) throws(SyntaxError) in try parser.qualifiedName("an index name") }
            try expect(.rightBrace, "}")
            if isIncluded { select.includedIndexes += names } else { select.excludedIndexes += names }
        } while try accept(.and)
    }

    /// `JSON` or `DISTINCT`, which are also names of columns: the word is meant when a selector
    /// follows it.
    private mutating func acceptModifier(_ keyword: Keyword) throws(SyntaxError) -> Bool {
        guard at(keyword) else { return false }
        let next = try lookAhead()
        switch next.kind {
        case .word:
            guard next.keyword != .as, Parser.beginsTerm(next) else { return false }
        case .quotedName, .star, .string, .dollarString, .integer, .float, .duration, .uuid, .blob,
            .questionMark, .colon, .leftParenthesis, .leftBrace:
            break
        default:
            return false
        }
        try advance()
        return true
    }

    /// `*`, as an empty list, or selectors.
    private mutating func selectors() throws(SyntaxError) -> [SelectStatement.Selector] {
        if try accept(.star) { return [] }
        return try commaSeparated { (parser) throws(SyntaxError) in
            let term = try parser.term(.selector)
            let hasAlias = try parser.accept(.as)
            let alias = hasAlias ? try parser.identifier("an alias") : nil
            return SelectStatement.Selector(term: term, alias: alias)
        }
    }

    private mutating func ordering() throws(SyntaxError) -> SelectStatement.Ordering {
        if let (column, words) = try score() {
            // Unlike columns, scores descend unless the statement says otherwise.
            let isAscending: Bool = try accept(.asc)
            if !isAscending { _ = try accept(.desc) }
            return SelectStatement.Ordering(column: column, isDescending: !isAscending, nearest: nil, words: words)
        }
        let column = try columnName()
        var nearest: Term?
        if try accept(.ann) {
            try expect(.of)
            nearest = try term()
        }
        return SelectStatement.Ordering(
            column: column, isDescending: try descending(), nearest: nearest)
    }

    /// `BM25(column, text)`, if that stands here. The name is no keyword, so that columns can have it.
    mutating func score() throws(SyntaxError) -> (column: Identifier, text: Term)? {
        var ahead = self
        guard token.kind == .word, token.keyword == nil, try lookAhead().kind == .leftParenthesis,
            try ahead.columnName().name == "bm25"
        else { return nil }
        try advance()
        try advance()
        let column = try columnName()
        try expect(.comma, ",")
        let text = try term()
        try expect(.rightParenthesis, ")")
        return (column, text)
    }

    /// `ASC`, `DESC` or nothing.
    mutating func descending() throws(SyntaxError) -> Bool {
        if try accept(.desc) { return true }
        _ = try accept(.asc)
        return false
    }

    mutating func createView() throws(SyntaxError) -> CreateViewStatement {
        try advance()
        try expect(.view)
        let ifNotExists = try ifNotExists()
        let name = try qualifiedName("a view name")
        try expect(.as)
        try expect(.select)
        let selectors = try selectors()
        try expect(.from)
        var select = SelectStatement(table: try tableName())
        select.selectors = selectors
        if try accept(.where) { select.relations = try relations() }
        let primaryKey = try primaryKey()
        let options = try tableOptions()
        return CreateViewStatement(
            name: name, ifNotExists: ifNotExists, select: select, primaryKey: primaryKey,
            options: options)
    }

    mutating func alterView() throws(SyntaxError) -> AlterViewStatement {
        try advance()
        try expect(.view)
        let ifExists = try ifExists()
        let name = try qualifiedName("a view name")
        try expect(.with)
        return AlterViewStatement(name: name, ifExists: ifExists, properties: try properties())
    }
}
