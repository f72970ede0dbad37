// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import BackupData
internal import Bytes

/// A file of a backup: compressed blocks with chained checksums (docs/internals/formats/tools.md).
enum BlockFile {
    /// What the manifest records of a file.
    struct Summary: Codable, Equatable {
        var bytes: Int
        /// The last block's checksum in hexadecimal, which covers all blocks.
        var checksum: String
    }

    private static let headerSize: Int = 16
    private static let blockSizeMax: Int = 1 << 30

    private static func checksum(_ stored: ByteView, size: Int, after previous: UInt64) -> UInt64 {
        Checksum.xxh3(stored, seed: previous &+ UInt64(size))
    }

    struct Writer {
        let file: BackupOutput
        /// What the file holds so far.
        private(set) var summary: Summary = Summary(bytes: 0, checksum: "0")

        mutating func append(_ block: [UInt8]) throws {
            var bytes: ByteWriter = ByteWriter()
            bytes.append([UInt8](repeating: 0, count: headerSize))
            let storedSize: Int = block.withView { Codec.zstd.compress($0, into: &bytes) }
            let previous = UInt64(summary.checksum, radix: 16) ?? 0
            let checksum = BlockFile.checksum(bytes.view.dropFirst(headerSize), size: block.count, after: previous)
            bytes.putLittleEndian(UInt32(storedSize), at: 0)
            bytes.putLittleEndian(UInt32(block.count), at: 4)
            bytes.putLittleEndian(checksum, at: 8)
            try file.append(bytes.view)
            summary = Summary(bytes: summary.bytes + bytes.count, checksum: String(checksum, radix: 16))
        }

        /// Makes the file durable and closes it.
        func finish() throws -> Summary {
            try file.finish()
            return summary
        }
    }

    struct Reader {
        private let file: BackupInput
        private let path: String
        private let expected: Summary?
        private var checksum: UInt64 = 0
        private var offset: Int = 0

        /// `expected` is nil for a file whose last block tells that it is whole.
        init(_ name: String, _ expected: Summary?, in store: any BackupStore) throws {
            path = store.path(of: name)
            guard let file = try store.open(name) else { throw DamagedBackup(path, "it is missing") }
            (self.file, self.expected) = (file, expected)
            if let expected, file.size != expected.bytes {
                throw DamagedBackup(path, "it has \(file.size) bytes instead of \(expected.bytes)")
            }
        }

        /// The next block; nil after the last.
        mutating func next() throws -> [UInt8]? {
            let start = offset
            guard let block = try nextStored() else { return nil }
            if let bytes = block.mutation() { return bytes }
            throw damage(at: start)
        }

        private func damage(at offset: Int) -> DamagedBackup {
            DamagedBackup(path, "the block at byte \(offset) fails its checksum")
        }

        /// The same with its checksum verified, but still compressed.
        mutating func nextStored() throws -> PackedMutations.Block? {
            guard offset < file.size else {
                if let expected, String(checksum, radix: 16) != expected.checksum {
                    throw DamagedBackup(path, "it belongs to another backup")
                }
                return nil
            }
            let damaged: DamagedBackup = damage(at: offset)
            let header: [UInt8] = try file.read(headerSize)
            guard header.count == headerSize else { throw damaged }
            let storedSize: Int = header.withView { Int($0.loadLittleEndian(0, as: UInt32.self)) }
            let size: Int = header.withView { Int($0.loadLittleEndian(4, as: UInt32.self)) }
            guard storedSize <= min(file.size - offset - headerSize, blockSizeMax), size <= blockSizeMax else { throw damaged }
            let stored: [UInt8] = try file.read(storedSize)
            checksum = stored.withView { BlockFile.checksum($0, size: size, after: checksum) }
            guard checksum == header.withView({ $0.loadLittleEndian(8, as: UInt64.self) }) else { throw damaged }
            offset += headerSize + storedSize
            return PackedMutations.Block(size: size, stored: stored)
        }
    }
}
