// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Asks a node for the SSTables that it has of a table, and for their bytes.
///
///     body = 1 table (16) ranges timeout (varint)                answered by a `StreamOffer`
///          | 2 session (8) file offset count timeout (varints)   answered by so many bytes of the file
///          | 3 session (8)                                       nothing more of it is asked for
///
/// `timeout` is how long the answer is waited for, in microseconds.
package enum StreamRequest: MessageBody, Hashable {
    /// Which files have something of these tokens, which are in order?
    case offer(table: UUID, ranges: [TokenRange], timeout: UInt64)
    case read(session: UInt64, file: Int, offset: Int, count: Int, timeout: UInt64)
    case end(session: UInt64)

    /// The most bytes that are asked for at once.
    package static let countMax = 1 << 20

    package func append(to writer: inout ByteWriter) {
        switch self {
        case .offer(let table, let ranges, let timeout):
            writer.append(1)
            writer.appendUUID(table)
            writer.append(ranges: ranges)
            writer.appendVarint(timeout)
        case .read(let session, let file, let offset, let count, let timeout):
            writer.append(2)
            writer.appendBigEndian(session)
            for number in [file, offset, count] { writer.appendVarint(number) }
            writer.appendVarint(timeout)
        case .end(let session):
            writer.append(3)
            writer.appendBigEndian(session)
        }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        switch try reader.readByte() {
        case 1:
            let table = try reader.readUUID()
            let ranges = try reader.readRanges()
            self = .offer(table: table, ranges: ranges, timeout: try reader.readVarint())
        case 2:
            let session: UInt64 = try reader.readBigEndian()
            let file = try reader.readCount()
            let offset = try reader.readCount(max: 1 << 61)
            let count = try reader.readCount(max: Self.countMax)
            let timeout = try reader.readVarint()
            self = .read(session: session, file: file, offset: offset, count: count, timeout: timeout)
        case 3: self = .end(session: try reader.readBigEndian())
        default: throw MalformedBytes(offset: 0, expected: "a known request for SSTables")
        }
    }
}

/// The SSTables that a node has of what it was asked for, as of one moment; it keeps them for a while.
///
///     body = session (8) count (varint) { number (varint) size (varint) damaged (1) ranges }*
package struct StreamOffer: MessageBody, Hashable {
    package struct File: Hashable, Sendable {
        /// What the file is named by on its node.
        package let number: UInt64
        /// In bytes; 0 if the node can't open it.
        package let size: Int
        /// Whether the node knows of damage to its entries.
        package let isDamaged: Bool
        /// The tokens for which the file counts, of those that were asked for; in order.
        package let ranges: [TokenRange]

        package init(number: UInt64, size: Int, isDamaged: Bool, ranges: [TokenRange]) {
            self.number = number
            self.size = size
            self.isDamaged = isDamaged
            self.ranges = ranges
        }
    }

    package let session: UInt64
    package let files: [File]

    package init(session: UInt64, files: [File]) {
        self.session = session
        self.files = files
    }

    package func append(to writer: inout ByteWriter) {
        writer.appendBigEndian(session)
        writer.appendVarint(files.count)
        for file in files {
            writer.appendVarint(file.number)
            writer.appendVarint(file.size)
            writer.append(file.isDamaged ? 1 : 0)
            writer.append(ranges: file.ranges)
        }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        session = try reader.readBigEndian()
        var files: [File] = []
        var total = 0
        for _ in 0..<(try reader.readCount(max: reader.remaining)) {
            let number = try reader.readVarint()
            // So that their sum is a number, too.
            let size = try reader.readCount(max: 1 << 60 - total)
            total += size
            let isDamaged = try reader.readByte() != 0
            files.append(File(number: number, size: size, isDamaged: isDamaged, ranges: try reader.readRanges()))
            guard size > 0 || isDamaged else {
                throw MalformedBytes(offset: reader.offset, expected: "a file that isn't empty")
            }
        }
        self.files = files
    }
}
