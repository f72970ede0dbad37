// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Model

/// Finds the order of insertion of a collection that keeps none, since a capped copy evicts its documents by that.
///
/// The documents come in the order of `_id`, which must be that of their writes to within a second. The times of their inserts then
/// decide within that second.
struct AssumedOrder {
    /// The time of an insert in microseconds, then a finer time or the number of its statement, and then the place by `_id`.
    private typealias Place = (time: Int64, detail: Int64, position: Int)

    /// An ObjectId tells its time to so many microseconds. The writes of one batch differ by less.
    private static let precision: Int64 = 1_000_000
    /// The most bytes of documents that wait for earlier ones.
    private static let waitingSizeMax: Int = 16 << 20

    private let collection: Collection
    private let sizeMax: Int64
    private var (count, size): (Int, Int) = (0, 0)
    private var latestWrite: Int64 = 0
    private var waiting: [(place: Place, document: Document)] = []
    private var waitingSize: Int = 0
    /// The place of the last document that was passed on, and `latestWrite` at that moment.
    private var passed: (place: Place, latestWrite: Int64) = ((.min, 0, 0), 0)
    private var lastObjectID: (id: ObjectID, detail: Int64)?

    init(of collection: Collection, sizeMax: Int64) { (self.collection, self.sizeMax) = (collection, sizeMax) }

    /// Takes the next documents in the order of `_id`, and returns those that are next in the order of insertion.
    mutating func take(_ documents: [Document], _ operation: Operation) async throws(DocumentError) -> [Document] {
        size = documents.reduce(size) { $0 + $1.size }
        guard count + documents.count <= 1 || size <= sizeMax else {
            throw refusal("take more than the size of \(sizeMax) bytes", "delete the old ones first, or give a larger size")
        }
        var rest: ArraySlice<Document> = documents[...]
        while !rest.isEmpty {
            let keys: [[UInt8]] = rest.map { DocumentRow.key(DocumentRow.id(of: $0)) }
            for fragment in try await operation.read(leading: keys, of: collection.table, at: .quorum) {
                let document: Document = rest.removeFirst()
                // Its deletion makes the copy fail.
                guard fragment != nil else { continue }
                let place: Place = try place(of: document, try DocumentRow(fragment))
                guard place > passed.place else { throw misorder }
                waiting.append((place, document))
                waitingSize += document.size
                count += 1
            }
        }
        if waitingSize > Self.waitingSizeMax { return pass(before: .max, keeping: waiting.count / 2) }
        return latestWrite - passed.latestWrite > Self.precision ? pass(before: latestWrite - Self.precision) : []
    }

    /// The documents that `take` has held back.
    mutating func finish() -> [Document] { pass(before: .max) }

    private mutating func pass(before time: Int64, keeping keptCount: Int = 0) -> [Document] {
        waiting.sort { $0.place < $1.place }
        let due: Int = waiting.dropLast(keptCount).prefixCount { $0.place.time < time }
        let documents: [Document] = waiting[..<due].map(\.document)
        passed = (due > 0 ? waiting[due - 1].place : passed.place, latestWrite)
        waiting.removeFirst(due)
        waitingSize -= documents.reduce(0) { $0 + $1.size }
        return documents
    }

    private mutating func place(of document: Document, _ row: DocumentRow) throws(DocumentError) -> Place {
        guard case .objectID(let id)? = document["_id"] else {
            try note(row.version)
            return (row.origin?.timestamp ?? row.version, Int64(row.origin?.attempt.statement ?? 0), count)
        }
        // An ObjectId has the second of the insert, also after an update. A version outside that second may be an update's.
        let second: Int64 = Int64(id.seconds) * 1_000_000
        try note(second)
        var detail: Int64 = row.origin?.timestamp ?? (abs(row.version - second) < 2 * Self.precision ? row.version : 0)
        // The ids of one process ascend. They differ only in their last three bytes within a second.
        if let last = lastObjectID, last.id.seconds == id.seconds, last.id.rest >> 24 == id.rest >> 24 {
            detail = max(detail, last.detail)
        }
        lastObjectID = (id, detail)
        return (second, detail, count)
    }

    private mutating func note(_ written: Int64) throws(DocumentError) {
        guard written > latestWrite - Self.precision else { throw misorder }
        latestWrite = max(latestWrite, written)
    }

    private var misorder: DocumentError {
        refusal(
            "were not last written in the order of their _id",
            "create a capped collection, and insert them there, oldest first"
        )
    }

    private func refusal(_ fault: String, _ remedy: String) -> DocumentError {
        let text: String =
            "the documents of \(collection.namespace) \(fault), and it keeps no insertion order that tells the newest"
        return DocumentError(.illegalOperation, "\(text); \(remedy)")
    }
}
