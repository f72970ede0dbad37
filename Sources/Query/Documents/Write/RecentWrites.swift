// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Model
internal import Node
internal import Synchronization

/// The latest retryable write of each session of a lone node.
///
/// An insert records its attempt only in its documents, and receipts go with their database. So after a drop or a rename, only
/// this memory stops another attempt. It is enough, since all attempts come to this node, and it costs no write.
final class RecentWrites: Sendable {
    /// A table that had the records of an attempt.
    struct Table: Hashable, Sendable {
        let id: UUID
        let keyspace: String
        let name: String

        func isGone(from schema: Schema) -> Bool { schema.table(keyspace, name)?.id != id }
    }

    private struct Write {
        let number: Int64
        var isRunning: Bool = true
        var tables: [Table] = []
        /// Nil unless an attempt has ended with a small one.
        var reply: Document?
        /// The latest tables of the session's earlier writes.
        var earlierTables: [Table] = []

        var size: Int { 192 + 64 * (tables.count + earlierTables.count) + (reply?.size ?? 0) }

        /// The session's next write.
        func successor(number: Int64) -> Write {
            let new: [Table] = tables.filter { !earlierTables.contains($0) }
            let kept: [Table] = new.isEmpty ? earlierTables : Array((new + earlierTables).prefix(RecentWrites.earlierCountMax))
            return Write(number: number, earlierTables: kept)
        }
    }

    /// Two generations of sessions. The old one is forgotten when the new one is full.
    private struct Sessions {
        private var new: [UUID: Write] = [:]
        private var old: [UUID: Write] = [:]
        private var newSize: Int = 0

        func write(of session: UUID) -> Write? { new[session] ?? old[session] }

        mutating func put(_ write: Write, of session: UUID) {
            newSize += write.size - (new.updateValue(write, forKey: session)?.size ?? 0)
            guard newSize > RecentWrites.generationSize else { return }
            old = exchange(&new, with: [:])
            newSize = 0
        }
    }

    /// Several of them keep the shards from waiting for one lock.
    private final class Stripe: Sendable {
        let sessions: Mutex<Sessions> = Mutex(Sessions())
    }

    private static let generationSize: Int = 256 << 10
    private static let earlierCountMax: Int = 16
    private static let replySizeMax: Int = 2 << 10

    private let stripes: [Stripe] = (0..<16).map { _ in Stripe() }

    /// Runs an attempt when no other attempt of its write is running, unless the records of an earlier one are gone.
    func run(_ invocation: Invocation, as id: RetryID) async throws(DocumentError) -> Document {
        let operation: Operation = invocation.operation
        let stripe: Stripe = stripes[Int((id.session.high ^ id.session.low) % UInt64(stripes.count))]
        var write: Write = try await takeTurn(id, in: stripe, operation)
        guard write.number == id.number else {
            // The session has moved on, so only the records of this write can tell what became of it.
            let isLost: Bool = (write.tables + write.earlierTables).contains {
                ($0.keyspace == invocation.database || invocation.command.isAdminOnly)
                    && $0.isGone(from: operation.service.node.schema)
            }
            if isLost { throw Attempt(id, statement: 0).tooOld(latest: write.number) }
            return try await invocation.service.admission.run(invocation)
        }
        defer {
            write.isRunning = false
            stripe.sessions.withLock { if $0.write(of: id.session)?.number == id.number { $0.put(write, of: id.session) } }
        }
        if let lost = write.tables.first(where: { $0.isGone(from: operation.service.node.schema) }) {
            if let reply = write.reply { return reply }
            throw DocumentError(
                217,
                "txnNumber \(id.number) cannot be retried: its collection in the database \(ExtendedJSON.quoted(lost.keyspace)) was"
                    + " dropped or renamed, and an earlier attempt may have been applied before"
            )
        }
        var isAnswered: Bool = false
        defer { if isAnswered || operation.hasWritten { write.tables = operation.retryRecords(adding: write.tables) } }
        let reply: Document = try await invocation.service.admission.run(invocation)
        isAnswered = true
        write.reply = reply.size <= Self.replySizeMax ? reply.detached : nil
        return reply
    }

    /// Marks the write as running, and returns what its earlier attempts have left, or else the session's later write.
    private func takeTurn(_ id: RetryID, in stripe: Stripe, _ operation: Operation) async throws(DocumentError) -> Write {
        var waitCount: Int = 0
        while true {
            let turn: Write? = stripe.sessions.withLock { sessions in
                var write: Write = Write(number: id.number)
                if let last = sessions.write(of: id.session) {
                    if last.number > id.number { return last }
                    if last.number == id.number, last.isRunning { return nil }
                    write = last.number == id.number ? last : last.successor(number: id.number)
                    write.isRunning = true
                }
                sessions.put(write, of: id.session)
                return write
            }
            if let turn { return turn }
            try await operation.backOff(attempt: waitCount)
            waitCount += 1
        }
    }
}
