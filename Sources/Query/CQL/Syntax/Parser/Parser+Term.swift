// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Where a term stands, and so what it may be.
enum TermPlace {
    /// Among values: no columns.
    case value
    /// Among selectors: columns too.
    case selector
}

/// Terms: constants, markers, calls, collections and arithmetic over them.
extension Parser {
    /// A term.
    mutating func term(_ place: TermPlace = .value) throws(SyntaxError) -> Term {
        try sum(place, stopsAtColumn: false)
    }

    /// A term that ends before `+ column`, as in `SET c = [1] + c`.
    mutating func termBeforeColumn() throws(SyntaxError) -> Term {
        try sum(.value, stopsAtColumn: true)
    }

    /// All that is subtracted in `SET c = c - a - b`, which is `a + b`.
    mutating func subtrahend() throws(SyntaxError) -> Term {
        try sum(.value, stopsAtColumn: false, invertsSigns: true)
    }

    /// An element of a collection, a tuple or an `IN` list.
    mutating func element(_ place: TermPlace = .value) throws(SyntaxError) -> Term {
        try sum(place, stopsAtColumn: false, isElement: true)
    }

    /// Refuses `20 -3` among elements, as Cassandra does: it is far more often a forgotten comma than a subtraction.
    private func refuseNegativeNumber(after left: Term, _ place: TermPlace) throws(SyntaxError) {
        guard at(.minus), lexer.text[token.start - 1] <= UInt8(ascii: " ") else { return }
        let next = try lookAhead()
        guard next.start == token.end, Parser.numberKind(of: next) != nil, next.kind != .duration else { return }
        switch (place, left.form) {
        case (.value, _), (.selector, .literal):
            throw SyntaxError("expected ',' before the negative number; to subtract, put a space after the '-'", at: position)
        // A selected `(a -1)` is a subtraction.
        default: return
        }
    }

    /// The kind of a constant that may have a minus before it; nil for other tokens.
    private static func numberKind(of token: Token) -> Literal.Kind? {
        switch token.kind {
        case .integer: .integer
        case .float: .float
        case .duration: .duration
        default: token.keyword == .nan || token.keyword == .infinity ? .float : nil
        }
    }

    private mutating func sum(
        _ place: TermPlace, stopsAtColumn: Bool, isElement: Bool = false, invertsSigns: Bool = false
    ) throws(SyntaxError) -> Term {
        try countTerm()
        return try nested { (parser) throws(SyntaxError) in
            let tallest = parser.height
            parser.height = 0
            var left = try parser.product(place)
            while parser.at(.plus) || parser.at(.minus) {
                if stopsAtColumn, parser.at(.plus), try parser.isColumnNext() { break }
                if isElement { try parser.refuseNegativeNumber(after: left, place) }
                let sign: ArithmeticOperator = parser.at(.plus) != invertsSigns ? .add : .subtract
                let right = try parser.joined { (parser) throws(SyntaxError) -> Term in
                    try parser.advance()
                    return try parser.product(place)
                }
                left = Term(.arithmetic(left, sign, right), at: left.position)
            }
            parser.height = max(tallest, parser.height)
            return left
        }
    }

    /// Reads what makes one term with the term before it: that one is then a level further down.
    ///
    /// Chains inside of others add up, as in `((a + b) + c + d) + e`, though little of them is nested while they are read.
    private mutating func joined<Result>(
        _ rule: (inout Parser) throws(SyntaxError) -> Result
    ) throws(SyntaxError) -> Result {
        let before = height
        try checkDepth(depth + before + 1)
        height = 0
        let result = try rule(&self)
        height = max(before, height) + 1
        return result
    }

    /// Whether a name that isn't a function's follows the next token.
    private func isColumnNext() throws(SyntaxError) -> Bool {
        var ahead = self
        try ahead.advance()
        return try ahead.atColumn()
    }

    /// Whether a name comes next that is neither a function's nor the start of a reference.
    func atColumn() throws(SyntaxError) -> Bool {
        guard atName, try !atCall() else { return false }
        return try lookAhead().kind != .dot || !allowsReferences
    }

    /// The name of a `LET`, maybe with a column and its fields and elements.
    mutating func reference() throws(SyntaxError) -> Term {
        try countTerm()
        let (start, wasAllowed): (SourcePosition, Bool) = (position, allowsReferences)
        allowsReferences = false
        defer { allowsReferences = wasAllowed }
        let tallest: Int = exchange(&height, with: 0)
        defer { height = max(tallest, height) }
        return try modifiers(Term(.column(try identifier("the name of a LET")), at: start), .selector)
    }

    /// Whether `name(` or `name.name(` comes next.
    func atCall() throws(SyntaxError) -> Bool {
        let next = try lookAhead().kind
        guard next == .dot else { return next == .leftParenthesis }
        return try isQualifiedCall()
    }

    /// Factors between `*`, `/` and `%`.
    private mutating func product(_ place: TermPlace) throws(SyntaxError) -> Term {
        var left = try factor(place)
        while true {
            let sign: ArithmeticOperator
            switch token.kind {
            case .star: sign = .multiply
            case .slash: sign = .divide
            case .percent: sign = .remainder
            default: return left
            }
            let right = try joined { (parser) throws(SyntaxError) -> Term in
                try parser.advance()
                return try parser.factor(place)
            }
            left = Term(.arithmetic(left, sign, right), at: left.position)
        }
    }

    /// A term without arithmetic, maybe with a minus before it. A number's minus is part of it.
    private mutating func factor(_ place: TermPlace) throws(SyntaxError) -> Term {
        guard at(.minus) else { return try modified(place) }
        let start = position
        try advance()
        if let literal = try acceptLiteral(negativeAt: start) {
            return try modifiers(Term(.literal(literal), at: start), place)
        }
        let operand = try nested { (parser) throws(SyntaxError) in try parser.factor(place) }
        return Term(.negation(operand), at: start)
    }

    /// A term, among selectors maybe followed by fields and elements.
    private mutating func modified(_ place: TermPlace) throws(SyntaxError) -> Term {
        try modifiers(try primary(place), place)
    }

    private mutating func modifiers(
        _ receiver: Term, _ place: TermPlace
    ) throws(SyntaxError) -> Term {
        guard place == .selector else { return receiver }
        var term = receiver
        while at(.dot) || at(.leftBracket) {
            let inner = term
            term = try joined { (parser) throws(SyntaxError) -> Term in
                guard try parser.accept(.dot) else {
                    try parser.advance()
                    return try parser.subscripted(inner)
                }
                return Term(.field(inner, try parser.identifier("a field name")), at: inner.position)
            }
        }
        return term
    }

    /// What follows `[` after a selector: an element or a slice.
    private mutating func subscripted(_ receiver: Term) throws(SyntaxError) -> Term {
        let from = at(.range) ? nil : try self.term()
        var form: Term.Form
        if try accept(.range) {
            let to = at(.rightBracket) && from != nil ? nil : try self.term()
            form = .slice(receiver, from: from, to: to)
        } else if let from {
            form = .element(receiver, from)
        } else {
            throw expected("a value")
        }
        try expect(.rightBracket, "]")
        return Term(form, at: receiver.position)
    }

    private mutating func primary(_ place: TermPlace) throws(SyntaxError) -> Term {
        let start = position
        switch token.kind {
        case .questionMark, .colon:
            return Term(.marker(try marker()), at: start)
        case .leftParenthesis:
            return try parenthesizedTerm(place)
        case .leftBracket:
            try advance()
            return Term(.list(try elements(until: .rightBracket, "]", place)), at: start)
        case .leftBrace:
            return try braced(place)
        case .word, .quotedName:
            return try named(place)
        default:
            guard let literal = try acceptLiteral() else { throw expectedTerm(place) }
            return Term(.literal(literal), at: start)
        }
    }

    private func expectedTerm(_ place: TermPlace) -> SyntaxError {
        expected(place == .selector ? "a column, a function or a value" : "a value")
    }

    /// A term that begins with a word or a quoted name: a constant, a call or a column.
    private mutating func named(_ place: TermPlace) throws(SyntaxError) -> Term {
        let start = position
        switch token.keyword {
        case .null:
            try advance()
            return Term(.null, at: start)
        case .true, .false, .nan, .infinity:
            guard let literal = try acceptLiteral() else { throw expectedTerm(place) }
            return Term(.literal(literal), at: start)
        case .cast:
            if try lookAhead().kind == .leftParenthesis { return try cast(place) }
        case .token:
            guard try lookAhead().kind == .leftParenthesis else { throw expectedTerm(place) }
            return try call(nil, tokenName(), place, at: start)
        default:
            break
        }
        guard atName else { throw expectedTerm(place) }
        let next = try lookAhead().kind
        if next == .leftParenthesis {
            return try call(nil, try identifier(), place, at: start)
        }
        if next == .dot, try isQualifiedCall() {
            let keyspace = try identifier()
            try advance()
            let name = at(.token) ? try tokenName() : try identifier("a function name")
            return try call(keyspace, name, place, at: start)
        }
        guard place == .selector else {
            if allowsReferences { return try reference() }
            throw SyntaxError("expected a value but found the name '\(rawText)'", at: start)
        }
        return Term(.column(try identifier()), at: start)
    }

    /// The reserved word `token` as the name of the function.
    private mutating func tokenName() throws(SyntaxError) -> Identifier {
        let name = Identifier("token", at: position)
        try advance()
        return name
    }

    /// Whether the next tokens are `name.name(`.
    private func isQualifiedCall() throws(SyntaxError) -> Bool {
        var ahead = lexer
        guard try ahead.next().kind == .dot else { return false }
        let name = try ahead.next()
        guard Parser.isName(name) || name.keyword == .token else { return false }
        return try ahead.next().kind == .leftParenthesis
    }

    /// The arguments of a call, whose name is read.
    private mutating func call(
        _ keyspace: Identifier?, _ name: Identifier, _ place: TermPlace, at start: SourcePosition
    ) throws(SyntaxError) -> Term {
        try expect(.leftParenthesis, "(")
        if place == .selector, at(.star), keyspace == nil, name.name == "count" {
            try advance()
            try expect(.rightParenthesis, ")")
            return Term(.countRows, at: start)
        }
        let arguments = try elements(until: .rightParenthesis, ")", place, areArguments: true)
        let qualified = QualifiedName(keyspace: keyspace, name: name)
        return Term(.call(FunctionCall(name: qualified, arguments: arguments)), at: start)
    }

    /// `CAST(x AS type)`.
    private mutating func cast(_ place: TermPlace) throws(SyntaxError) -> Term {
        let start = position
        try advance()
        try expect(.leftParenthesis, "(")
        let operand = try term(place)
        try expect(.as)
        let type = try self.type()
        try expect(.rightParenthesis, ")")
        return Term(.cast(operand, type), at: start)
    }

    /// Terms with commas between, maybe none, and the bracket that closes them.
    private mutating func elements(
        until end: Token.Kind, _ shown: StaticString, _ place: TermPlace, areArguments: Bool = false
    ) throws(SyntaxError) -> [Term] {
        var elements: [Term] = []
        if try accept(end) { return elements }
        repeat {
            elements.append(areArguments ? try term(place) : try element(place))
        } while try accept(.comma)
        guard at(end) else { throw expected("',' or '\(shown)'") }
        try advance()
        return elements
    }

    /// A type hint, a tuple, or a term in parentheses.
    private mutating func parenthesizedTerm(_ place: TermPlace) throws(SyntaxError) -> Term {
        let start = position
        if try atTypeHint(place) {
            try advance()
            let type = try self.type()
            try expect(.rightParenthesis, ")")
            let operand = try nested { (parser) throws(SyntaxError) in try parser.factor(place) }
            return Term(.typeHint(type, operand), at: start)
        }
        try advance()
        let elements = try elements(until: .rightParenthesis, ")", place)
        guard !elements.isEmpty else {
            throw SyntaxError("a tuple needs at least one value", at: start)
        }
        return Term(.tuple(elements), at: start)
    }

    /// Whether the parenthesis here holds a type: `(int)`, `(list<int>)`, `(address)`.
    private func atTypeHint(_ place: TermPlace) throws(SyntaxError) -> Bool {
        var ahead = lexer
        let first = try ahead.next()
        guard Parser.isName(first) || first.keyword == .set else { return false }
        var next = try ahead.next()
        if next.kind == .dot {
            guard Parser.isName(try ahead.next()) else { return false }
            next = try ahead.next()
        }
        if next.kind == .less { return true }
        guard next.kind == .rightParenthesis else { return false }
        if place == .value { return true }
        // Among selectors `(a)` is a column, unless something follows that it applies to.
        let operand = try ahead.next()
        switch operand.kind {
        case .word: return operand.keyword != .as && Parser.beginsTerm(operand)
        case .quotedName, .string, .dollarString, .integer, .float, .duration, .uuid, .blob,
            .questionMark, .colon, .leftParenthesis, .leftBrace:
            return true
        case .minus:
            // `(int) -12`; a column's name or a space after the minus makes it a subtraction.
            let number = try ahead.next()
            let name = String(decoding: lexer.text[first.start..<first.end].buffer, as: UTF8.self).lowercased()
            guard number.start == operand.end, let type = CQLType.scalars[name] else { return false }
            return Parser.numberKind(of: number)?.fits(type) ?? false
        default: return false
        }
    }

    /// A set, a map or a user type's value.
    private mutating func braced(_ place: TermPlace) throws(SyntaxError) -> Term {
        let start = position
        try advance()
        if try accept(.rightBrace) { return Term(.set([]), at: start) }
        // Among selectors a name may be a column, and the key of a map.
        if place == .value, atName, try lookAhead().kind == .colon {
            let fields = try nested { (parser) throws(SyntaxError) in
                try parser.commaSeparated { (parser) throws(SyntaxError) in
                    let field = try parser.identifier("a field name")
                    try parser.expect(.colon, ":")
                    return FieldEntry(field: field, value: try parser.element(place))
                }
            }
            try closeBrace()
            return Term(.userType(fields), at: start)
        }
        let first = try element(place)
        if at(.colon) {
            let entries = try mapEntries(first, place)
            try closeBrace()
            return Term(Parser.form(of: entries), at: start)
        }
        var elements = [first]
        while try accept(.comma) {
            elements.append(try element(place))
        }
        try closeBrace()
        return Term(.set(elements), at: start)
    }

    private mutating func mapEntries(
        _ firstKey: Term, _ place: TermPlace
    ) throws(SyntaxError) -> [MapEntry] {
        try expect(.colon, ":")
        var entries = [MapEntry(key: firstKey, value: try element(place))]
        while try accept(.comma) {
            let key = try element(place)
            try expect(.colon, ":")
            entries.append(MapEntry(key: key, value: try element(place)))
        }
        return entries
    }

    /// A map; a value of a user-defined type if all keys are names, whatever the type says later.
    private static func form(of entries: [MapEntry]) -> Term.Form {
        let fields = entries.compactMap { entry -> FieldEntry? in
            guard case .column(let name) = entry.key.form else { return nil }
            return FieldEntry(field: name, value: entry.value)
        }
        return fields.count == entries.count ? .userType(fields) : .map(entries)
    }

    private mutating func closeBrace() throws(SyntaxError) {
        guard at(.rightBrace) else { throw expected("',' or '}'") }
        try advance()
    }
}
