// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Names one attempt to commit a record. No other attempt has the same, so a late message cannot be taken for a later attempt's.
package struct RecordID: Hashable, Comparable, Sendable {
    /// Each node keeps the record on the shard of this token.
    package let token: Token
    package let unique: UUID

    package init(token: Token, unique: UUID) {
        self.token = token
        self.unique = unique
    }

    package static func < (a: RecordID, b: RecordID) -> Bool { (a.unique.high, a.unique.low) < (b.unique.high, b.unique.low) }

    package func hash(into hasher: inout Hasher) { hasher.combine(unique.low) }
}

/// What every node that takes part in a record knows of it. A *record* is any atomic write of documents (docs/internals/records.md).
package struct RecordHeader: Hashable, Sendable {
    package let id: RecordID
    /// The partition key of the part whose replicas decide.
    package let home: [UInt8]
    package let coordinator: NodeID
    /// The first timestamp that its rows were planned with. It is above all rows that it has read.
    package let time: Int64
    /// When its first attempt began. Of two transactions that want one latch, only the older tries again.
    package let age: Int64
    /// Whether plain reads must see all of it or nothing.
    package let isTransaction: Bool
    /// The home's replicas, before and after each movement that is under way. A decision needs a majority of each group.
    package let deciders: [[NodeID]]
    /// A majority of each part's replicas. All of them must vote.
    package let voters: [NodeID]
    /// The storage ids of the tables whose partitions it latches.
    package let tables: [UUID]
    /// For each of those, the latest timestamp in the rows that it has read. A missing one counts as `time`.
    package let priorTimes: [Int64]

    package init(
        unique: UUID,
        home: [UInt8],
        coordinator: NodeID,
        time: Int64,
        age: Int64,
        isTransaction: Bool,
        deciders: [[NodeID]],
        voters: [NodeID],
        tables: [UUID],
        priorTimes: [Int64] = []
    ) {
        id = RecordID(token: home.withView { Key.token(of: $0) }, unique: unique)
        self.home = home
        self.coordinator = coordinator
        self.time = time
        self.age = age
        self.isTransaction = isTransaction
        self.deciders = deciders
        self.voters = voters
        self.tables = tables
        self.priorTimes = priorTimes
    }
}

/// The one value on which a record's deciders agree.
package enum RecordDecision: Hashable, Sendable {
    case abort
    /// - Parameters:
    ///   - shift: is added to the planned timestamps, which puts them above the voters' clocks.
    ///   - latest: the last timestamp afterwards; 0 if no part is in a tracked table, so that no clock needs it.
    case commit(shift: Int64, latest: Int64)

    package var shift: Int64 { if case .commit(let shift, _) = self { shift } else { 0 } }
    package var latest: Int64 { if case .commit(_, let latest) = self { latest } else { 0 } }
}

extension RecordID: MessageBody {
    package func append(to writer: inout ByteWriter) {
        writer.appendBigEndian(token.value)
        writer.appendUUID(unique)
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        self.init(token: Token(try reader.readBigEndian() as Int64), unique: try reader.readUUID())
    }
}

extension RecordHeader: MessageBody {
    package func append(to writer: inout ByteWriter) {
        writer.appendUUID(id.unique)
        home.withView { writer.appendLengthPrefixed($0) }
        writer.appendUUID(coordinator.uuid)
        writer.appendBigEndian(time)
        writer.appendBigEndian(age)
        writer.append(isTransaction ? 1 : 0)
        writer.appendList(deciders) { $1.appendList($0) { $1.appendUUID($0.uuid) } }
        writer.appendList(voters) { $1.appendUUID($0.uuid) }
        writer.appendList(tables) { $1.appendUUID($0) }
        writer.appendList(priorTimes) { $1.appendBigEndian($0) }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        func nodes(_ reader: inout ByteReader) throws(MalformedBytes) -> [NodeID] {
            try reader.readList { (reader) throws(MalformedBytes) in NodeID(try reader.readUUID()) }
        }
        let unique: UUID = try reader.readUUID()
        let home: ByteView = try reader.readLengthPrefixed()
        guard Key.isPartition(home) else { throw MalformedBytes(offset: reader.offset, expected: "the partition part of a key") }
        self.init(
            unique: unique,
            home: home.array,
            coordinator: NodeID(try reader.readUUID()),
            time: try reader.readTime(),
            age: try reader.readBigEndian(),
            isTransaction: try reader.readByte() != 0,
            deciders: try reader.readList(nodes),
            voters: try nodes(&reader),
            tables: try reader.readList { (reader) throws(MalformedBytes) in try reader.readUUID() },
            priorTimes: try reader.readList { (reader) throws(MalformedBytes) in try reader.readTime() }
        )
    }
}

extension RecordDecision: MessageBody {
    package func append(to writer: inout ByteWriter) {
        writer.append(self == .abort ? 0 : 1)
        guard case .commit(let shift, let latest) = self else { return }
        writer.appendBigEndian(shift)
        writer.appendBigEndian(latest)
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        self = try reader.readByte() == 0 ? .abort : .commit(shift: try reader.readTime(), latest: try reader.readTime())
    }
}

extension ByteWriter {
    /// Appends the count, and then each element.
    package mutating func appendList<Element>(_ elements: [Element], _ append: (Element, inout ByteWriter) -> Void) {
        appendVarint(elements.count)
        for element in elements { append(element, &self) }
    }
}

extension ByteReader {
    /// Reads what `appendList` has written. Each element must take a byte at least.
    package mutating func readList<Element>(
        _ read: (inout ByteReader) throws(MalformedBytes) -> Element
    ) throws(MalformedBytes) -> [Element] {
        let count: Int = try readCount(max: remaining)
        var elements: [Element] = []
        for _ in 0..<count { elements.append(try read(&self)) }
        return elements
    }

    /// Reads a time that is not negative, so that differences of two cannot overflow.
    mutating func readTime() throws(MalformedBytes) -> Int64 {
        let time: Int64 = try readBigEndian()
        guard time >= 0 else { throw MalformedBytes(offset: offset - 8, expected: "a time that is not negative") }
        return time
    }
}
