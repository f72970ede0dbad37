// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CVectorSearch
internal import Environment
internal import Model

/// An HNSW graph over the vectors of a segment, which must outlive it, and its file (docs/internals/formats/sstable.md).
final class VectorGraph: @unchecked Sendable {  // Owner: its builder, then the shard.
    private static let magic: UInt64 = 0x3156_534F_4C4F_4854
    private static let headerSize: Int = 48
    private static let nodesPerFrame: Int = 1024
    private static let frameSizeMax: Int = 16 << 20

    private let handle: OpaquePointer
    private let count: Int
    private let fingerprint: UInt64
    private let reservation: VectorMemory.Reservation

    /// A graph without nodes; nil without memory.
    init?(over segment: VectorSegment, reservation: VectorMemory.Reservation) {
        let settings: VectorIndexSettings = segment.settings
        guard let handle = vector_graph_new(segment.vectors, settings.connections, settings.beamWidth, settings.recall) else {
            return nil
        }
        self.handle = handle
        self.reservation = reservation
        count = segment.count
        fingerprint = segment.fingerprint
    }

    deinit { vector_graph_free(handle) }

    static func byteCount(over segment: VectorSegment, isBuilding: Bool) -> Int {
        vector_graph_bytes(segment.count, segment.settings.connections, isBuilding)
    }

    /// Does some milliseconds of the build, and returns how many vectors are linked; nil without memory.
    func build() -> Int? {
        let linked: Int = vector_graph_build(handle)
        return linked < 0 ? nil : linked
    }

    /// About the nearest vectors, nearest first; nil without memory.
    func search(_ query: [UInt8], wanted: Int, breadth: Int) -> [VectorHit]? {
        VectorSegment.hits(wanted) { vector_graph_search(handle, query, $0, breadth, $1) }
    }

    /// Writes the file.
    ///
    /// It is not synced: one that a crash has cut short is built again.
    ///
    /// - Parameter identity: that of the SSTable.
    func save(to path: String, identity: UInt64, on fileSystem: any FileSystem) throws(FileError) {
        let file: any AppendableFile = try fileSystem.create(path)
        defer { file.close() }
        var bytes: ByteWriter = ByteWriter()
        for word in [Self.magic, identity, fingerprint, UInt64(count)] { bytes.appendLittleEndian(word) }
        bytes.appendLittleEndian(vector_graph_entry(handle))
        bytes.appendLittleEndian(vector_graph_breadth(handle))
        var checksum: UInt64 = Checksum.xxh3(bytes.view)
        bytes.appendLittleEndian(checksum)
        for first in stride(from: 0, to: count, by: Self.nodesPerFrame) {
            let end: Int = min(first + Self.nodesPerFrame, count)
            var words: [UInt32] = Array(repeating: 0, count: vector_graph_save(handle, first, end, nil))
            vector_graph_save(handle, first, end, &words)
            words.withUnsafeBytes { buffer in
                checksum = Checksum.xxh3(ByteView(buffer), seed: checksum)
                bytes.appendLittleEndian(UInt32(buffer.count))
                bytes.appendLittleEndian(checksum)
                bytes.append(ByteView(buffer))
            }
            try file.append(bytes.view)
            bytes.removeAll()
        }
    }

    /// Takes the nodes from a file; false if that is damaged or of other rows.
    ///
    /// The graph is of no use then.
    func load(_ file: any ReadableFile, identity: UInt64) -> Bool {
        var offset: Int = 0
        func read(_ count: Int) -> [UInt8]? {
            guard count <= min(file.size - offset, Self.frameSizeMax) else { return nil }
            var bytes: [UInt8] = Array(repeating: 0, count: count)
            guard bytes.withUnsafeMutableBytes({ try? file.read(at: offset, into: $0) }) == count else { return nil }
            offset += count
            return bytes
        }
        func number<Value: FixedWidthInteger>(at place: Int, of bytes: [UInt8]) -> Value {
            bytes.withView { $0.loadLittleEndian(place, as: Value.self) }
        }
        guard let header = read(Self.headerSize) else { return false }
        var checksum: UInt64 = header.withView { Checksum.xxh3($0.prefix(Self.headerSize - 8)) }
        let stated: [UInt64] = [0, 8, 16, 24, 40].map { number(at: $0, of: header) }
        guard stated == [Self.magic, identity, fingerprint, UInt64(count), checksum] else { return false }
        while offset < file.size {
            guard let head = read(12), let words = read(Int(number(at: 0, of: head) as UInt32)) else { return false }
            checksum = words.withView { Checksum.xxh3($0, seed: checksum) }
            guard checksum == number(at: 4, of: head) as UInt64, vector_graph_load(handle, words, words.count / 4) else {
                return false
            }
        }
        return vector_graph_finish_load(handle, number(at: 32, of: header), number(at: 36, of: header))
    }
}

extension TableFiles {
    private static let graphSuffix: String = ".graph"

    /// Where a shard keeps the graph of an index over its rows of an SSTable.
    static func graphPath(of sstable: String, index: UInt32, shard: Int) -> String {
        "\(sstable.dropLast(4))-\(index)-\(shard)\(graphSuffix)"
    }

    /// The SSTable and the index that a file is the graph of; nil for the name of another file.
    package static func graph(ofFile name: String) -> (sstable: UInt64, index: UInt32)? {
        guard name.hasSuffix(graphSuffix) else { return nil }
        let parts: [Substring] = name.split(separator: "-")
        guard parts.count == 3, let sstable = UInt64(parts[0]), let index = UInt32(parts[1]) else { return nil }
        return (sstable, index)
    }
}
