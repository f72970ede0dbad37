// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Asks a replica to run a program, such as a filter, over the live rows of some key ranges, and to send only its output.
///
/// It is sent as a `read` with a flag of its own.
///
///     body = 34 (1) timeout (varint) now (zigzag varint) storage-id (16) digests-rows (1) bytes-max (varint)
///            program (length-prefixed) { lower upper }
package struct FoldListRequest: MessageBody {
    package static let flag: UInt8 = 34
    package static let rangesMax: Int = 1024

    /// In microseconds.
    package var timeout: UInt64 = 0
    /// In seconds since 1970.
    package var now: Int64
    package var storageID: UUID
    /// Whether digests cover all of each row, and not only the version of a document.
    ///
    /// Without it, the digests of a CQL table mean nothing.
    package var digestsRows: Bool
    /// The outputs end at about so many bytes together.
    package var bytesMax: Int = 0
    /// The replica runs it over the first page of each range, as far as it gets in a short time.
    ///
    /// If it is empty, the replica only computes the digests, of all the ranges and to their ends.
    package var program: [UInt8] = []
    package var ranges: [KeyBounds] = []

    package init(now: Int64, storageID: UUID, digestsRows: Bool) {
        self.now = now
        self.storageID = storageID
        self.digestsRows = digestsRows
    }

    package func append(to writer: inout ByteWriter) {
        writer.append(Self.flag)
        writer.appendVarint(timeout)
        writer.appendSignedVarint(now)
        writer.appendUUID(storageID)
        writer.append(digestsRows ? 1 : 0)
        writer.appendVarint(bytesMax)
        program.withView { writer.appendLengthPrefixed($0) }
        for range in ranges { range.append(to: &writer) }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        guard try reader.readByte() == Self.flag else { throw MalformedBytes(offset: 0, expected: "the flag of a list of folds") }
        timeout = try reader.readVarint()
        now = try reader.readSignedVarint()
        storageID = try reader.readUUID()
        digestsRows = try reader.readByte() != 0
        bytesMax = try reader.readCount(max: ReadRequest.foreignBytesMax)
        program = try reader.readLengthPrefixed().array
        while !reader.isAtEnd, ranges.count < Self.rangesMax { ranges.append(try KeyBounds(from: &reader)) }
        guard reader.isAtEnd, ranges.allSatisfy({ $0.lower.count >= 8 }), now.magnitude <= 1 << 60 else {
            let expected: String = "a time, and at most \(Self.rangesMax) ranges that start with a token"
            throw MalformedBytes(offset: reader.offset, expected: expected)
        }
    }
}

/// A replica's answer to a `FoldListRequest`, sent as a `readAnswer`.
///
///     body = { 0 | 1 | 2 fold-answer (length-prefixed) }
package struct FoldListAnswer: MessageBody {
    package enum Part: Sendable {
        /// The earlier ranges have used up the time or the bytes.
        case notReached
        /// The output is so large that the coordinator must read the rows, for which it reserves memory.
        case tooLarge
        case page(FoldAnswer)
    }

    /// In the order of the ranges.
    package var parts: [Part] = []

    package init(parts: [Part]) { self.parts = parts }

    package func append(to writer: inout ByteWriter) {
        // An output may have a MiB, so it is copied only once.
        writer.reserve(parts.reduce(0) { if case .page(let answer) = $1 { $0 + answer.output.count + 256 } else { $0 + 1 } })
        for part in parts {
            switch part {
            case .notReached: writer.append(0)
            case .tooLarge: writer.append(1)
            case .page(let answer):
                writer.append(2)
                var head = answer
                head.output = []
                let headBytes = head.bytes
                writer.appendVarint(headBytes.count + answer.output.count)
                writer.append(headBytes)
                writer.append(answer.output)
            }
        }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        while !reader.isAtEnd, parts.count < FoldListRequest.rangesMax {
            switch try reader.readByte() {
            case 0: parts.append(.notReached)
            case 1: parts.append(.tooLarge)
            case 2:
                var page: ByteReader = ByteReader(try reader.readLengthPrefixed())
                parts.append(.page(try FoldAnswer(from: &page)))
            default: throw MalformedBytes(offset: reader.offset - 1, expected: "the state of a range")
            }
        }
    }
}
