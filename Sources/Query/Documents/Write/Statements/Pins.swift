// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import Model
internal import Node

/// Makes a retryable statement that does not name `_id` apply to one document, however often it is sent.
///
/// A write leaves a *receipt* beside its document. But a retry may choose another document, and would not find that receipt there.
///
/// The statement records the document that it chose under its session before it writes. An attempt that finds such a pin
/// looks for the receipt in that document's partition. If there is none, it leaves one that stops the earlier attempt, and
/// only then pins its own choice. A statement that matches nothing, or fails, pins `noDocument` and leaves its receipt there.
///
/// Invariants:
/// 1. A pin is durable no later than the write that it names.
/// 2. A pin is replaced only when its write can never be applied. So at most one choice of a statement is.
/// 3. Each pin of a statement has the next *generation*, from 1. A receipt stops the generations up to one, so the statement can
///    choose the same document again.
final class Pins {
    enum Outcome: Sendable {
        /// Go on with this attempt.
        case pinned(Attempt)
        /// An earlier attempt has ended the statement.
        case repeated(Result<WriteResult, DocumentError>)
        /// An earlier attempt was stopped; choose again.
        case cleared
    }

    private enum Found: Sendable {
        case own(generation: Int, version: Int64)
        case earlier(id: [UInt8], generation: Int, version: Int64)
    }

    private let attempt: Attempt
    private let operation: Operation
    private let isDeletion: Bool
    /// The version of the pin whose attempt is known not to be applied, ever.
    private var settled: Int64?
    /// That of its own latest pin.
    private var generation: Int = 0

    init(_ attempt: Attempt, _ operation: Operation, isDeletion: Bool = false) {
        self.attempt = attempt
        self.operation = operation
        self.isDeletion = isDeletion
    }

    /// A partition key of the session that no document has, and that is not that of its pins.
    var noDocument: [UInt8] { [0xFF] + attempt.id.session.bytes + [0] }

    /// Pins a document for each of some statements of one command, in one write.
    ///
    /// Call it again for a statement only when the attempt that it returned has certainly not been applied.
    static func pin(
        _ choices: [(pins: Pins, id: [UInt8])],
        in collection: Collection,
        _ operation: Operation
    ) async throws(DocumentError) -> [Outcome] {
        // A power loss must not take a pin and leave its write, which may be in another log.
        let found: [Found] = try await operation.perform(choices.map { $0.pins.pinning($0.id, in: collection) }, needsSync: true)
        let stops: [RowUpdate<StatementRunner.Outcome?>] = zip(choices, found).compactMap { choice, found in
            guard case .earlier(let id, let generation, _) = found else { return nil }
            return choice.pins.stopping(generation, at: id, in: collection)
        }
        var results: ArraySlice<StatementRunner.Outcome?> = stops.isEmpty ? [] : try await operation.perform(stops)[...]
        return zip(choices, found).map { choice, found in
            switch found {
            case .own(let generation, let version):
                (choice.pins.settled, choice.pins.generation) = (version, generation)
                var pinned = choice.pins.attempt
                pinned.generation = generation
                return .pinned(pinned)
            case .earlier(_, _, let version):
                if let result = results.removeFirst() { return .repeated(result) }
                choice.pins.settled = version
                return .cleared
            }
        }
    }

    /// The statement's first pin, to be written together with its document. It holds only if no attempt has pinned anything.
    ///
    /// Nil if one is known to have done so.
    func firstPin(of id: [UInt8], in collection: Collection) -> (part: GroupPart, attempt: Attempt)? {
        guard settled == nil else { return nil }
        var pinned = attempt
        pinned.generation = 1
        let row = Self.row(attempt, collection)
        let pin = Self.document(attempt, generation: pinned.generation, id: id)
        var mutation = RowMutation(timestamp: operation.node.wallTime)
        mutation.put(pin, at: row.key, in: row.table, lifetime: Attempt.lifetime)
        var part = GroupPart(rows: [row], mutation: mutation.bytes) { [number = attempt.id.number] fragments in
            guard let stored = try? DocumentRow(fragments[0]) else { return false }
            return stored.document.map { ($0["txn"]?.asExactInt64 ?? 0) < number } ?? true
        }
        part.isPrerequisite = true
        return (part, pinned)
    }

    /// Leaves the receipt of a statement that has pinned `noDocument`.
    ///
    /// The value is the statement's result, which another attempt may have decided, or nil if one has stopped this attempt.
    func ending(with result: StatementRunner.Outcome, in collection: Collection) -> RowUpdate<StatementRunner.Outcome?> {
        assert(generation > 0, "a statement pins before it leaves its receipt")
        let receipt: Receipt? =
            operation.runtime.planted.contains(.allowLateAttempt) ? nil : Receipt(number: attempt.id.number, result: result)
        return leaving(receipt, giving: result, generation: generation, at: noDocument, in: collection)
    }

    private func pinning(_ id: [UInt8], in collection: Collection) -> RowUpdate<Found> {
        let (attempt, settled) = (attempt, settled)
        return RowUpdate(row: Self.row(attempt, collection), lifetime: Attempt.lifetime, isDeletion: isDeletion, isOfSession: true)
        {
            (row, version) throws(DocumentError) in
            var generation = 0
            if let pin = row.document, try attempt.isSame(as: pin["txn"]?.asExactInt64 ?? 0) {
                generation = Int(pin["generation"]?.asExactInt64 ?? 0)
                if row.version != settled, case .binary(_, let earlier)? = pin["id"] {
                    return (.keep, .earlier(id: earlier, generation: generation, version: row.version))
                }
            }
            let pin = Self.document(attempt, generation: generation + 1, id: id)
            return (.put(pin), .own(generation: generation + 1, version: version))
        }
    }

    /// The ObjectId from which an insert's documents without `_id` count up: `proposed`, unless an earlier attempt chose one.
    func firstID(proposing proposed: ObjectID, in collection: Collection) async throws(DocumentError) -> ObjectID {
        let attempt = attempt
        let update =
            RowUpdate<ObjectID>(row: Self.row(attempt, collection), lifetime: Attempt.lifetime) { (row, _) throws(DocumentError) in
                if let pin = row.document, try attempt.isSame(as: pin["txn"]?.asExactInt64 ?? 0),
                    case .objectID(let id)? = pin["id"]
                {
                    return (.keep, id)
                }
                return (.put(["txn": .int64(attempt.id.number), "id": .objectID(proposed)]), proposed)
            }
        return try await operation.perform([update], needsSync: true)[0]
    }

    /// Its value is the result if the attempt has left one at the document; otherwise it will never be applied.
    private func stopping(_ generation: Int, at id: [UInt8], in collection: Collection) -> RowUpdate<StatementRunner.Outcome?> {
        let receipt: Receipt = Receipt(number: attempt.id.number, result: nil, stoppedGeneration: generation)
        return leaving(receipt, giving: nil, generation: generation, at: id, in: collection)
    }

    /// Writes a receipt beside a document, unless one there has a result or has stopped `generation`.
    private func leaving(
        _ new: Receipt?,
        giving result: StatementRunner.Outcome?,
        generation: Int,
        at id: [UInt8],
        in collection: Collection
    ) -> RowUpdate<StatementRunner.Outcome?> {
        let attempt = attempt
        return RowUpdate(
            row: RowKey(collection.receipts, attempt.receiptKey(besides: DocumentRow.key(id))),
            orderedBy: RowKey(collection.table, DocumentRow.key(id)),
            lifetime: Attempt.lifetime,
            isDeletion: isDeletion,
            isOfSession: id == noDocument
        ) { (row, _) throws(DocumentError) in
            if let receipt = row.document.map({ Receipt($0) }), try attempt.isSame(as: receipt.number),
                receipt.result != nil || receipt.stoppedGeneration >= generation
            {
                return (.keep, receipt.result)
            }
            return (new.map { .put($0.document) } ?? .keep, result)
        }
    }

    private static func document(_ attempt: Attempt, generation: Int, id: [UInt8]) -> Document {
        ["txn": .int64(attempt.id.number), "generation": .integer(generation), "id": .binary(subtype: 0, id)]
    }

    /// No encoded `_id` starts with 0xFF.
    private static func row(_ attempt: Attempt, _ collection: Collection) -> RowKey {
        RowKey(collection.receipts, attempt.receiptKey(besides: DocumentRow.key([0xFF] + attempt.id.session.bytes)))
    }
}
