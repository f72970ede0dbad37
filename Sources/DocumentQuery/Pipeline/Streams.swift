// SPDX-License-Identifier: Apache-2.0

package import BSON

/// A batch ends once it has this many bytes.
private let batchSizeMax = 4 << 20

/// Turns each document into none, one or many, and gives them in batches of bounded size.
final class FlatMapStream<Results: IteratorProtocol<Document>>: DocumentStream {
    private let input: any DocumentStream
    private let context: QueryContext
    private let transform: (Document) throws -> Results
    private var pending: ArraySlice<Document> = []
    private var kept: PendingBatch
    private var results: Results?

    init(_ input: any DocumentStream, _ context: QueryContext, _ transform: @escaping (Document) throws -> Results) {
        self.input = input
        self.context = context
        self.transform = transform
        kept = PendingBatch(context)
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        // An iterator of many results still holds its document.
        defer { if pending.isEmpty, results == nil || Results.self == OptionalDocument.self { pending = kept.keep([]) } }
        if pending.isEmpty, results == nil {
            guard let batch = try await input.next(wanted: wanted) else { return nil }
            pending = kept.keep(batch)
        }
        var (batch, size) = ([Document](), 0)
        try await context.compute {
            while batch.count < max(wanted, 1), size < batchSizeMax {
                if let result = results?.next() {
                    batch.append(result)
                    size += result.size + 64
                    try charge(document: result)
                } else {
                    results = nil
                    guard let document = pending.first else { break }
                    results = try step(on: document) { try transform(document) }
                    pending.removeFirst()
                }
            }
        }
        return batch
    }
}

/// Turns each document into another by a function that may read collections.
final class AsyncMapStream: DocumentStream {
    /// `upcoming` are the documents that follow, for which the function may read ahead.
    typealias Transform = (Document, _ upcoming: ArraySlice<Document>) async throws -> Document

    private let input: any DocumentStream
    private let context: QueryContext
    private let transform: Transform
    private var pending: ArraySlice<Document> = []
    private var kept: PendingBatch

    init(_ input: any DocumentStream, _ context: QueryContext, _ transform: @escaping Transform) {
        kept = PendingBatch(context)
        (self.input, self.context, self.transform) = (input, context, transform)
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        defer { if pending.isEmpty { pending = kept.keep([]) } }
        if pending.isEmpty {
            guard let batch = try await input.next(wanted: wanted) else { return nil }
            pending = kept.keep(batch)
        }
        var (batch, size) = ([Document](), 0)
        while batch.count < max(wanted, 1), size < batchSizeMax, let document = pending.popFirst() {
            try context.checkDeadline()
            do { batch.append(try await transform(document, pending)) } catch { throw DocumentError(wrapping: error) }
            size += batch[batch.count - 1].size
        }
        return batch
    }
}

extension DocumentStream {
    /// Its documents as `transform` gives them, without those for which it gives nil.
    package func compactMap(in context: QueryContext, _ transform: @escaping (Document) throws -> Document?) -> any DocumentStream {
        FlatMapStream(self, context) { OptionalDocument(try transform($0)) }
    }
}

/// None or one document, for `FlatMapStream`.
struct OptionalDocument: IteratorProtocol {
    private var document: Document?

    init(_ document: Document?) { self.document = document }

    mutating func next() -> Document? { document.take() }
}

/// Makes its stream when it is first read.
final class DeferredStream: DocumentStream {
    private let open: () async throws -> any DocumentStream
    private var stream: (any DocumentStream)?
    var spills: SpillCounts? { stream?.spills }

    init(_ open: @escaping () async throws -> any DocumentStream) { self.open = open }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        if stream == nil {
            do { stream = try await open() } catch { throw DocumentError(wrapping: error) }
        }
        return try await stream?.next(wanted: wanted)
    }
}
