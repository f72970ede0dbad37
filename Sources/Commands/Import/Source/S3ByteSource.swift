// SPDX-License-Identifier: Apache-2.0

internal import S3

/// A connection, and the block that it has read last: an import reads the beginning of each file several times.
final class S3Bucket {
    let connection: S3Connection
    fileprivate var block: (key: String, start: Int, bytes: [UInt8])?

    init(_ connection: S3Connection) { self.connection = connection }
}

/// An object in S3, read in ranges.
final class S3ByteSource: ByteSource {
    private static let firstBlockSize: Int = 1 << 20

    let name: String
    private(set) var consumed: Int = 0
    private let object: S3Connection.Object
    private let bucket: S3Bucket

    init(_ object: S3Connection.Object, named name: String, in bucket: S3Bucket) {
        self.object = object
        self.name = name
        self.bucket = bucket
    }

    var size: Int? { object.size }

    func read(into buffer: UnsafeMutableRawBufferPointer) throws(ImportError) -> Int {
        guard consumed < object.size else { return 0 }
        let bytes = try rest().prefix(buffer.count)
        bytes.withUnsafeBytes { buffer.copyMemory(from: $0) }
        consumed += bytes.count
        return bytes.count
    }

    /// The bytes from `consumed` to the end of their block.
    private func rest() throws(ImportError) -> ArraySlice<UInt8> {
        if let block = bucket.block, block.key.utf8.elementsEqual(object.key.utf8),
            block.bytes.indices.contains(consumed - block.start)
        {
            return block.bytes[(consumed - block.start)...]
        }
        let end = min(consumed + (consumed == 0 ? Self.firstBlockSize : S3Connection.responseSizeMax), object.size)
        do throws(S3Error) {
            let bytes = try bucket.connection.get(object.key, consumed..<end)
            // Otherwise the blocks could be those of two versions.
            let current = object.size <= Self.firstBlockSize ? object : try bucket.connection.object(object.key)
            if current?.tag == object.tag {
                bucket.block = (object.key, consumed, bytes)
                return bytes[...]
            }
        } catch {
            throw .failure(error.description)
        }
        throw .failure("\(name) was replaced while it was read; start over with --fresh")
    }

    func skip(to offset: Int) throws(ImportError) { consumed = offset }
}
