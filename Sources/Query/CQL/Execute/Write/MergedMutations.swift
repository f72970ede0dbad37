// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model
internal import Node
internal import Storage

/// What several statements or parts of one write, by where it goes.
struct MergedMutations {
    private(set) var byTarget: [WriteTarget: [UInt8]] = [:]
    /// The bytes of all.
    private(set) var size = 0
    /// The tokens of the partitions that they are of.
    private(set) var tokens: Set<Model.Token> = []
    private var lastToken: Model.Token?
    private var keyspace: String?
    private var isOfSeveralKeyspaces = false

    /// Whether they are of several partitions.
    var isSpread: Bool { tokens.count > 1 || isOfSeveralKeyspaces }

    /// Adds what one statement writes to a table.
    mutating func add(
        _ mutations: [ShardMutation],
        of table: TableSchema,
        _ processor: QueryProcessor
    ) throws(CQLError) {
        guard !mutations.isEmpty else { return }
        if let keyspace, keyspace != table.keyspace { isOfSeveralKeyspaces = true }
        keyspace = table.keyspace
        for mutation in mutations {
            size += mutation.bytes.count
            try processor.check(writeSize: size)
            try charge(16 + mutation.bytes.count / 32)
            notePartitions(of: mutation.bytes)
            byTarget[mutation.target, default: []] += mutation.bytes
        }
    }

    private mutating func notePartitions(of mutation: [UInt8]) {
        // It was encoded here, and so can be read.
        try? MutationReader.forEachEntry(of: mutation) { (_, key, _) in
            let token = Key.token(of: key)
            // Most batches are of one partition.
            if token == lastToken { return }
            lastToken = token
            tokens.insert(token)
        }
    }
}
