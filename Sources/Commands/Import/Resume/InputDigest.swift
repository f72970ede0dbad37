// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment

/// A checksum of the local files of an import up to a position, by which a resumed run knows that they have not changed.
///
/// It follows behind the import, and so reads from the page cache. A compressed file counts as a whole once it is begun.
struct InputDigest {
    private static let blockSize: Int = 256 << 10

    private let files: [InputFile]
    private let fileSystem: any FileSystem
    /// The checksum of the files before `index`, and of that file's blocks before `offset`.
    private var checksum: UInt64 = 0
    private var index: Int = 0
    private var offset: Int = 0

    init(_ files: [InputFile], fileSystem: any FileSystem) {
        self.files = files
        self.fileSystem = fileSystem
    }

    /// The position must not be before that of an earlier call.
    mutating func value(at position: ImportPosition) throws(FileError) -> UInt64 {
        while index < position.file {
            checksum = try value(upTo: .max)
            index += 1
            offset = 0
        }
        return try value(upTo: position.offset)
    }

    private mutating func value(upTo limit: Int) throws(FileError) -> UInt64 {
        // The entries of an archive share one file.
        guard limit > 0, let origin = files[index].origin, index == 0 || files[index - 1].origin?.path != origin.path else {
            return checksum
        }
        let file = try fileSystem.open(origin.path)
        let end = origin.isVerbatim ? min(limit, file.size) : file.size
        let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: Self.blockSize, alignment: 16)
        defer { buffer.deallocate() }
        while offset < end {
            let count = try file.read(at: offset, into: .init(rebasing: buffer.prefix(end - offset)))
            let next = Checksum.xxh3(ByteView(UnsafeRawBufferPointer(rebasing: buffer[..<count])), seed: checksum)
            guard count == Self.blockSize else { return next }
            checksum = next
            offset += count
        }
        return checksum
    }
}
