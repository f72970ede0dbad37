// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// What a node that repairs a range of a table tells all replicas of it, itself included.
///
///     body = step (1) repair (8) timeout (varint) table (16) storage-id (16) first (8) last (8) begun settled (varints)
package struct RepairMessage: MessageBody, Hashable {
    package enum Step: UInt8, Sendable, CaseIterable {
        /// The repair begins. The answer says what hasn't changed since an earlier one (`RepairAnswer`).
        case begin = 0
        /// Everything was compared. The answer comes when what was compared is durable; it fails if the replica has
        /// been started anew since the repair began.
        case confirm = 1
        /// All replicas have confirmed: they have the same.
        case prove = 2
    }

    package var step: Step
    /// A random number that names the repair of this range.
    package let repair: UInt64
    /// How long the answer is waited for, in microseconds.
    package var timeout: UInt64
    package let table: UUID
    package let storageID: UUID
    package let range: TokenRange
    /// When it began, in microseconds since 1970: the replicas have in common what was written before.
    package let begun: Int64
    /// Of what was written before this moment, in microseconds since 1970, nothing is on its way to a replica any more; 0 if
    /// that isn't known.
    package let settled: Int64

    package init(
        _ step: Step,
        repair: UInt64,
        timeout: UInt64,
        table: TableSchema,
        range: TokenRange,
        begun: Int64,
        settled: Int64
    ) {
        self.step = step
        self.repair = repair
        self.timeout = timeout
        self.table = table.id
        storageID = table.storageID
        self.range = range
        self.begun = begun
        self.settled = settled
    }

    /// The same of another step.
    package func with(_ step: Step) -> RepairMessage {
        var message = self
        message.step = step
        return message
    }

    package func append(to writer: inout ByteWriter) {
        writer.append(step.rawValue)
        writer.appendBigEndian(repair)
        writer.appendVarint(timeout)
        writer.appendUUID(table)
        writer.appendUUID(storageID)
        writer.append(range)
        writer.appendSignedVarint(begun)
        writer.appendSignedVarint(settled)
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        guard let step = Step(rawValue: try reader.readByte()) else {
            throw MalformedBytes(offset: 0, expected: "a known step of a repair")
        }
        self.step = step
        repair = try reader.readBigEndian()
        timeout = try reader.readVarint()
        table = try reader.readUUID()
        storageID = try reader.readUUID()
        range = try reader.readTokenRange()
        begun = try reader.readSignedVarint()
        settled = try reader.readSignedVarint()
        guard begun >= 0, begun < Int64.max / 4, settled >= 0, settled <= begun else {
            throw MalformedBytes(offset: reader.offset, expected: "times of a repair")
        }
    }
}

/// What a replica has that hasn't changed since an earlier repair.
///
///     body = size (varint) count (varint) [ first (8) last (8) repair (8) ]*
package struct RepairAnswer: MessageBody, Hashable {
    /// About how many bytes it has in the range.
    package var size = 0
    /// In order and apart.
    package var unchanged: [RepairedRange] = []

    package init() {}

    package func append(to writer: inout ByteWriter) {
        writer.appendVarint(size)
        writer.appendVarint(unchanged.count)
        for run in unchanged {
            writer.append(run.range)
            writer.appendBigEndian(run.repair)
        }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        size = try reader.readCount()
        for _ in 0..<(try reader.readCount(max: reader.remaining / 24)) {
            let range = try reader.readTokenRange()
            guard unchanged.last.map({ $0.range.last < range.first }) ?? true else {
                throw MalformedBytes(offset: reader.offset, expected: "ranges in order")
            }
            unchanged.append(RepairedRange(range, by: try reader.readBigEndian()))
        }
    }
}
