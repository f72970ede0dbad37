// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// An outline of CQL and the shell's commands that says what may follow the start of a statement.
///
/// It serves completion and spelling hints only; the database's parser decides what is valid.
struct Grammar: Sendable {
    /// What can stand at a place.
    enum Expectation: Hashable, Sendable {
        /// A rare keyword is offered only once its first letter is typed.
        case keyword(String, isRare: Bool)
        case slot(Slot)
    }

    enum Slot: String, Sendable {
        case keyspace, table, column, type, index
        /// A new name.
        case name
        /// A literal, or anything in brackets.
        case value
        case brackets
    }

    private indirect enum Pattern: Sendable {
        case expected(Expectation)
        case sign(String)
        case rule(String)
        case choice([[Pattern]])
        case optional(Pattern)
        case repeated(Pattern)
    }

    /// `[…]` is optional, `{…}` repeats, `<…>` is a slot, `$…` a rule, `'…` a sign, and `~…` a rare keyword.
    private static let text: String = """
        statement: $select | $write | $batch | $transaction | $create | $alter | $drop | TRUNCATE [~TABLE] $table | USE <keyspace> | $command \
        | EXPLAIN [ANALYZE] ($select | $write | $batch) | GRANT $granted TO $role | REVOKE $granted FROM $role | $list
        role: <name> | <value>
        granted: $permissions ON $resource | $role
        permissions: ALL [PERMISSIONS] | $permission {', $permission}
        permission: (CREATE | ALTER | DROP | SELECT | MODIFY | AUTHORIZE | DESCRIBE | UNMASK | SELECT_MASKED) [~PERMISSION]
        resource: ALL (KEYSPACES | ROLES | MBEANS | TABLES IN KEYSPACE <keyspace>) | KEYSPACE <keyspace> | [TABLE] $table | ROLE $role
        list: LIST (USERS | (ROLES | $permissions [ON $resource]) [OF $role] [NORECURSIVE])
        roleOptions: WITH $roleOption {AND $roleOption}
        roleOption: (LOGIN | SUPERUSER) '= (TRUE | FALSE) | ([HASHED] PASSWORD | OPTIONS) '= <value>
        account: ROLE [IF [NOT] EXISTS] $role [$roleOptions] | USER [IF [NOT] EXISTS] $role [WITH PASSWORD <value>] [SUPERUSER | NOSUPERUSER]
        table: <table> | <keyspace> '. <table>
        index: <index> | <keyspace> '. <index>
        udt: <type> | <keyspace> '. <type>
        new: [IF NOT EXISTS] (<name> | <keyspace> '. <name>)
        exists: [~IF EXISTS]
        columns: <column> {', <column>}
        term: ['-] $operand {('+ | '- | '* | '/ | '% | '. | ':) $operand}
        operand: <value> [<brackets>] | ~NULL | ~TRUE | ~FALSE
        field: <column> ['[ $term '] | '. <name>]
        selector: ($field | ($function | <name>) '( ['* | $selector {', $selector} | $term] [AS $type] ') | <value>) [('+ | '- | '* | '/) $selector]
        function: ~COUNT | ~MIN | ~MAX | ~SUM | ~AVG | ~TTL | ~WRITETIME | ~TOKEN | ~CAST | ~BM25
        selection: '* | $selector [AS <name>] {', $selector [AS <name>]}
        select: SELECT [JSON] [DISTINCT] $selection FROM $table [$where] [GROUP BY $columns] [ORDER BY ($order | $ranking)] $limits
        ranking: ~BM25 '( <column> ', $term ')
        limits: [PER PARTITION LIMIT $term] [LIMIT $term] [ALLOW FILTERING]
        order: <column> [ASC | DESC] {', <column> [ASC | DESC]}
        where: WHERE $relation {AND $relation}
        relation: ($field | $ranking | [~TOKEN] '( $columns ')) ($operator $term | BETWEEN $term AND $term | IS NOT NULL)
        operator: '= | '< ['=] | '> ['=] | '! '= | ': | [~NOT] (IN | CONTAINS [KEY]) | LIKE
        using: USING (TTL | TIMESTAMP) $term {AND (TTL | TIMESTAMP) $term}
        condition: IF (EXISTS | $relation {AND $relation})
        write: $insert | $update | DELETE [$field {', $field}] FROM $table [$using] $where [$condition]
        insert: INSERT INTO $table ('( $columns ') VALUES <value> | JSON <value> [DEFAULT (NULL | UNSET)]) [IF NOT EXISTS] [$using]
        update: UPDATE $table [$using] SET $assignment {', $assignment} $where [$condition]
        assignment: $field ['+ | '-] '= (<column> ('+ | '-) $term | $term)
        batch: BEGIN [UNLOGGED | COUNTER] BATCH [$using] {$write [';]} APPLY BATCH
        transaction: BEGIN TRANSACTION {LET <name> '= '( $select ') ';} [($select | SELECT $term {', $term}) ';] $writes COMMIT TRANSACTION
        writes: [$branch {ELSE $branch} [ELSE {$write ';}] END IF] {$write ';}
        branch: IF $test {AND $test} THEN {$write ';}
        test: $term ($operator $term | IS [NOT] NULL)
        create: CREATE (KEYSPACE $new $keyspaceOptions | TABLE $new $definitions [$options] | TYPE $new $definitions | $newIndex | $newView | $account)
        definitions: '( $definition {', $definition} ')
        definition: <name> $type [STATIC] [PRIMARY KEY] | PRIMARY KEY <value>
        type: $native | $udt | (LIST | SET | MAP | TUPLE | FROZEN | VECTOR) '< $type {', ($type | <value>)} '>
        native: ASCII | BIGINT | BLOB | BOOLEAN | COUNTER | DATE | DECIMAL | DOUBLE | DURATION | FLOAT | INET | INT | SMALLINT \
        | TEXT | TIME | TIMESTAMP | TIMEUUID | TINYINT | UUID | VARCHAR | VARINT
        keyspaceOptions: WITH (REPLICATION | DURABLE_WRITES) '= $term [AND (REPLICATION | DURABLE_WRITES) '= $term]
        options: WITH $option {AND $option}
        option: CLUSTERING ORDER BY '( $order ') | (BLOOM_FILTER_FP_CHANCE | CACHING | COMMENT | COMPACTION | COMPRESSION \
        | DEFAULT_TIME_TO_LIVE | GC_GRACE_SECONDS | SPECULATIVE_RETRY | CDC | TOMBSTONE_GC | TRANSACTIONAL_MODE | <name>) '= $term
        newIndex: [~CUSTOM] INDEX [IF NOT EXISTS] [<name>] ON $table '( $target ') [USING <value> [WITH OPTIONS '= <value>]]
        target: <column> | (~KEYS | ~VALUES | ~ENTRIES | ~FULL) '( <column> ')
        newView: MATERIALIZED VIEW $new AS SELECT $selection FROM $table $where PRIMARY KEY <value> [$options]
        alter: ALTER (KEYSPACE $exists <keyspace> $keyspaceOptions | TABLE $exists $table $change | MATERIALIZED VIEW $exists $table $options \
        | TYPE $exists $udt (ADD <name> $type | RENAME <name> TO <name>) | $account)
        change: ADD [~IF NOT EXISTS] $definition {', $definition} | DROP $exists ($columns | '( $columns ')) | RENAME <column> TO <name> | $options
        drop: DROP (KEYSPACE $exists <keyspace> | (TABLE | MATERIALIZED VIEW) $exists $table | TYPE $exists $udt | INDEX $exists $index \
        | (ROLE | USER) $exists $role)
        describe: CLUSTER | [FULL] SCHEMA | KEYSPACES | TABLES | TYPES | KEYSPACE <keyspace> | [TABLE | MATERIALIZED VIEW] $table \
        | TYPE $udt | INDEX $index
        copy: COPY $table ['( $columns ')] (FROM (STDIN | <value>) [WITH $from {AND $from}] | TO (STDOUT | <value>) [WITH $to {AND $to}])
        from: (\(CopyOptions.importNames.joined(separator: " | ")) | <name>) '= $term
        to: (\(CopyOptions.exportNames.joined(separator: " | ")) | <name>) '= $term
        command: (DESCRIBE | ~DESC) $describe | $copy | CONSISTENCY (\(Consistency.allCases.map(\.description).joined(separator: " | "))) \
        | SERIAL CONSISTENCY (SERIAL | LOCAL_SERIAL) | (PAGER | PAGING | TRACING | TIMING) (ON | OFF) | EXPAND (ON | OFF | AUTO) | CAPTURE OFF \
        | SQL (ON | OFF | $select) \
        | SHOW (VERSION | HOST | SESSION | DBS | COLLECTIONS | KEYSPACES | TABLES) \
        | FORMAT (TABLE | JSON | CSV) | CLEAR | EDIT | EXIT | QUIT | HISTORY | IMPORT | SOURCE \
        | HELP (\(HelpTopics.names.joined(separator: " | ")))
        """

    private static let rules: [String: Pattern] = Dictionary(
        uniqueKeysWithValues: text.split(separator: "\n").map { line in
            let name = line.prefix { $0 != ":" }
            var rest = line.dropFirst(name.count + 1)
            return (String(name), parse(&rest))
        }
    )

    /// Reads alternatives up to a closing bracket or the end.
    private static func parse(_ rest: inout Substring) -> Pattern {
        var alternatives: [[Pattern]] = [[]]
        while let first = rest.popFirst(), !")]}".contains(first) {
            let word = String(rest.prefix { $0.isLetter || $0 == "_" })
            let pattern: Pattern
            switch first {
            case " ", ">": continue
            case "|":
                alternatives.append([])
                continue
            case "(": pattern = parse(&rest)
            case "[": pattern = .optional(parse(&rest))
            case "{": pattern = .repeated(parse(&rest))
            case "'": pattern = .sign(String(rest.removeFirst()))
            default:
                rest = rest.dropFirst(word.count)
                switch first {
                case "$": pattern = .rule(word)
                case "<": pattern = .expected(.slot(Slot(rawValue: word) ?? .name))
                default: pattern = .expected(.keyword(first == "~" ? word : String(first) + word, isRare: first == "~"))
                }
            }
            alternatives[alternatives.count - 1].append(pattern)
        }
        return .choice(alternatives)
    }

    private let words: [StatementWord]
    /// What may stand at each word's position, and at the end.
    ///
    /// Empty behind the first word that does not fit.
    private(set) var expectations: [Set<Expectation>]

    init(_ words: [StatementWord]) {
        self.words = words
        expectations = Array(repeating: [], count: words.count + 1)
        _ = match(.rule("statement"), from: [0], depth: 0)
    }

    /// Returns all positions at which a match that begins at one of `starts` can end.
    private mutating func match(_ pattern: Pattern, from starts: Set<Int>, depth: Int) -> Set<Int> {
        // The limit protects the stack from deeply nested calls and types.
        guard !starts.isEmpty, depth < 12 else { return [] }
        switch pattern {
        case .sign(let sign): return Set(starts.filter { $0 < words.count && words[$0].matches(sign) }.map { $0 + 1 })
        case .expected(let expected):
            for start in starts { expectations[start].insert(expected) }
            return Set(starts.compactMap { end(of: expected, at: $0) })
        case .rule(let name):
            guard let rule = Self.rules[name] else { invariantFailure("the grammar lacks a rule") }
            return match(rule, from: starts, depth: depth + 1)
        case .choice(let alternatives):
            return Set(alternatives.flatMap { $0.reduce(starts) { match($1, from: $0, depth: depth) } })
        case .optional(let inner): return starts.union(match(inner, from: starts, depth: depth))
        case .repeated(let inner):
            var (all, fresh) = (starts, starts)
            while !fresh.isEmpty {
                fresh = match(inner, from: fresh, depth: depth).subtracting(all)
                all.formUnion(fresh)
            }
            return all
        }
    }

    private func end(of expected: Expectation, at start: Int) -> Int? {
        guard start < words.count else { return nil }
        let word = words[start]
        let isReserved = word.kind == .bare && CQLIdentifier.reserved.contains(word.name)
        switch expected {
        case .keyword(let keyword, _): return word.matches(keyword) ? start + 1 : nil
        case .slot(.brackets) where word.kind != .sign: return nil
        case .slot(.value) where word.kind == .sign, .slot(.brackets):
            var depth = 0
            for index in start..<words.count where words[index].kind == .sign {
                depth += "([{".contains(words[index].text) ? 1 : ")]}".contains(words[index].text) ? -1 : 0
                if depth <= 0 { return index > start ? index + 1 : word.text == "?" ? start + 1 : nil }
            }
            return nil
        case .slot(.value): return isReserved && !["token", "nan", "infinity"].contains(word.name) ? nil : start + 1
        case .slot: return word.isName && !isReserved && !isKeyword(at: start) ? start + 1 : nil
        }
    }

    /// Whether an unreserved keyword that is expected here, such as JSON after SELECT, is meant as one.
    private func isKeyword(at index: Int) -> Bool {
        ["json", "distinct"].contains(words[index].name) && index > 0 && words[index - 1].matches("SELECT")
    }
}
