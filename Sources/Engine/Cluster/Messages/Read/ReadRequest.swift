// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Asks a replica for what it has of a run of keys of one table: all of its entries, deletions included,
/// so that the coordinator can merge the answers of several replicas.
///
///     body = flags (1) timeout (varint) now (zigzag varint) storage-id (16) rows bytes work (varints)
///            lower upper (length-prefixed) [ count (varint) condition* ] [ count (varint) { lower upper } ]
///            [ omissions (1) [ columns (length-prefixed) ] [ timestamps-from (zigzag varint) ] [ use ] ]
///     omissions = 01 tombstones, 02 columns, 04 all but the latest timestamp, 08 has a `ViewUse`, 10 `awaitsWrites`
///
/// The flags say whether a digest is enough, whether the run is read from its end, whether the static row is wanted,
/// whether there are conditions and parts, and (64) whether the usage is wanted. 34 marks a `FoldListRequest`,
/// 35 a `ReadListRequest`, and 128 a `RowCountMessage`. 32 and 33 were those of removed messages, and must not be used again.
package struct ReadRequest: MessageBody, Hashable {
    /// The most parts of a run that are read at once: each is looked up by itself, and all in one turn of a shard.
    package static let partsMax = 4096
    /// How many bytes are enough for another node, whatever it says. None asks for as many.
    package static let foreignBytesMax = 64 << 20

    /// Whether a digest of the answer is enough.
    package var wantsDigest: Bool
    /// Whether the run is read from its end; it is of one partition then.
    package var isReversed: Bool
    /// Whether the static row is wanted that belongs to the partition in which the run begins.
    package var wantsStatic: Bool
    /// How long the coordinator will still wait, in microseconds.
    package var timeout: UInt64
    /// The time of the read, in seconds since 1970: what has expired by then doesn't count.
    package var now: Int64
    package var storageID: UUID
    /// How many live rows are enough.
    package var rowsMax: Int
    /// How many bytes are enough.
    package var bytesMax: Int
    /// How much may be looked at: row fragments and deletions.
    package var workMax: Int
    package var bounds: KeyBounds
    /// What rows have to meet; empty: all entries are wanted. Otherwise rows alone come, with their static rows if
    /// those are wanted, and no deletions.
    package var conditions: [RowCondition]
    /// The only parts of the run that are read, in the order of the read; empty for all of it.
    package var parts: [KeyBounds]
    /// Whether the answer should have the replica's `usage`. Nodes that don't gossip `StateKey.readUsage` refuse such a request.
    package var wantsUsage: Bool = false
    /// Whether tombstones and expired rows count only for the digest. It is for a plain read of one partition.
    package var omitsTombstones: Bool = false
    /// For a read of one row: whether the replica first waits for the open writes of its partition.
    package var awaitsWrites: Bool = false
    /// For a plain scan: whether rows that last lack `omittedColumns` in the digest too, so that no replica decodes those.
    ///
    /// It needs `ClusterFeature.replicaProjections`.
    package var isProjected: Bool = false
    /// The columns whose values need not be sent. The digest still covers them, unless it `isProjected`.
    package var omittedColumns: ColumnSet = ColumnSet()
    /// If set, a promise of Paxos has only the run's `latestTimestamp`, and only if that is not before this one.
    /// Plain reads set it only for counters, where `.max` asks for the row too (`CounterFence`).
    package var timestampsFrom: Int64?
    /// Set if the coordinator may go on within the same partition, and must not see half of a batch.
    package var view: ViewUse?

    package init(
        storageID: UUID,
        bounds: KeyBounds,
        isReversed: Bool = false,
        wantsStatic: Bool = false,
        rowsMax: Int,
        bytesMax: Int = 1 << 20,
        workMax: Int = 16_384,
        now: Int64,
        timeout: UInt64,
        wantsDigest: Bool = false
    ) {
        self.wantsDigest = wantsDigest
        self.isReversed = isReversed
        self.wantsStatic = wantsStatic
        self.timeout = timeout
        self.now = now
        self.storageID = storageID
        self.rowsMax = rowsMax
        self.bytesMax = bytesMax
        self.workMax = workMax
        self.bounds = bounds
        conditions = []
        parts = []
    }

    /// Asks for parts of a run, all of them.
    package init(storageID: UUID, bounds: KeyBounds, parts: [KeyBounds], now: Int64, timeout: UInt64) {
        self.init(
            storageID: storageID,
            bounds: bounds,
            rowsMax: Int.max,
            bytesMax: Int.max,
            workMax: Int.max,
            now: now,
            timeout: timeout
        )
        self.parts = parts
    }

    /// Whether it says where it begins, backward where it ends: with a token at least.
    package var hasStart: Bool { bounds.lower.count >= 8 && (!isReversed || bounds.upper.count >= 8) }

    /// Whether the answer may lack something that a read repair needs.
    package var isTrimmed: Bool { omitsTombstones || !omittedColumns.isEmpty || timestampsFrom != nil }

    /// The same request for all entries and columns.
    package var untrimmed: ReadRequest {
        var whole = self
        whole.omitsTombstones = false
        whole.omittedColumns = ColumnSet()
        whole.isProjected = false
        whole.timestampsFrom = nil
        return whole
    }

    /// The same when some nanoseconds of its time are over.
    package func after(_ nanoseconds: UInt64) -> ReadRequest {
        var rest = self
        let passed = nanoseconds / 1000
        rest.timeout = timeout > passed ? timeout - passed : 1
        return rest
    }

    /// What stands before the bounds in a message.
    struct Head {
        let flags: UInt8
        let timeout: UInt64
        let now: Int64
        let storageID: UUID
        let rowsMax: Int
        let bytesMax: Int
        let workMax: Int
    }

    /// - Parameter wantsDigest: in the place of the request's own.
    func head(wantsDigest: Bool) -> Head {
        let content = (conditions.isEmpty ? 0 : 8) | (parts.isEmpty ? 0 : 16)
        let flags = (wantsDigest ? 1 : 0) | (isReversed ? 2 : 0) | (wantsStatic ? 4 : 0) | (wantsUsage ? 64 : 0)
        return Head(
            flags: UInt8(flags | content),
            timeout: timeout,
            now: now,
            storageID: storageID,
            rowsMax: rowsMax,
            bytesMax: bytesMax,
            workMax: workMax
        )
    }

    package func append(to writer: inout ByteWriter) { append(to: &writer, wantsDigest: wantsDigest) }

    /// Appends the request with another `wantsDigest`: so it needn't be copied for each replica.
    package func append(to writer: inout ByteWriter, wantsDigest: Bool) {
        head(wantsDigest: wantsDigest).append(to: &writer)
        bounds.append(to: &writer)
        if !conditions.isEmpty {
            writer.appendVarint(conditions.count)
            for condition in conditions { condition.append(to: &writer) }
        }
        if !parts.isEmpty { parts.append(to: &writer) }
        let hasColumns = (!wantsDigest || isProjected) && !omittedColumns.isEmpty
        var omissions: UInt8 = (omitsTombstones ? 1 : 0) | (hasColumns ? 2 : 0) | (timestampsFrom == nil ? 0 : 4) | (awaitsWrites ? 16 : 0)
        if isProjected { omissions |= 32 }
        if omissions != 0 || view != nil { writer.append(view == nil ? omissions : omissions | 8) }
        if hasColumns { omittedColumns.bits.withView { writer.appendLengthPrefixed($0) } }
        if let timestampsFrom { writer.appendSignedVarint(timestampsFrom) }
        view?.append(to: &writer)
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        let head = try Head(from: &reader)
        self.init(
            storageID: head.storageID,
            bounds: try KeyBounds(from: &reader),
            isReversed: head.flags & 2 != 0,
            wantsStatic: head.flags & 4 != 0,
            rowsMax: head.rowsMax,
            bytesMax: head.bytesMax,
            workMax: head.workMax,
            now: head.now,
            timeout: head.timeout,
            wantsDigest: head.flags & 1 != 0
        )
        wantsUsage = head.flags & 64 != 0
        if head.flags & 8 != 0 {
            for _ in 0..<(try reader.readCount(max: reader.remaining)) {
                conditions.append(try RowCondition(from: &reader))
            }
        }
        if head.flags & 16 != 0 { parts = try [KeyBounds](from: &reader, countMax: Self.partsMax) }
        guard !reader.isAtEnd else { return }
        let omissions = try reader.readByte()
        guard (1...63).contains(omissions), omissions & 2 == 0 || !wantsDigest || omissions & 32 != 0 else {
            throw MalformedBytes(offset: reader.offset - 1, expected: "the omissions of a read")
        }
        omitsTombstones = omissions & 1 != 0
        awaitsWrites = omissions & 16 != 0
        isProjected = omissions & 32 != 0
        if omissions & 2 != 0 { omittedColumns = ColumnSet(bits: try reader.readLengthPrefixed().array) }
        if omissions & 4 != 0 { timestampsFrom = try reader.readSignedVarint() }
        if omissions & 8 != 0 { view = try ViewUse(from: &reader) }
    }
}

extension ReadRequest {
    /// Reads what another node has answered to this.
    package func answer(decoding body: [UInt8]) throws(MalformedBytes) -> ReadAnswer {
        let answer = try ReadAnswer(decoding: body)
        try check(answer)
        return answer
    }

    /// Throws if an answer goes no further than where the run begins: who goes on behind it would ask for the same for ever.
    package func check(_ answer: ReadAnswer) throws(MalformedBytes) {
        if let key = answer.checkpoint, key.lexicographicallyPrecedes(bounds.lower) || !key.lexicographicallyPrecedes(bounds.upper) {
            throw MalformedBytes(offset: 0, expected: "a checkpoint in the run of keys")
        }
        guard let horizon = answer.data?.horizon else { return }
        let start = isReversed ? bounds.upper : bounds.lower
        let order = horizon.withView { end in start.withView { end.compare($0) } }
        guard isReversed ? order < 0 : order >= 0 else {
            throw MalformedBytes(offset: 0, expected: "an answer that ends in the run of keys")
        }
    }
}

extension ReadRequest.Head {
    /// From when a read may be, so that periods can be taken from it.
    private static let times: ClosedRange<Int64> = (-1 << 60)...(1 << 60)

    func append(to writer: inout ByteWriter) {
        writer.append(flags)
        writer.appendVarint(timeout)
        writer.appendSignedVarint(now)
        writer.appendUUID(storageID)
        writer.appendVarint(rowsMax)
        writer.appendVarint(bytesMax)
        writer.appendVarint(workMax)
    }

    init(from reader: inout ByteReader) throws(MalformedBytes) {
        flags = try reader.readByte()
        guard flags & ~64 < 32 else { throw MalformedBytes(offset: 0, expected: "known flags of a read") }
        timeout = try reader.readVarint()
        now = try reader.readSignedVarint()
        guard Self.times.contains(now) else {
            throw MalformedBytes(offset: reader.offset, expected: "the time of a read")
        }
        storageID = try reader.readUUID()
        rowsMax = try reader.readCount()
        bytesMax = min(try reader.readCount(), ReadRequest.foreignBytesMax)
        workMax = try reader.readCount()
    }
}

/// What a replica has of a run of keys.
///
///     body = [ extras (1) [ checkpoint (length-prefixed) ] [ latest-timestamp (zigzag varint) ] [ view (8) ] ]
///            flags (1) digest (16) [ usage ] [ horizon (length-prefixed) rows work (varints) mutation ]
///     extras = 10 lacks columns, 20 has a checkpoint, 40 has a timestamp, 80 has a view; only for a request with omissions
///
/// The usage is there if it was asked for. The last part is left out when only a digest was asked for, and the work when it
/// isn't told.
package struct ReadAnswer: MessageBody, Hashable {
    /// The hash of everything in the answer that the others must have, too.
    package struct Digest: Hashable, Sendable {
        package let high: UInt64
        package let low: UInt64

        package init(high: UInt64, low: UInt64) {
            self.high = high
            self.low = low
        }

        func append(to writer: inout ByteWriter) {
            writer.appendBigEndian(high)
            writer.appendBigEndian(low)
        }
    }

    /// The entries themselves.
    package struct Data: Hashable, Sendable {
        /// How far the answer goes: it has all entries up to and including this key (backward: down to it);
        /// nil when it has all of the run.
        package var horizon: [UInt8]?
        /// The live rows in it.
        package var rowCount: Int
        /// The entries as a mutation; empty when there are none.
        package var mutation: [UInt8]
        /// What was looked at for it, if that may be much more than there is in it: row fragments and deletions.
        package var work: Int

        package init(horizon: [UInt8]?, rowCount: Int, mutation: [UInt8], work: Int = 0) {
            self.horizon = horizon
            self.rowCount = rowCount
            self.mutation = mutation
            self.work = work
        }
    }

    package var digest: Digest
    /// Nil when only a digest was asked for.
    package var data: Data?
    /// What the replica has used for the answer, if that was asked for.
    package var usage: ReadUsage?
    /// Whether `ReadRequest.omittedColumns` were left out.
    package var lacksColumns: Bool = false
    /// A key shortly before the end of the first long run of omitted tombstones. Replicas likely agree up to there.
    package var checkpoint: [UInt8]?
    /// The answer to `ReadRequest.timestampsFrom`.
    package var latestTimestamp: Int64?
    /// The id of the view that the replica keeps after `ReadRequest.view`.
    package var view: UInt64?

    package init(digest: Digest, data: Data?, usage: ReadUsage? = nil) {
        self.digest = digest
        self.data = data
        self.usage = usage
    }

    package func append(to writer: inout ByteWriter) {
        let extras: UInt8 = (lacksColumns ? 0x10 : 0) | (checkpoint == nil ? 0 : 0x20) | (latestTimestamp == nil ? 0 : 0x40)
        if extras != 0 || view != nil { writer.append(view == nil ? extras : extras | 0x80) }
        checkpoint?.withView { writer.appendLengthPrefixed($0) }
        if let latestTimestamp { writer.appendSignedVarint(latestTimestamp) }
        if let view { writer.appendBigEndian(view) }
        guard let data else { return ReadAnswer.append(digest, usage: usage, to: &writer) }
        (data.horizon ?? []).withView { horizon in
            ReadAnswer.begin(
                digest,
                horizon: data.horizon == nil ? nil : horizon,
                rowCount: data.rowCount,
                work: data.work,
                usage: usage,
                to: &writer
            )
        }
        writer.append(data.mutation)
    }

    /// Appends an answer that is a digest.
    package static func append(_ digest: Digest, usage: ReadUsage? = nil, to writer: inout ByteWriter) {
        writer.append(usage == nil ? 0 : 8)
        digest.append(to: &writer)
        usage?.append(to: &writer)
    }

    /// Appends what stands before the mutation in an answer with entries.
    package static func begin(
        _ digest: Digest,
        horizon: ByteView?,
        rowCount: Int,
        work: Int = 0,
        usage: ReadUsage? = nil,
        to writer: inout ByteWriter
    ) {
        let flags: UInt8 = 1 | (horizon == nil ? 0 : 2) | (work == 0 ? 0 : 4)
        writer.append(usage == nil ? flags : flags | 8)
        digest.append(to: &writer)
        usage?.append(to: &writer)
        writer.appendLengthPrefixed(horizon ?? .empty)
        writer.appendVarint(rowCount)
        if work > 0 { writer.appendVarint(work) }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        var flags = try reader.readByte()
        if flags != 0, flags & ~0xF0 == 0 {
            lacksColumns = flags & 0x10 != 0
            if flags & 0x20 != 0 { checkpoint = try reader.readLengthPrefixed().array }
            if flags & 0x40 != 0 { latestTimestamp = try reader.readSignedVarint() }
            if flags & 0x80 != 0 { view = try reader.readBigEndian() as UInt64 }
            flags = try reader.readByte()
        }
        guard flags < 16, flags & 7 == 0 || flags & 1 != 0 else {
            throw MalformedBytes(offset: 0, expected: "known flags of a read's answer")
        }
        let high: UInt64 = try reader.readBigEndian()
        let low: UInt64 = try reader.readBigEndian()
        digest = Digest(high: high, low: low)
        if flags & 8 != 0 { usage = try ReadUsage(from: &reader) }
        guard flags & 1 != 0 else { return }
        let horizon = try reader.readLengthPrefixed().array
        guard flags & 2 == 0 || horizon.count >= 8 else {
            throw MalformedBytes(offset: reader.offset, expected: "a key, which begins with a token")
        }
        let rowCount = try reader.readCount()
        let work = flags & 4 == 0 ? 0 : try reader.readCount(max: 1 << 40)
        data = Data(
            horizon: flags & 2 == 0 ? nil : horizon,
            rowCount: rowCount,
            mutation: try reader.readView(reader.remaining).array,
            work: work
        )
    }
}
