// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Asks a replica for many rows of one table by their whole keys. It needs `ClusterFeature.keyLists`.
///
/// Like a `FoldRequest`, it is sent as a `read` with a flag of its own. From `readLists` on, `ReadListRequest` replaces it.
///
///     body = 33 (1) timeout (varint) storage-id (16) bytes-max (varint) { wants-digest (1) key (length-prefixed) }
package struct KeyListRequest: MessageBody {
    package static let flag: UInt8 = 33
    package static let keysMax: Int = 1024

    /// In microseconds.
    package var timeout: UInt64
    package var storageID: UUID
    /// Rows beyond about this many bytes are left out.
    package var bytesMax: Int
    package private(set) var keys: [[UInt8]] = []
    /// For each key, whether another replica sends its row, so that a digest is enough.
    package private(set) var wantsDigest: [Bool] = []

    package init(timeout: UInt64, storageID: UUID, bytesMax: Int) {
        self.timeout = timeout
        self.storageID = storageID
        self.bytesMax = bytesMax
    }

    package mutating func add(_ key: [UInt8], wantsDigest: Bool) {
        keys.append(key)
        self.wantsDigest.append(wantsDigest)
    }

    package func append(to writer: inout ByteWriter) {
        writer.append(Self.flag)
        writer.appendVarint(timeout)
        writer.appendUUID(storageID)
        writer.appendVarint(bytesMax)
        for (key, isDigest) in zip(keys, wantsDigest) {
            writer.append(isDigest ? 1 : 0)
            key.withView { writer.appendLengthPrefixed($0) }
        }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        guard try reader.readByte() == Self.flag else { throw MalformedBytes(offset: 0, expected: "the flag of a key list") }
        timeout = try reader.readVarint()
        storageID = try reader.readUUID()
        bytesMax = try reader.readCount(max: ReadRequest.foreignBytesMax)
        while !reader.isAtEnd {
            let isDigest: Bool = try reader.readByte() != 0
            let key: ByteView = try reader.readLengthPrefixed()
            guard keys.count < Self.keysMax, key.count > 8, Key.partitionLength(of: key) < key.count else {
                throw MalformedBytes(offset: reader.offset, expected: "at most \(Self.keysMax) keys of rows")
            }
            add(key.array, wantsDigest: isDigest)
        }
    }
}

/// A replica's answer to a `KeyListRequest`, sent as a `readAnswer`.
///
///     body = { 0 | 1 | 2 fragment (length-prefixed) }
package struct KeyListAnswer: MessageBody {
    package enum Row: Sendable {
        /// The row must be read alone: it is large, a range or partition deletion covers it, or the replica has failed.
        case omitted
        case absent
        /// The merged fragment, or the byte 255 and a digest (8).
        case found([UInt8])
    }

    /// In the order of the keys.
    package var rows: [Row] = []

    package init(rows: [Row]) { self.rows = rows }

    package func append(to writer: inout ByteWriter) {
        for row in rows {
            switch row {
            case .omitted: writer.append(0)
            case .absent: writer.append(1)
            case .found(let fragment):
                writer.append(2)
                fragment.withView { writer.appendLengthPrefixed($0) }
            }
        }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        while !reader.isAtEnd, rows.count < KeyListRequest.keysMax {
            switch try reader.readByte() {
            case 0: rows.append(.omitted)
            case 1: rows.append(.absent)
            case 2: rows.append(.found(try reader.readLengthPrefixed().array))
            default: throw MalformedBytes(offset: reader.offset - 1, expected: "the state of a row")
            }
        }
    }
}
