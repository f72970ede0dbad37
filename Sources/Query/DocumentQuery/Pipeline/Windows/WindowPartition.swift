// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// The sorted documents that window functions see together: in memory if they fit, and else in a temporary file.
///
/// Call `append` for each document, then `finish`; then read them in any order. All of it runs within `QueryContext.resumable`.
final class WindowPartition {
    /// Each end of each window reads a block of its own.
    private static let cachedBlockCountMax: Int = 16

    let order: SortOrder
    let context: QueryContext
    private(set) var count: Int = 0
    /// The bytes of documents in memory.
    private(set) var size: Int = 0
    private(set) var spills: SpillCounts = SpillCounts()
    /// The bytes that the functions hold.
    ///
    /// They cannot spill.
    var stateSize: Int = 0

    private let positionPath: ExpressionPath?
    private let lease: MemoryLease
    private let stateLease: MemoryLease
    private var documents: [Document] = []
    private var writer: RunWriter?
    private var run: SpillRun?
    /// For each block of the file, the index of its first document and its offset.
    private var blocks: [(start: Int, offset: Int)] = []
    /// The blocks that were read last, the newest first.
    private var cache: [(start: Int, documents: [Document], size: Int)] = []

    init(order: SortOrder, _ context: QueryContext) {
        (self.order, self.context) = (order, context)
        positionPath = order.source.first.flatMap { try? ExpressionPath($0.name) }
        lease = MemoryLease("one partition of $setWindowFields", context)
        stateLease = MemoryLease("the windows of $setWindowFields", context)
    }

    func append(_ document: Document) throws {
        if writer == nil, case let needed = size + document.footprint, !lease.allows(needed) {
            if let workspace = try lease.spillSpace(for: needed) { try spill(to: workspace) } else { try lease.hold(needed) }
        }
        if let writer {
            try leaveShard()
            try write(document, at: count, to: writer)
        } else {
            documents.append(document)
            size += document.footprint
        }
        count += 1
    }

    func finish() throws {
        guard let writer else { return }
        try leaveShard()
        let finished: SpillRun = try writer.finish()
        (run, self.writer) = (finished, nil)
        spills.runs += 1
        spills.bytes += finished.size
    }

    func removeAll() {
        (documents, run, blocks, cache) = ([], nil, [], [])
        (count, size, stateSize) = (0, 0, 0)
        lease.release()
        stateLease.release()
    }

    /// Draws on the budget for `stateSize`.
    func reserveState() throws { try stateLease.hold(stateSize) }

    subscript(index: Int) -> Document {
        get throws {
            guard let run else { return documents[index] }
            if let block = cache.first(where: { $0.documents.indices.contains(index - $0.start) }) {
                return block.documents[index - block.start]
            }
            try load(blocks.prefixCount { $0.start <= index } - 1, of: run)
            return cache[0].documents[index - cache[0].start]
        }
    }

    func value(of node: ExpressionNode, at index: Int) throws -> Value? { try node.finalValue(in: self[index]) }

    /// The value of the first sort field.
    func position(at index: Int) throws -> Value? {
        try value(of: .field(positionPath ?? ExpressionPath(order.source.first?.name ?? "")), at: index)
    }

    private func spill(to workspace: any Workspace) throws {
        try leaveShard()
        let writer: RunWriter = RunWriter(try workspace.makeFile(), memory: context.memoryMax)
        for (index, document) in documents.enumerated() { try write(document, at: index, to: writer) }
        (self.writer, documents, size) = (writer, [], 0)
        lease.release()
    }

    private func write(_ document: Document, at index: Int, to writer: RunWriter) throws {
        if blocks.last?.offset != writer.blockOffset { blocks.append((index, writer.blockOffset)) }
        try writer.add(key: .empty, value: document.bytes)
        extendLifetime(document)
    }

    private func load(_ number: Int, of run: SpillRun) throws {
        try leaveShard()
        let (start, offset): (Int, Int) = blocks[number]
        let next: (start: Int, offset: Int) = number + 1 < blocks.count ? blocks[number + 1] : (count, run.size)
        let added: Int = next.offset - offset + 64 * (next.start - start)
        try charge(added / 8)
        while cache.count >= Self.cachedBlockCountMax || !cache.isEmpty && !lease.allows(size + added) {
            size -= cache.removeLast().size
        }
        try lease.hold(size + added)
        var bytes: ByteWriter = ByteWriter(capacity: next.offset - offset)
        _ = try run.readBlock(at: offset, into: &bytes)
        var reader: ByteReader = ByteReader(bytes.view)
        let documents: [Document] = try (start..<next.start).map { _ in
            _ = try reader.readLengthPrefixed()
            return Document(trusted: try reader.readLengthPrefixed())
        }
        extendLifetime(bytes)
        cache.insert((start, documents, added), at: 0)
        size += added
    }
}
