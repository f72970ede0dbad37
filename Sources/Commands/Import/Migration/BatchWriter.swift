// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import MongoProtocol
internal import ToolSupport

/// Writes documents as they are, whatever their collection's validator says.
struct BatchWriter: Sendable {
    typealias Refusal = (document: Document, failure: ServerFailure)

    let endpoint: any DocumentEndpoint
    let name: CollectionName
    let timer: any Executor

    private static let overloads: Set<ErrorCode> = [
        .exceededMemoryLimit, .temporarilyUnavailable, .ingressRequestRateLimitExceeded,
    ]
    private static let verbatim: Document = ["bypassDocumentValidation": true, "bypassEmptyTsReplacement": true]
    private static let exactly: Document = ["collation": ["locale": "simple"]]

    func insert(_ documents: [Document], isOrdered: Bool = false) async throws -> [Refusal] {
        try await write(documents, as: "documents", of: name.command("insert", Self.verbatim), isOrdered: isOrdered)
    }

    /// Inserts documents as a unit of a bulk load, and in the ordinary way what that leaves.
    ///
    /// - Parameter isResumed: whether an earlier run may have sent them.
    func load(
        _ documents: [Document],
        by sender: CollectionLoad.Sender,
        isResumed: Bool,
        isOrdered: Bool
    ) async throws -> (refusals: [Refusal], answer: CollectionLoad.Answer) {
        var (rest, refusals, answer) = (documents, [Refusal](), CollectionLoad.Answer())
        repeat {
            answer = await sender.send(rest, to: endpoint, repeatedCount: isResumed ? rest.count : 0, refusalsMax: rest.count)
            refusals += answer.refusals.map { (rest[$0.index], $0.failure) }
            rest.removeFirst(answer.count)
        } while !rest.isEmpty && answer.count > 0 && answer.obstacle == nil
        let later = try await insert(rest, isOrdered: isOrdered)
        var stored: Set<[UInt8]> = []
        if answer.isInDoubt {
            let taken = later.filter { $0.failure.code == .duplicateKey }.map(\.document.id)
            _ = try await endpoint.lookUp(taken, in: name) { stored.formUnion($0.map(\.array)) }
        }
        // The unit that failed has stored those documents itself.
        return (refusals + later.filter { stored.remove($0.document.array) == nil }, answer)
    }

    /// An insert sorts the metadata of a measurement, and an update does not. So unsorted ones are inserted, and then replaced.
    ///
    /// - Parameter newID: gives an `_id` to such a measurement if it has none.
    func insert(measurements: [Document], metaField: String, isOrdered: Bool, newID: () -> ObjectID) async throws -> [Refusal] {
        var unsorted: [Document] = []
        let documents: [Document] = measurements.map { measurement in
            guard measurement.sortingMetadata(in: metaField) != measurement else { return measurement }
            let id: Document = measurement["_id"] == nil ? ["_id": .objectID(newID())] : [:]
            unsorted.append(id.adding(measurement))
            return unsorted[unsorted.count - 1]
        }
        let refusals: [Refusal] = try await insert(documents, isOrdered: isOrdered)
        // The `_id` of a refused measurement may be that of another one.
        for refusal in refusals {
            if let place = unsorted.lastIndex(of: refusal.document) { unsorted.remove(at: place) }
        }
        if let refused = try await replace(unsorted, isOrdered: false).first {
            throw ImportError.failure("\(name): cannot keep the metadata of the measurement \(ExtendedJSON.excerpt(refused.id))")
        }
        return refusals
    }

    /// Replaces or inserts the documents, and returns those that were refused.
    func replace(_ documents: [Document], isOrdered: Bool) async throws -> [Document] {
        let statements: [Document] = documents.map {
            Self.exactly.adding(["q": ["_id": ["$eq": $0.id]], "u": .document($0), "upsert": true])
        }
        return try await write(statements, as: "updates", of: name.command("update", Self.verbatim), isOrdered: isOrdered)
            .compactMap { $0.document["u"]?.asDocument }
    }

    func delete(_ ids: [Value]) async throws {
        let statements: [Document] = ids.map { Self.exactly.adding(["q": ["_id": ["$eq": $0]], "limit": 1]) }
        let refusals: [Refusal] = try await write(statements, as: "deletes", of: name.command("delete"), isOrdered: false)
        if let refusal = refusals.first { throw ImportError.failure("cannot delete from \(name): \(refusal.failure)") }
    }

    static func describe(_ refusal: Refusal, in name: CollectionName) -> String {
        "\(name): the document with _id \(ExtendedJSON.excerpt(refusal.document.id)) was refused: \(refusal.failure)"
    }

    /// Waits while the node is overloaded, for a minute at most.
    private func write(_ statements: [Document], as field: String, of command: Document, isOrdered: Bool) async throws -> [Refusal]
    {
        let command: Document = command.adding(["ordered": .bool(isOrdered), "writeConcern": ["w": "majority", "j": true]])
        var refusals: [Refusal] = []
        for var batch in statements.batches {
            var pauses: Int = 0
            while !batch.isEmpty {
                let retried: Set<ErrorCode> = pauses < 120 ? Self.overloads : []
                let reply: Document = try await endpoint.require(
                    command,
                    in: name.database,
                    allowing: retried,
                    sequences: [(field, batch)]
                )
                var again: [Document] = ServerFailure(reply) == nil ? [] : batch
                var skipped: [Document] = []
                for failure in ServerFailure.ofWrites(in: reply) {
                    guard let index = failure.index, batch.indices.contains(index),
                        retried.contains(failure.code) || failure.code == .immutableField
                            || CollectionWriter.documentErrors.contains(failure.code)
                    else { throw ImportError.failure("\(endpoint.place): cannot write to \(name): \(failure)") }
                    if retried.contains(failure.code) {
                        again.append(batch[index])
                    } else {
                        refusals.append((batch[index], failure))
                    }
                    if isOrdered { skipped = Array(batch[(index + 1)...]) }
                }
                if !again.isEmpty {
                    pauses += 1
                    await timer.pause(nanoseconds: 500_000_000)
                }
                batch = again + skipped
            }
        }
        return refusals
    }
}
