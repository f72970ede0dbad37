// SPDX-License-Identifier: Apache-2.0

package import BSON

/// Turns each document into none, one or many, and gives them in batches of bounded size.
final class FlatMapStream<Results: IteratorProtocol<Document>>: DocumentStream {
    private let input: BufferedInput
    private let context: QueryContext
    private let transform: (Document) throws -> Results
    private var results: Results?
    /// The input, if each of its documents has exactly one result.
    fileprivate var mapped: (any DocumentStream)?

    init(_ input: any DocumentStream, _ context: QueryContext, _ transform: @escaping (Document) throws -> Results) {
        self.input = BufferedInput(input, context)
        self.context = context
        self.transform = transform
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        if input.pending.isEmpty, results == nil, try await !input.read(wanted: wanted) { return nil }
        var batch = Batch(wanted: wanted, context)
        var pending = input.pending
        try await context.compute {
            while !batch.isFull {
                if let result = results?.next() {
                    batch.append(result)
                    if Results.self == OptionalDocument.self { results = nil }
                    try charge(document: result)
                } else {
                    results = nil
                    guard let document = pending.first else { break }
                    results = try step(on: document) { try transform(document) }
                    pending.removeFirst()
                }
            }
        }
        if pending.isEmpty, results == nil { input.release() } else { input.pending = pending }
        return batch.documents
    }

    func enableRewind() { mapped?.enableRewind() }

    func rewind(by count: Int) -> Bool {
        guard mapped?.rewind(by: count + input.pending.count) == true else { return false }
        input.release()
        return true
    }
}

/// Turns each document into another by a function that may read collections.
final class AsyncMapStream: DocumentStream {
    /// `upcoming` are the documents that follow, for which the function may read ahead.
    ///
    /// It must compute under `context.compute`.
    typealias Transform = (Document, _ upcoming: ArraySlice<Document>) async throws -> Document

    private let input: BufferedInput
    private let context: QueryContext
    private let transform: Transform

    init(_ input: any DocumentStream, _ context: QueryContext, _ transform: @escaping Transform) {
        (self.input, self.context, self.transform) = (BufferedInput(input, context), context, transform)
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        if input.pending.isEmpty, try await !input.read(wanted: wanted) { return nil }
        var batch = Batch(wanted: wanted, context)
        while !batch.isFull, let document = input.pending.popFirst() {
            do { batch.append(try await transform(document, input.pending)) } catch { throw DocumentError(wrapping: error) }
        }
        if input.pending.isEmpty { input.release() }
        return batch.documents
    }
}

extension DocumentStream {
    /// Its documents as `transform` gives them.
    package func map(in context: QueryContext, _ transform: @escaping (Document) throws -> Document) -> any DocumentStream {
        let stream = FlatMapStream(self, context) { OptionalDocument(try transform($0)) }
        stream.mapped = self
        return stream
    }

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

/// The documents of one stream after those of the other. Each is freed at its end.
final class Concatenation: DocumentStream {
    private var streams: [any DocumentStream]

    init(_ streams: [any DocumentStream]) { self.streams = streams }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        while let first = streams.first {
            if let batch = try await first.next(wanted: wanted) { return batch }
            streams.removeFirst()
        }
        return nil
    }
}
