// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// A step of Paxos for one partition, on its way to a replica. The answer is a `PaxosAnswer`.
///
///     body = timeout (varint, microseconds) storage-id (16) partition (length-prefixed)
///            count (varint) read* request [index-fence (varint)] [flags (1) [coordinator (16) [index-fence of a prepare]]]
///     read = `ReadRequest`, length-prefixed          flags = 01 uses the reserve, 02 has a coordinator
package struct PaxosMessage: MessageBody {
    /// The most runs of keys that a conditional write reads: a row for each statement of the largest batch, and the static row.
    package static let readsMax = 65_536

    /// How long the coordinator will still wait.
    package var timeout: UInt64
    /// The table's data, which the partition is of.
    package var storageID: UUID
    /// The partition part of its keys.
    package var partition: [UInt8]
    /// What is to be read with a promise.
    package var reads: [ReadRequest]
    package var request: PaxosRequest
    /// The `nextIndexID` of the schema that a proposal or a tracked prepare was planned with. A replica with a later one refuses it.
    package var indexFence: UInt32?
    /// Whether the step belongs to a deletion or a serial read, which a replica serves below `disk_reserve` too.
    package var usesReserve: Bool = false
    /// Set for the prepare of a write in a tracked keyspace. The replica opens a write, and its promise has its clock.
    package var coordinator: NodeID?

    package init(
        timeout: UInt64,
        storageID: UUID,
        partition: [UInt8],
        reads: [ReadRequest],
        request: PaxosRequest
    ) {
        self.timeout = timeout
        self.storageID = storageID
        self.partition = partition
        self.reads = reads
        self.request = request
    }

    package func append(to writer: inout ByteWriter) {
        writer.appendVarint(timeout)
        writer.appendUUID(storageID)
        partition.withView { writer.appendLengthPrefixed($0) }
        writer.appendVarint(reads.count)
        for read in reads { read.bytes.withView { writer.appendLengthPrefixed($0) } }
        request.encode(to: &writer)
        // The flag follows a proposal's fence, and the highest fence refuses nothing.
        let flags: UInt8 = (usesReserve ? 1 : 0) | (coordinator == nil ? 0 : 2)
        if case .propose = request, indexFence != nil || flags != 0 { writer.appendVarint(UInt64(indexFence ?? .max)) }
        if flags != 0 { writer.append(flags) }
        if let coordinator { writer.appendUUID(coordinator.uuid) }
        if case .prepare = request, coordinator != nil, let indexFence { writer.appendVarint(UInt64(indexFence)) }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        timeout = try reader.readVarint()
        storageID = try reader.readUUID()
        partition = try reader.readLengthPrefixed().array
        // A state is kept behind it, in a key that has to be one.
        guard partition.withView({ Key.isPartition($0) }) else {
            throw MalformedBytes(offset: reader.offset, expected: "the partition part of a key")
        }
        reads = []
        for _ in 0..<(try reader.readCount(max: PaxosMessage.readsMax)) {
            reads.append(try ReadRequest(decoding: try reader.readLengthPrefixed().array))
        }
        request = try PaxosRequest(from: &reader)
        if case .propose = request, !reader.isAtEnd { indexFence = UInt32(try reader.readCount(max: Int(UInt32.max))) }
        guard !reader.isAtEnd else { return }
        let flags: UInt8 = try reader.readByte()
        guard (1...3).contains(flags) else { throw MalformedBytes(offset: reader.offset - 1, expected: "the flags of a step") }
        usesReserve = flags & 1 != 0
        if flags & 2 != 0 { coordinator = NodeID(try reader.readUUID()) }
        if case .prepare = request, coordinator != nil, !reader.isAtEnd {
            indexFence = UInt32(try reader.readCount(max: Int(UInt32.max)))
        }
    }
}

extension PaxosAnswer: MessageBody {
    package func append(to writer: inout ByteWriter) { encode(to: &writer) }
}

extension PaxosPromise {
    /// Puts in what was read: the answers to `PaxosMessage.reads`, in their order.
    package mutating func put(_ answers: [ReadAnswer]) {
        var writer = ByteWriter(capacity: 256)
        for answer in answers { answer.bytes.withView { writer.appendLengthPrefixed($0) } }
        read = writer.array
    }
}

extension PaxosRead {
    /// The answers that the replica's promise came with.
    package func answers() throws(MalformedBytes) -> [ReadAnswer] {
        try bytes.withView { (view) throws(MalformedBytes) in
            var reader = ByteReader(view)
            var answers: [ReadAnswer] = []
            while !reader.isAtEnd {
                answers.append(try ReadAnswer(decoding: try reader.readLengthPrefixed().array))
            }
            return answers
        }
    }
}
