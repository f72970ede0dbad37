// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CVectorSearch
internal import Environment
internal import Model

/// How a step of background work on a vector index has ended.
enum VectorStep: Sendable {
    /// There is more to do; this share is done.
    case progress(Double)
    case loaded(VectorSegment)
    case linked(VectorGraph)
    /// It needs so many bytes, which the budget does not have.
    case noRoom(Int)
    case failed(String)

    static let outOfMemory: VectorStep = .failed("out of memory")
}

/// Reads a shard's vectors of an SSTable into a segment: one pass to size and quantize it, and one to fill it.
final class SegmentLoad: @unchecked Sendable {  // Owner: one background step at a time.
    private static let stepSize: Int = 1 << 20

    private let reader: VectorReader
    private let source: SourceCursor
    private let rowCount: Int
    private let reserve: (Int) -> VectorMemory.Reservation?
    private let segment: VectorSegment?
    private var isFilling: Bool = false
    private var isPositioned: Bool = false
    private var (vectorCount, keyBytes, entryCount): (Int, Int, Int) = (0, 0, 0)

    init(
        _ sstable: SSTableReader,
        tokens: [TokenRange],
        reader: VectorReader,
        reserve: @escaping (Int) -> VectorMemory.Reservation?
    ) {
        let blocks: SequentialBlocks = SequentialBlocks()
        source = .partial(SSTableCursor(sstable, source: blocks), blocks, tokens)
        rowCount = max(sstable.statistics.entryCount, 1)
        self.reader = reader
        self.reserve = reserve
        segment = VectorSegment(reader.settings)
    }

    func step() -> VectorStep {
        guard let segment else { return .outOfMemory }
        do throws(StorageError) {
            guard try read(into: segment) else { return .progress(Double(entryCount) / Double(2 * rowCount)) }
        } catch {
            return .failed(error.description)
        }
        if isFilling || vectorCount == 0 { return segment.isComplete ? .loaded(segment) : .outOfMemory }
        let isLarge: Bool = vectorCount * reader.settings.dimension >= VectorSegment.smallElementCount
        let size: Int = vector_set_plan(segment.vectors, isLarge) + keyBytes + 8 * vectorCount
        guard let reservation = reserve(size) else { return .noRoom(size) }
        segment.reservation = reservation
        segment.reserveKeys(count: vectorCount, byteCount: keyBytes)
        (isFilling, isPositioned) = (true, false)
        return .progress(0.5)
    }

    /// Whether the pass has ended.
    private func read(into segment: VectorSegment) throws(StorageError) -> Bool {
        if !isPositioned {
            try KeyBounds(.all).lower.withView { (start) throws(StorageError) in try source.seek(atOrAfter: start) }
        }
        isPositioned = true
        var byteCount: Int = 0
        while byteCount < Self.stepSize {
            guard let key = source.currentKey else { return true }
            let vector: ByteView?
            do throws(MalformedBytes) { vector = try reader.vector(in: source.value) } catch { throw source.corrupt(error) }
            if let vector, isFilling {
                segment.add(vector, key: key)
            } else if let vector, vector_set_observe(segment.vectors, vector.base) {
                vectorCount += 1
                keyBytes += key.count
            }
            entryCount += 1
            byteCount += key.count + source.value.count
            _ = try source.step(isReversed: false, lower: [], upper: [])
        }
        return false
    }
}

/// Gives a segment its graph: from the file if that is sound, else by building and saving it.
final class GraphBuild: @unchecked Sendable {  // Owner: one background step at a time.
    private let segment: VectorSegment
    private let path: String
    private let identity: UInt64
    private let files: TableFiles
    private let reserve: (Int) -> VectorMemory.Reservation?
    private var building: (graph: VectorGraph, scratch: VectorMemory.Reservation)?

    init(
        _ segment: VectorSegment,
        path: String,
        identity: UInt64,
        files: TableFiles,
        reserve: @escaping (Int) -> VectorMemory.Reservation?
    ) {
        self.segment = segment
        self.path = path
        self.identity = identity
        self.files = files
        self.reserve = reserve
    }

    func step() -> VectorStep {
        guard let graph = building?.graph else { return begin() }
        guard let linked = graph.build() else { return .outOfMemory }
        guard linked == segment.count else { return .progress(Double(linked) / Double(segment.count)) }
        building = nil
        do throws(FileError) {
            try graph.save(to: path, identity: identity, on: files.environment.fileSystem)
        } catch {
            try? files.environment.fileSystem.remove(path)
            files.tasks.tell("A vector graph was not saved, and will be built again at the next start: \(error)")
        }
        return .linked(graph)
    }

    private func begin() -> VectorStep {
        let size: Int = VectorGraph.byteCount(over: segment, isBuilding: false)
        let peak: Int = VectorGraph.byteCount(over: segment, isBuilding: true)
        guard let reservation = reserve(size), let scratch = reserve(peak - size) else { return .noRoom(peak) }
        if let file = try? files.environment.fileSystem.open(path) {
            guard let graph = VectorGraph(over: segment, reservation: reservation) else { return .outOfMemory }
            if graph.load(file, identity: identity) { return .linked(graph) }
            files.tasks.tell("The vector graph \(path) is damaged or out of date, and is built again")
        }
        guard let graph = VectorGraph(over: segment, reservation: reservation) else { return .outOfMemory }
        building = (graph, scratch)
        return .progress(0)
    }
}
