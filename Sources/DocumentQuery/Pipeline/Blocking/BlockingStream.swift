// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// The state of a stage that must see all its input before it gives a result.
protocol Collector: AnyObject {
    /// If `Work` stops it, it is called again with the same document.
    ///
    /// - Returns: false if the collector is full now, and must `spill`.
    func add(_ document: Document) throws -> Bool
    func spill() throws
    /// After the last document: the next results, possibly none; nil at the end.
    func nextBatch() throws -> [Document]?

    /// The bytes in memory.
    var size: Int { get }
    /// What was spilled; nil if nothing was.
    var runs: SortedRuns? { get }
}

/// Feeds a collector, and then gives its results.
///
/// Work on files or on much data runs off the shard.
final class BlockingStream: DocumentStream {
    /// A collector with more bytes takes too long to sort on a shard.
    private static let inlineSizeMax: Int = 1 << 20

    private var input: (any DocumentStream)?
    private let context: QueryContext
    private var collector: (any Collector)?
    private(set) var spills: SpillCounts? = SpillCounts()

    init(_ input: any DocumentStream, _ context: QueryContext, _ collector: some Collector) {
        self.input = input
        self.context = context
        self.collector = collector
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        guard let collector else { return nil }
        do {
            try context.checkDeadline()
            guard let batch = try await input?.next(wanted: .max) else { return try await results(of: collector) }
            var rest: ArraySlice<Document> = batch[...]
            while try await !context.compute({ try Self.add(&rest, to: collector) }) {
                try await offload { try collector.spill() }
            }
            return []
        } catch {
            self.collector = nil
            throw DocumentError(wrapping: error)
        }
    }

    /// Returns false if the collector is full.
    private static func add(_ documents: inout ArraySlice<Document>, to collector: any Collector) throws -> Bool {
        while let document = documents.first {
            let held: Int = Work.held
            try charge(document: document)
            let hasRoom: Bool = try collector.add(document)
            Work.hold(held)
            documents.removeFirst()
            guard hasRoom else { return false }
        }
        return true
    }

    private func results(of collector: any Collector) async throws -> [Document]? {
        input = nil
        let isHeavy: Bool = collector.runs != nil || collector.size > Self.inlineSizeMax
        let batch: [Document]? = isHeavy ? try await offload { try collector.nextBatch() } : try collector.nextBatch()
        if let runs = collector.runs { spills = runs.counts }
        if batch == nil { self.collector = nil }
        return batch
    }

    private func offload<Output: Sendable>(_ work: @escaping () throws -> Output) async throws -> Output {
        guard let workspace = context.workspace else { return try work() }
        // The task is suspended until the work is done, so only one thread uses the collector.
        nonisolated(unsafe) let work: () throws -> Output = work
        return try await withUnsafeThrowingContinuation { continuation in
            workspace.offload { continuation.resume(with: Result { try work() }) }
        }
    }
}

extension QueryContext {
    /// A blocking stage ends a batch of results at this many bytes.
    var batchSizeMax: Int { min(memoryMax / 8, 1 << 20) + 1 }
}

/// Makes results from the output of a sort, without holding all of it.
protocol SortedConsumer: AnyObject {
    func take(_ document: Document, results: inout [Document]) throws
    func finish(results: inout [Document]) throws
}

/// The results of a `SortedConsumer`.
final class ConsumingStream: DocumentStream {
    private let sorted: BlockingStream
    private var consumer: (any SortedConsumer)?
    var spills: SpillCounts? { sorted.spills }

    init(_ input: any DocumentStream, _ context: QueryContext, _ sorter: Sorter, _ consumer: some SortedConsumer) {
        sorted = BlockingStream(input, context, sorter)
        self.consumer = consumer
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        guard let consumer else { return nil }
        let batch: [Document]? = try await sorted.next(wanted: .max)
        var results: [Document] = []
        try withDocumentError {
            for document in batch ?? [] { try consumer.take(document, results: &results) }
            if batch == nil { try consumer.finish(results: &results) }
        }
        if batch == nil { self.consumer = nil }
        return results
    }
}
