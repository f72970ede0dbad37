// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Model
internal import Node

/// Makes a retryable statement that does not name `_id` apply to one document, however often it is sent.
///
/// The statement records the document that it chose under its session before it writes. An attempt that finds such a pin
/// looks for the receipt in that document's partition. If there is none, it leaves one that stops the earlier attempt, and
/// only then pins its own choice. A statement that matches nothing, or fails, pins `noDocument` and leaves its receipt there.
struct Pins {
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

    init(_ attempt: Attempt, _ operation: Operation, isDeletion: Bool = false) {
        self.attempt = attempt
        self.operation = operation
        self.isDeletion = isDeletion
    }

    /// A partition key of the session that no document has, and that is not that of its pins.
    var noDocument: [UInt8] { [0xFF] + attempt.id.session.bytes + [0] }

    /// Pins the document `id`.
    ///
    /// Call it again only when the attempt that it returned has certainly not been applied.
    mutating func pin(_ id: [UInt8], in collection: Collection) async throws(DocumentError) -> Outcome {
        let (attempt, settled) = (attempt, settled)
        let update = RowUpdate<Found>(row: Self.row(attempt, collection), lifetime: Attempt.lifetime, isDeletion: isDeletion) {
            (row, version) throws(DocumentError) in
            var generation = 0
            if let pin = row.document, try attempt.isSame(as: pin["txn"]?.asExactInt64 ?? 0) {
                generation = Int(pin["generation"]?.asExactInt64 ?? 0)
                if row.version != settled, case .binary(_, let earlier)? = pin["id"] {
                    return (.keep, .earlier(id: earlier, generation: generation, version: row.version))
                }
            }
            let pin: Document = [
                "txn": .int64(attempt.id.number), "generation": .integer(generation + 1), "id": .binary(subtype: 0, id),
            ]
            return (.put(pin), .own(generation: generation + 1, version: version))
        }
        switch try await operation.perform(update) {
        case .own(let generation, let version):
            self.settled = version
            var pinned = attempt
            pinned.generation = generation
            return .pinned(pinned)
        case .earlier(let id, let generation, let version):
            if let result = try await stop(generation, at: id, in: collection) { return .repeated(result) }
            self.settled = version
            return .cleared
        }
    }

    /// The ObjectId from which an insert's documents without `_id` count up: `proposed`, unless an earlier attempt chose one.
    func firstID(proposing proposed: ObjectID, in collection: Collection) async throws(DocumentError) -> ObjectID {
        let attempt = attempt
        return try await operation.perform(
            RowUpdate<ObjectID>(row: Self.row(attempt, collection), lifetime: Attempt.lifetime) { (row, _) throws(DocumentError) in
                if let pin = row.document, try attempt.isSame(as: pin["txn"]?.asExactInt64 ?? 0),
                    case .objectID(let id)? = pin["id"]
                {
                    return (.keep, id)
                }
                return (.put(["txn": .int64(attempt.id.number), "id": .objectID(proposed)]), proposed)
            }
        )
    }

    /// Returns the result if the attempt has left one at the document; otherwise it will never be applied.
    private func stop(
        _ generation: Int,
        at id: [UInt8],
        in collection: Collection
    ) async throws(DocumentError) -> Result<WriteResult, DocumentError>? {
        let attempt = attempt
        let update = RowUpdate<Result<WriteResult, DocumentError>?>(
            row: RowKey(collection.receipts, attempt.receiptKey(besides: DocumentRow.key(id))),
            orderedBy: RowKey(collection.table, DocumentRow.key(id)),
            lifetime: Attempt.lifetime,
            isDeletion: isDeletion
        ) { (row, _) throws(DocumentError) in
            if let receipt = row.document.map(Receipt.init), try attempt.isSame(as: receipt.number),
                receipt.result != nil || receipt.stoppedGeneration >= generation
            {
                return (.keep, receipt.result)
            }
            return (.put(Receipt(number: attempt.id.number, result: nil, stoppedGeneration: generation).document), nil)
        }
        return try await operation.perform(update)
    }

    /// No encoded `_id` starts with 0xFF.
    private static func row(_ attempt: Attempt, _ collection: Collection) -> RowKey {
        RowKey(collection.receipts, attempt.receiptKey(besides: DocumentRow.key([0xFF] + attempt.id.session.bytes)))
    }
}
