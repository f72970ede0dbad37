// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Bytes
import Environment
import Model
internal import Storage

/// An SSTable in the manifest of a backup of files (docs/internals/formats/backup.md).
struct SavedSSTable: Codable {
    /// The checksum is chained over pieces of this size, so it is part of the format.
    static let pieceSize: Int = 1 << 20

    /// `IDENTITY-CHECKSUM.sst`.
    let name: String
    let bytes: Int
    /// The tokens for which it counts, in order. Its other rows may have been deleted long ago.
    let ranges: [ClosedRange<Int64>]

    static func name(identity: String, checksum: UInt64) -> String { "\(identity)-\(String(checksum, radix: 16)).sst" }

    /// Nil unless a backup has made the name.
    static func identity(in name: String) -> String? {
        let parts = name.dropLast(4).split(separator: "-")
        guard name.hasSuffix(".sst"), parts.count == 2, parts[0].utf8.count == 32, UInt64(parts[1], radix: 16) != nil else {
            return nil
        }
        return String(parts[0])
    }

    static func checksum(of piece: [UInt8], after previous: UInt64) -> UInt64 {
        piece.withView { Checksum.xxh3($0, seed: previous) }
    }

    func open(in store: any BackupStore, pageSize: Int) throws -> any ReadableFile {
        guard let file = try store.openForSeeking(name, pageSize: pageSize) else {
            throw BackupError.damaged(store.path(of: name), "it is missing")
        }
        guard file.size == bytes else { throw BackupError.damaged(file.path, "it has \(file.size) bytes instead of \(bytes)") }
        return file
    }

    /// Reads all of it, and tells `progress` the size of each piece.
    func verify(in store: any BackupStore, progress: (Int) -> Void) throws {
        let file = try open(in: store, pageSize: 8 * Self.pieceSize)
        var checksum: UInt64 = 0
        for offset in stride(from: 0, to: bytes, by: Self.pieceSize) {
            let piece = try file.bytes(at: offset, count: Self.pieceSize)
            checksum = Self.checksum(of: piece, after: checksum)
            progress(piece.count)
        }
        guard name == Self.name(identity: Self.identity(in: name) ?? "", checksum: checksum) else {
            throw BackupError.damaged(file.path, "it fails its checksum")
        }
        // A later release may have written it in a format that this one cannot read.
        _ = try SnapshotReader([(file, [.all])], storageID: UUID(high: 0, low: 0))
    }
}

extension ReadableFile {
    /// Fewer than `wanted` only at the end.
    func bytes(at offset: Int, count wanted: Int) throws -> [UInt8] {
        try [UInt8](unsafeUninitializedCapacity: wanted) { buffer, count in
            count = try read(at: offset, into: UnsafeMutableRawBufferPointer(start: buffer.baseAddress, count: wanted))
        }
    }
}
