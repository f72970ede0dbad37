// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol

/// Recognizes features of Cassandra, ScyllaDB and DataStax that Tholos lacks, so that they are refused by name and not as typos.
enum MissingFeatures {
    /// A construct that the parser stops at.
    private struct Construct {
        /// The statement's first words; any if empty.
        let start: [String]
        /// Consecutive tokens, of which one is where the parser stopped.
        let tokens: [String]
        let feature: String

        init(_ start: String, at tokens: String, _ feature: String) {
            self.start = start.split(separator: " ").map(String.init)
            self.tokens = tokens.split(separator: " ").map(String.init)
            self.feature = feature
        }
    }

    private static let serviceLevel: String = "a service level (a role's OPTIONS set its limits)"

    private static let constructs: [Construct] =
        [
            "SERVICE LEVEL", "SERVICE_LEVEL", "EFFECTIVE SERVICE", "EFFECTIVE SERVICE_LEVEL", "ATTACHED SERVICE",
            "ATTACHED SERVICE_LEVEL",
        ]
        .flatMap { [Construct("", at: $0, serviceLevel), Construct("LIST", at: $0 + "S", serviceLevel)] } + [
            Construct("ATTACH", at: "ATTACH", serviceLevel),
            Construct("DETACH", at: "DETACH", serviceLevel),
            Construct("PRUNE", at: "PRUNE MATERIALIZED", "PRUNE MATERIALIZED VIEW"),
            Construct("", at: "SEARCH INDEX", "a search index"),
            Construct("RESTRICT", at: "RESTRICT", "RESTRICT"),
            Construct("UNRESTRICT", at: "UNRESTRICT", "UNRESTRICT"),
            Construct("", at: "VECTOR_SEARCH_INDEXING ON", "the permission VECTOR_SEARCH_INDEXING"),
            Construct("", at: "AND PASSWORDS", "DESCRIBE with PASSWORDS"),
            Construct("", at: "BYPASS LARGE_DATA_GUARDRAILS", "BYPASS LARGE_DATA_GUARDRAILS"),
            Construct("CREATE TABLE", at: "TTL", "a per-row TTL column"),
            Construct("ALTER TABLE", at: "TTL", "a per-row TTL column"),
            Construct("CREATE INDEX", at: "( (", "a local index (an index on the column alone also serves one partition)"),
            Construct("CREATE CUSTOM", at: "( (", "a local index (an index on the column alone also serves one partition)"),
            Construct("", at: "REDUCEFUNC", "CREATE AGGREGATE"),
            Construct("SELECT", at: "MUTATION_FRAGMENTS (", "MUTATION_FRAGMENTS()"),
            Construct("SELECT", at: "BM25 OF", "ORDER BY … BM25 OF"),
            Construct("SELECT", at: "OR", "OR in a WHERE clause (use IN, or one query for each alternative)"),
            Construct("SELECT", at: "OFFSET", "OFFSET"),
            Construct("SELECT", at: "WITH ANN_OPTIONS", "ann_options"),
            Construct("TRUNCATE", at: "USING TIMEOUT", "TRUNCATE … USING TIMEOUT"),
        ]

    private static let functions: Set<String> = [
        "set_intersection", "geo_distance", "count_rows", "countrows", "scylla_timeuuid_list_index", "scylla_counter_shard_list",
    ]

    /// Words in the names of index classes.
    private static let indexClasses: Set<String> = ["lucene", "solr", "elassandra"]
    /// With what each is for.
    private static let indexOptions: [String: String] = [
        "query_analyzer": "text analyzers", "source_model": "tuning to a model of embeddings (set similarity_function)",
    ]

    /// The refusal of a statement that does not parse because of a missing feature; nil for other errors.
    static func refusal(of text: String, _ error: SyntaxError) -> CQLError? {
        let isInCondition: Bool = error.message.hasPrefix("IF compares ")
        guard isInCondition || error.message.hasPrefix("expected ") else { return nil }
        var start: [String] = []
        var around: [String] = []
        Array(text.utf8).withView { view in
            var lexer: Lexer = Lexer(view)
            var previous: Range<Int> = 0..<0
            // Strings and quoted names keep their quotes, so they match no word.
            let word: (Range<Int>) -> String = { String(decoding: view[$0].buffer.prefix(32), as: UTF8.self).uppercased() }
            while around.count < 3, let token = try? lexer.next(), token.kind != .endOfText {
                let range: Range<Int> = token.start..<token.end
                if start.count < 2 { start.append(word(range)) }
                if token.position == error.position { around = [word(previous)] }
                if !around.isEmpty { around.append(word(range)) }
                previous = range
            }
        }
        if isInCondition { return around.last == "LIKE" ? .notYet("LIKE in a condition") : nil }
        let found: Construct? = constructs.first { construct in
            start.starts(with: construct.start)
                && (around.dropFirst().starts(with: construct.tokens)
                    || construct.tokens.count > 1 && around.starts(with: construct.tokens))
        }
        return found.map { .notYet($0.feature) }
    }

    /// The error for a function that does not exist.
    static func unknownFunction(_ name: String, at position: SourcePosition) -> CQLError {
        functions.contains(name.lowercased())
            ? .notYet("\(position) the function \(name)") : .invalid("\(position) Unknown function '\(name)'")
    }

    /// What to add to the error for a table that does not exist, if it may be one of Cassandra's virtual tables.
    static func note(onTableOf keyspace: String) -> String {
        guard ["system_views", "system_metrics", "system_guardrails", "system_accord_debug"].contains(keyspace) else { return "" }
        return "; this virtual table is not supported, so use tholos admin or the Prometheus metrics"
    }

    static func check(_ index: CreateIndexStatement) throws(CQLError) {
        if let name = index.implementation,
            name.lowercased().split(separator: ".").contains(where: { indexClasses.contains(String($0)) })
        {
            throw .notYet("the index class \(name)")
        }
        for property in index.properties {
            guard property.name.name == "options", case .map(let entries) = property.value else { continue }
            for entry in entries {
                guard let purpose = indexOptions[entry.key.text] else { continue }
                throw .notYet("the index option \(entry.key.text), for \(purpose),")
            }
        }
    }
}
