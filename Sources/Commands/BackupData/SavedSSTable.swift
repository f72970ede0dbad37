// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import Bytes
import Cluster
import Environment
import Model
import Storage

/// A file of a backup is missing, or is not what was saved.
package struct DamagedBackup: Error, CustomStringConvertible {
    package let path: String
    /// What is wrong with it.
    package let text: String

    package init(_ path: String, _ text: String) {
        self.path = path
        self.text = text
    }

    package var description: String { "\(path) is damaged: \(text); copy the backup again" }
}

/// An SSTable in the manifest of a backup of files (docs/internals/formats/tools.md).
package struct SavedSSTable: Codable, Sendable, Equatable {
    /// The checksum is chained over pieces of this size, so it is part of the format.
    package static let pieceSize: Int = 1 << 20
    /// It ends each message about a file that is damaged on its node.
    package static let scrubAdvice: String = "run 'tholos admin scrub' there"

    /// `IDENTITY-CHECKSUM.sst`.
    package let name: String
    package let bytes: Int
    /// The tokens for which it counts, in order. Its other rows may have been deleted long ago.
    package let ranges: [ClosedRange<Int64>]
    /// About how many of its bytes those tokens have; nil for all.
    let live: Int?
    /// The interleaved shard that owned all its keys. Files of different shards have no key in common.
    let shard: Int?

    package init(name: String, bytes: Int, ranges: [ClosedRange<Int64>], live: Int? = nil, shard: Int? = nil) {
        self.name = name
        self.bytes = bytes
        self.ranges = ranges
        self.live = live
        self.shard = shard
    }

    package init(name: String, _ file: BackupFiles.File) {
        let live = file.liveSize < file.size ? file.liveSize : nil
        self.init(name: name, bytes: file.size, ranges: file.ranges, live: live, shard: file.shard)
    }

    /// The limit keeps the sums of a wrong manifest from overflowing.
    package var liveSize: Int { min(max(live ?? bytes, 0), 1 << 40) }

    var tokens: [TokenRange] { ranges.map { TokenRange(values: $0) } }

    /// The same file for those of its tokens that are `wanted`, which are in order and apart; nil if there are none.
    func part(in wanted: [TokenRange]) -> SavedSSTable? {
        var found: [TokenRange] = []
        for values in ranges {
            let range = TokenRange(values: values)
            for other in wanted[wanted.prefixCount { $0.last < range.first }...] {
                guard let common = other.intersection(range) else { break }
                found.append(common)
            }
        }
        guard !found.isEmpty else { return nil }
        let size = Int(Double(liveSize) * found.fraction / tokens.fraction)
        return found == tokens ? self : SavedSSTable(name: name, bytes: bytes, ranges: found.map(\.values), live: size)
    }

    package static func name(identity: String, checksum: UInt64) -> String { "\(identity)-\(String(checksum, radix: 16)).sst" }

    /// Nil unless a backup has made the name. Such a name is safe as the last part of a path.
    package static func identity(in name: String) -> String? {
        let parts = name.dropLast(4).split(separator: "-")
        guard name.hasSuffix(".sst"), parts.count == 2, parts[0].utf8.count == 32, parts[0].allSatisfy(\.isHexDigit),
            UInt64(parts[1], radix: 16) != nil
        else { return nil }
        return String(parts[0])
    }

    package static func checksum(of piece: [UInt8], after previous: UInt64) -> UInt64 {
        piece.withView { Checksum.xxh3($0, seed: previous) }
    }

    /// Checks what a store has found at `path`.
    package func opened(_ file: (any ReadableFile)?, at path: String) throws -> any ReadableFile {
        guard let file else { throw DamagedBackup(path, "it is missing") }
        guard file.size == bytes else { throw DamagedBackup(path, "it has \(file.size) bytes instead of \(bytes)") }
        return file
    }

    /// Call it when `pieces` has read the whole file.
    package func verify(_ pieces: SSTablePieces) throws {
        guard name == Self.name(identity: Self.identity(in: name) ?? "", checksum: pieces.checksum) else {
            throw DamagedBackup(pieces.file.path, "it fails its checksum")
        }
        // A later release may have written it in a format that this one cannot read.
        _ = try SnapshotReader([(pieces.file, [.all])], storageID: UUID(high: 0, low: 0))
    }
}

/// The names of what a running backup puts beside its SSTables: unfinished copies, and the marker of `--direct`.
package enum TemporaryName {
    private static let suffix: String = ".unfinished"

    package static func make(_ number: UInt64) -> String { String(number, radix: 16) + suffix }

    package static func matches(_ name: String) -> Bool {
        name.hasSuffix(suffix) && UInt64(name.dropLast(suffix.count), radix: 16) != nil
    }
}

/// Reads a file from its start to its end, and computes the checksum that its name in a backup has.
package struct SSTablePieces {
    let file: any ReadableFile
    package private(set) var checksum: UInt64 = 0
    private var offset: Int = 0

    package init(_ file: any ReadableFile) { self.file = file }

    /// Nil after the last.
    package mutating func next() throws -> [UInt8]? {
        guard offset < file.size else { return nil }
        let piece = try file.bytes(at: offset, count: min(SavedSSTable.pieceSize, file.size - offset))
        checksum = SavedSSTable.checksum(of: piece, after: checksum)
        offset += SavedSSTable.pieceSize
        return piece
    }
}

extension [TokenRange] {
    /// Their share of the ring, if they are apart.
    package var fraction: Double { reduce(0) { $0 + $1.fraction } }
}

extension ReadableFile {
    /// Fewer than `wanted` only at the end.
    package func bytes(at offset: Int, count wanted: Int) throws -> [UInt8] {
        try [UInt8](unsafeUninitializedCapacity: wanted) { buffer, count in
            count = try read(at: offset, into: UnsafeMutableRawBufferPointer(start: buffer.baseAddress, count: wanted))
        }
    }
}
