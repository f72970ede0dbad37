// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol

/// Writes that a session executes in one request.
public struct TholosBatch: Sendable {
    /// The kinds of CQL's batches.
    public enum Kind: Sendable {
        /// All its writes are applied in the end, or none.
        case logged
        /// It is faster, but a failure may leave some partitions unwritten.
        case unlogged
        /// It changes counters.
        case counter
    }

    private let kind: Kind
    private(set) var entries: [(cql: String, arguments: TholosArguments)] = []

    /// Creates an empty batch.
    public init(_ kind: Kind = .logged) { self.kind = kind }

    /// Adds an `INSERT`, `UPDATE` or `DELETE`.
    public mutating func add(_ cql: String, arguments: TholosArguments = []) { entries.append((cql, arguments)) }

    var requestKind: BatchRequest.Kind {
        switch kind {
        case .logged: .logged
        case .unlogged: .unlogged
        case .counter: .counter
        }
    }
}
