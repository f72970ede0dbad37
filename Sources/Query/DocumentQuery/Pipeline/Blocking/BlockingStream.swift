// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// The state of a stage that must see all its input before it gives a result.
///
/// Its methods run within `QueryContext.resumable`. One that throws is called again with the same argument, so it must not lose or
/// repeat work. A collector spills by itself, after `leaveShard`.
protocol Collector: AnyObject {
    func add(_ document: Document) throws
    /// After the last document: the next result; nil at the end, and from then on.
    func next() throws -> Document?

    /// The bytes in memory.
    var size: Int { get }
    var spills: SpillCounts { get }
}

/// Feeds a collector, and then gives its results.
final class BlockingStream: DocumentStream {
    /// A collector with more bytes takes too long to free on a shard.
    private static let inlineSizeMax: Int = 2 << 20
    /// Shorter batches are not worth a trip off the shard.
    private static let batchCountMin: Int = 256

    private var input: (any DocumentStream)?
    private let context: QueryContext
    private var collector: (any Collector)?
    private(set) var spills: SpillCounts? = SpillCounts()

    init(_ input: any DocumentStream, _ context: QueryContext, _ collector: some Collector) {
        self.input = input
        self.context = context
        self.collector = collector
    }

    deinit { discardCollector() }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        var isOver: Bool = true
        defer { if isOver { discardCollector() } }
        guard collector != nil else { return nil }
        if var rest = try await input?.next(wanted: .max)?[...] {
            try await context.resumable { [collector] in
                while let document = rest.first {
                    try charge(document: document)
                    try collector?.add(document)
                    rest.removeFirst()
                    Work.hold(0)
                }
            }
            isOver = false
            return []
        }
        input = nil
        var batch: Batch = Batch(wanted: max(wanted, Self.batchCountMin), context)
        try await context.resumable { [collector] in
            while !batch.isFull, let result = try collector?.next() {
                batch.append(result)
                Work.hold(0)
                try charge(document: result)
            }
        }
        (spills, isOver) = (collector?.spills, !batch.isFull)
        return batch.documents.isEmpty ? nil : batch.documents
    }

    private func discardCollector() {
        guard let workspace = context.workspace, collector?.size ?? 0 > Self.inlineSizeMax else { return collector = nil }
        let discarded: Discarded = Discarded(collector.take())
        workspace.cleanUp { discarded.collector = nil }
    }

    private final class Discarded: @unchecked Sendable {  // Owner: the job that empties it.
        var collector: (any Collector)?

        init(_ collector: consuming (any Collector)?) { self.collector = collector }
    }
}

/// Call it before waiting for the disk.
func leaveShard() throws(DocumentError) {
    if Work.isOnShard, !Work.leaveShard() { throw .stopped }
}

extension MutableCollection where Self: RandomAccessCollection {
    /// A stable sort that `Work` may stop; equal elements keep their order then too.
    mutating func interruptibleSort(by precedes: (Element, Element) -> Bool) throws {
        try charge(16 * count)
        var comparisons: Int = 0
        try sort { first, second in
            comparisons += 1
            if comparisons & 255 == 0 { try charge(256) }
            return precedes(first, second)
        }
    }
}

extension ExpressionNode {
    /// `evaluate`, for a caller that is about to change its state: throws if `Work` has stopped, even if an operator caught that.
    func finalValue(in document: Document) throws -> Value? {
        let value: Value? = try evaluate(document)
        try charge(4 + ValueLimits.shallowSize(of: value) / 8)
        return value
    }
}
