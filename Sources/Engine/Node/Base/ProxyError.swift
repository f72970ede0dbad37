// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Cluster
package import Model
package import Storage

/// Why a request to the `StorageProxy` failed.
///
/// Most callers need only `kind`, `mayHaveWritten` and `description`.
///
/// It is indirect so that the results of requests that succeed are small, and cheap to copy.
package indirect enum ProxyError: Error, Sendable, CustomStringConvertible {
    /// This node could not read the rows, or could not make what it read durable.
    case storage(StorageError)
    /// This node's store refused the write or failed at it.
    case write(WriteError)
    case replicaRead(ReadRefusal)
    case replicaWrite(ReplicaOutcome)
    case paxos(PaxosOutcome)
    /// The node is too busy to start the request; the text says why.
    case overloaded(String)
    /// The table has an index that the write was planned without. Plan it again with the current schema.
    case staleSchema
    /// The table was dropped or truncated during a scan.
    case tableDropped
    /// The `LargeRowGate` has not admitted rows of this many bytes.
    case largeRow(size: Int)
    /// A transaction that is being committed has locked the partition. Nothing was written.
    case locked
    /// The caller's own input or function has failed with this error. Nothing was written.
    case caller(any Error)

    /// The classes of failure that a client is told apart.
    package enum Kind: Sendable {
        case overloaded
        /// Too few replicas are up.
        case unavailable
        case timeout
        case tooLarge
        case diskFull
        case tableDropped
        case staleSchema
        case shuttingDown
        /// A damaged file, a failed disk, or any other fault of a node.
        case failure
    }

    package var kind: Kind {
        switch self {
        case .overloaded, .largeRow, .locked, .replicaRead(.viewLost), .storage(.viewLost): .overloaded
        case .staleSchema: .staleSchema
        case .tableDropped, .storage(.tableDropped), .write(.unknownTable): .tableDropped
        case .write(.closed), .write(.drained), .write(.commitLog(.closed)): .shuttingDown
        case .write(let error): Self.kind(of: RequestFailure(error))
        case .storage(.commitLog(.noRoom)): .diskFull
        case .storage, .replicaRead(.malformed), .caller: .failure
        case .replicaRead(.outcome(let outcome)), .replicaWrite(let outcome): Self.kind(of: outcome)
        case .paxos(.unavailable): .unavailable
        case .paxos(.failure(_, _, let failures)): Self.kind(of: failures.first?.failure)
        case .paxos: .timeout
        }
    }

    /// Whether the write may have been applied, or may still be.
    ///
    /// If false, it never will be.
    package var mayHaveWritten: Bool {
        switch self {
        case .write(.commitLog(.tooLarge)): false
        case .write(.commitLog), .replicaWrite(.timeout), .replicaWrite(.failure): true
        case .paxos(.unknown), .paxos(.appliedUnconfirmed): true
        default: false
        }
    }

    package var description: String {
        switch self {
        case .storage(let error): error.descriptionForClients
        case .write(let error): error.description
        case .overloaded(let text): text
        case .locked: "a transaction that is being committed has locked the document; nothing was written, try again"
        case .caller(let error): "\(error)"
        case .largeRow(let size): "this node has no memory free for a row of \(size) bytes; try again"
        case .staleSchema: "an index was added to the table while the write was under way; nothing was written, try again"
        case .tableDropped: StorageError.tableDropped.description
        case .replicaRead(.viewLost): StorageError.viewLost.description
        case .replicaRead(.malformed(let id, let error)): "the answer of node \(id) cannot be decoded: \(error)"
        case .replicaRead(.outcome(let outcome)), .replicaWrite(let outcome): Self.describe(outcome)
        case .paxos(let outcome): Self.describe(outcome)
        }
    }

    private static func kind(of outcome: ReplicaOutcome) -> Kind {
        switch outcome {
        case .overloaded: .overloaded
        case .unavailable: .unavailable
        case .timeout: .timeout
        case .failure(_, _, let failures, _): kind(of: failures.first?.failure)
        case .success: .failure
        }
    }

    private static func kind(of failure: RequestFailure?) -> Kind {
        switch failure?.reason {
        case .overloaded, .staleEpoch, .behind: .overloaded
        case .invalid: .tooLarge
        case .diskFull: .diskFull
        case .incompatibleSchema: .tableDropped
        case .staleSchema: .staleSchema
        case .timeout: .timeout
        case .nodeDown: .unavailable
        case .unknown, .corruption, .readTooManyTombstones, nil: .failure
        }
    }

    private static func describe(_ outcome: ReplicaOutcome) -> String {
        switch outcome {
        case .success: "the request succeeded"
        case .overloaded(let limit): "\(limit) requests of this shard are already waiting for other nodes; try again later"
        case .unavailable(let required, let alive): "\(required) replicas are needed, but only \(alive) are up"
        case .timeout(let received, let required, _): "timed out: \(received) of \(required) replicas answered"
        case .failure(let received, let required, let failures, _):
            "\(received) of \(required) replicas answered; "
                + failures.map { "node \($0.id): \($0.failure.text)" }.joined(separator: "; ")
        }
    }

    private static func describe(_ outcome: PaxosOutcome) -> String {
        switch outcome {
        case .applied, .notApplied, .read: "the request succeeded"
        case .appliedUnconfirmed(let received, let required):
            "the write was applied, but only \(received) of \(required) replicas confirmed it in time"
        case .unknown(let received, let required):
            "timed out after \(received) of \(required) replicas accepted the write; it may still be applied"
        case .timeout(let received, let required, let contended):
            "timed out: \(received) of \(required) replicas answered, after \(contended) conflicts with other writes;"
                + " nothing was written"
        case .failure(let received, let required, let failures):
            describe(ReplicaOutcome.failure(received: received, required: required, failures: failures, hasData: false))
        case .unavailable(let required, let alive): describe(ReplicaOutcome.unavailable(required: required, alive: alive))
        }
    }

    /// The deadline has passed before a write has begun.
    static var notStarted: ProxyError { .paxos(.timeout(received: 0, required: 1, contended: 0)) }

    static var closeTimeout: ProxyError { .replicaRead(.outcome(.timeout(received: 0, required: 1, hasData: false))) }

    static func clock(_ failure: String) -> ProxyError { .overloaded("the node's clock cannot be stored: \(failure)") }
}

/// Why a read through replicas gave nothing.
package enum ReadRefusal: Error, Sendable {
    case outcome(ReplicaOutcome)
    /// A replica's answer can't be decoded.
    case malformed(NodeID, MalformedBytes)
    /// The replicas whose views were to be read are gone or have failed, so the reader must start over.
    case viewLost([ReplicaFailure])
}

extension RequestFailure {
    static func unknownTable(_ storageID: UUID) -> RequestFailure {
        RequestFailure(.incompatibleSchema, "unknown table with storage id \(storageID)")
    }

    /// What a coordinator is told of a write that failed here.
    init(_ error: WriteError) {
        switch error {
        case .unknownTable: self.init(.incompatibleSchema, error.description)
        case .diskFull, .readOnly, .commitLog(.noRoom): self.init(.diskFull, error.description)
        case .behind, .flushFailing, .outOfMemory, .unsettled, .beingCopied: self.init(.overloaded, error.description)
        case .rowsMoved: self.init(.staleEpoch, error.description)
        case .tooLarge, .commitLog(.tooLarge): self.init(.invalid, error.description)
        case .views: self.init(.corruption, error.description)
        default: self.init(.unknown, error.description)
        }
    }

    /// What a coordinator is told of a read that failed here.
    package init(_ error: StorageError) {
        switch error {
        case .corruption: self.init(.corruption, error.descriptionForClients)
        case .tableDropped: self.init(.incompatibleSchema, error.description)
        case .viewLost: self.init(.overloaded, error.description)
        default: self.init(.unknown, error.description)
        }
    }
}

extension StorageError {
    /// The description without the keys of a damaged block, which a client may not be allowed to see.
    package var descriptionForClients: String {
        guard case .corruption(let error) = self else { return description }
        return CorruptionError(
            path: error.path,
            offset: error.offset,
            length: error.length,
            expected: error.expected,
            found: error.found,
            advice: error.advice
        ).description
    }
}

extension StorageError {
    init(_ error: MalformedBytes, inRowOf table: TableSchema) {
        let path: String = "\(table.keyspace).\(table.name)"
        self = .corruption(CorruptionError(path: path, offset: error.offset, expected: error.expected, found: "a malformed row"))
    }
}
