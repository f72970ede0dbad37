// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Environment
internal import Model

/// Reads one SSTable front to back, as keys and values of a Tholos table.
///
///     Data.db   = partition*
///     partition = key-length (2) key deletion [static-row] (row | marker)* 01
///     row       = flags [extended-flags] clustering size body
///     marker    = 02 kind count (2) clustering size previous-size deletion [deletion]
///
/// The index files are not needed, so the BIG and BTI formats are read alike.
package final class SSTableScanner {
    enum Entry {
        /// The start of a partition. `deletion` is the partition's.
        case partition
        /// A row or the static row. `value` is its fragment.
        case row
        /// A bound of range deletions. `deletion` is that of the range that begins here.
        case marker
    }

    package let sstable: SSTableDescriptor
    let partitioner: Partitioner
    private(set) var entry: Entry = .partition
    private(set) var key: ByteWriter = ByteWriter()
    private(set) var value: ByteWriter = ByteWriter()
    private(set) var deletion: Deletion?
    /// The parts of the range deletion that ends at a marker.
    private(set) var closedRanges: [(range: ClusteringRange, deletion: Deletion)] = []
    /// Compares as Cassandra orders the entries.
    private(set) var order: ByteWriter = ByteWriter()
    /// The uncompressed offset of the entry; after the last one, the length of the data.
    private(set) var entryOffset: Int = 0
    /// Whether `ValueOrder` has changed a clustering key so far, and so moved a row within its partition.
    package private(set) var hasMovedRow: Bool = false
    /// Whether a range deletion so far has ended between two values of a column that `ValueOrder` sorts.
    ///
    /// A moved row may enter or leave such a range.
    package private(set) var hasRangeOfSortedValues: Bool = false

    private let table: TableSchema
    private let header: SerializationHeader
    private let mapping: TableMapping
    private let clusteringLengths: [Int?]
    private let partitionSorters: [ValueOrder.Sorter?]
    private let clusteringSorters: [ValueOrder.Sorter?]
    private let stream: DataStream
    private let rows: RowDecoder
    private var previousOrder: ByteWriter = ByteWriter()
    private var openRangeStart: ByteWriter = ByteWriter()
    private var openRange: Deletion?
    private var opensAtSortedValue: Bool = false
    /// The clustering values of the entry that its key does not decode to, by column id.
    private var originalKeys: [UInt32: [UInt8]] = [:]
    /// How many bytes of `key` and `order` are the partition's; nil between partitions.
    private var partitionLengths: (key: Int, order: Int)?
    /// Whether an earlier import has written the file into the table, so that a merge needs only its deletions.
    package var isLoaded: Bool = false

    /// Reads the metadata and compares the schemas.
    package init(_ sstable: SSTableDescriptor, into destination: LoadDestination, fileSystem: any FileSystem) throws(CassandraError)
    {
        self.sstable = sstable
        table = destination.table
        stream = DataStream(try ChunkReader(sstable, fileSystem))
        header = try SerializationHeader.read(sstable, fileSystem)
        guard let partitioner = Partitioner(rawValue: header.partitioner) else {
            guard header.partitioner != "LocalPartitioner" else {
                throw .mismatch(
                    "\(sstable.dataPath) belongs to a secondary index; import the table, and CREATE INDEX builds the index"
                )
            }
            throw .mismatch("\(sstable.path("Statistics.db")) names an unknown partitioner, \"\(header.partitioner.prefix(80))\"")
        }
        self.partitioner = partitioner
        mapping = try TableMapping(sstable, header, destination)
        clusteringLengths = header.clustering.map(\.fixedLength)
        partitionSorters = destination.table.partitionKey.map { destination.valueOrder.sorter($0.type) }
        clusteringSorters = destination.table.clustering.map { destination.valueOrder.sorter($0.type) }
        rows = RowDecoder(header)
    }

    /// The size of Data.db.
    package var size: Int { stream.chunks.data.size }

    /// Tells the SSTable from another of the same name.
    package var identity: String { "\(size) \(header.minTimestamp) \(stream.chunks.digestText ?? "")" }

    /// A hash of the file and of the columns that its values go into, in any folder; nil if it has no digest.
    package var fingerprint: UInt64? {
        guard stream.chunks.digestText != nil else { return nil }
        var parts = [FilePath.name(of: sstable.dataPath), identity, "\(header.minLocalTime) \(header.minTTL)"]
        for column in mapping.statics + mapping.regulars {
            guard case .column(let id) = column.target else { continue }
            parts.append("\(id) \(column.name) \(table.droppedColumns.filter { $0.name == column.name }.map(\.droppedTime))")
        }
        return Array(parts.joined(separator: "\n").utf8).withView { Checksum.xxh3($0) }
    }

    /// No write in the file is older than this.
    package var minTimestamp: Int64 { header.minTimestamp }

    /// How much of `size` has been read.
    package var bytesRead: Int { stream.chunks.storedOffset }

    package var hasChecksums: Bool { stream.chunks.hasChecksums }

    /// How many values of dropped or unknown columns were skipped so far, by column.
    package var skippedCellCounts: [String: Int] {
        Dictionary((mapping.statics + mapping.regulars).map { ($0.name, $0.skippedCellCount) }, uniquingKeysWith: +).filter {
            $0.value > 0
        }
    }

    /// Continues at the start of a partition.
    func seek(to offset: Int) { stream.seek(to: offset) }

    /// Frees the buffers until the next entry is read.
    func releaseBuffers() { stream.seek(to: stream.offset) }

    /// Reads the next entry.
    ///
    /// Returns false after the last.
    func advance() throws(CassandraError) -> Bool {
        swap(&order, &previousOrder)
        order.removeAll()
        value.removeAll()
        let wasMarker = entry == .marker
        if try !readInPartition() {
            entryOffset = stream.offset
            guard !stream.isAtEnd else { return false }
            try readPartition()
        }
        // The merge relies on the order, and it exposes damage in files without checksums.
        let comparison = order.view.compare(previousOrder.view)
        guard comparison > 0 || (comparison == 0 && wasMarker) else {
            if entry != .partition, header.clustering.contains(where: \.isCustom) {
                throw refusal(
                    "a clustering column has a custom type, whose order Tholos lacks; move this table as CSV",
                    isOfPartition: false
                )
            }
            throw stream.damaged(at: entryOffset, "keys are out of order")
        }
        return true
    }

    /// Passes on `closedRanges` as entries of a mutation.
    func emitClosedRanges(_ emit: (_ key: ByteView, _ value: ByteView) -> Void) {
        for (range, deletion) in closedRanges {
            value.removeAll()
            range.end.withView { RangeDeletion.append(end: $0, deletion: deletion, to: &value) }
            range.start.withView { emit($0, value.view) }
        }
    }

    /// Checks the digest, after the last entry of a scan from the start.
    func verifyEnd() throws(CassandraError) { try stream.verifyEnd() }

    /// The error for a well-formed entry that the table cannot hold.
    ///
    /// - Parameter isOfPartition: false if the reason holds for the whole file.
    func refusal(_ reason: String, isOfPartition: Bool = true) -> CassandraError {
        let partition = KeyText(table: table).describe(Key.partition(of: key.view).array)
        return CassandraError(
            kind: .damage,
            description:
                "\(sstable.dataPath) cannot be loaded at \(stream.place(of: entryOffset)), in the partition \(partition): \(reason)",
            isOfPartition: isOfPartition
        )
    }

    /// Passes over the rest of a refused partition without decoding its values.
    func skipPartition() throws(CassandraError) {
        // The refusal may have come in the middle of an entry.
        if entry != .partition { stream.seek(to: entryOffset) }
        while case let flags = RowFlags(bits: try stream.readInteger(UInt8.self)), !flags.isEndOfPartition {
            var count = clusteringLengths.count
            if flags.isMarker {
                _ = try stream.readInteger(UInt8.self)
                count = min(count, Int(try stream.readInteger(UInt16.self)))
            } else if flags.isExtended, try stream.readInteger(UInt8.self) & 1 == 1 {
                count = 0
            }
            var bits: UInt64 = 0
            for index in 0..<count { _ = try readComponent(index, &bits) }
            _ = try stream.read(try stream.readVInt())
        }
        partitionLengths = nil
        openRange = nil
    }

    private func readPartition() throws(CassandraError) {
        entry = .partition
        let partitionKey = try stream.read(try stream.readInteger(UInt16.self))
        key.removeAll()
        if let sorted = sorted(partitionKey: partitionKey) {
            sorted.withView { Key.appendPartition($0, to: &key) }
        } else {
            Key.appendPartition(partitionKey, to: &key)
        }
        partitioner.appendOrder(of: partitionKey, to: &order)
        partitionLengths = (key.count, order.count)
        append(Key.partitionDeletion)
        let (timestamp, localTime): (Int64, UInt32)
        if !sstable.hasCompactPartitionDeletion {
            (localTime, timestamp) = (try stream.readInteger(UInt32.self), try stream.readInteger(Int64.self))
        } else {
            let first = try stream.readInteger(UInt8.self)
            guard first <= 0x80 else { throw stream.damaged(at: stream.offset - 1, "expected a partition deletion") }
            timestamp = first == 0x80 ? .min : try stream.read(7).buffer.reduce(Int64(first)) { $0 << 8 | Int64($1) }
            localTime = first == 0x80 ? 0 : try stream.readInteger(UInt32.self)
        }
        deletion = timestamp == .min ? nil : Deletion(timestamp: timestamp, localTime: Int64(localTime))
    }

    /// Nil if the key needs no sorting, or is malformed.
    private func sorted(partitionKey: ByteView) -> [UInt8]? {
        guard partitionSorters.contains(where: { $0 != nil }),
            let parts = try? Key.splitPartitionKey(partitionKey, count: partitionSorters.count)
        else { return nil }
        let values = zip(parts, partitionSorters).map { part, sorter in sorter?(part) ?? part.array }
        guard values.count > 1 else { return values[0] }
        guard parts.reduce(0, { $0 + $1.count + 3 }) == partitionKey.count else { return nil }
        var sorted = ByteWriter()
        for value in values { value.withView { Key.appendCompositePart($0, to: &sorted) } }
        return sorted.array
    }

    /// Returns false at the end of the partition.
    private func readInPartition() throws(CassandraError) -> Bool {
        guard let lengths = partitionLengths else { return false }
        entryOffset = stream.offset
        let flags = RowFlags(bits: try stream.readInteger(UInt8.self))
        if flags.isEndOfPartition, openRange == nil {
            partitionLengths = nil
            return false
        }
        guard flags.isMarker || flags.isRow else { throw stream.damaged(at: entryOffset, "expected a row or a range tombstone") }
        key.truncate(to: lengths.key)
        order.append(previousOrder.view.prefix(lengths.order))
        if flags.isMarker { try readMarker() } else { try readRow(flags) }
        return true
    }

    private func readRow(_ flags: RowFlags) throws(CassandraError) {
        entry = .row
        originalKeys.removeAll()
        let extended = flags.isExtended ? try stream.readInteger(UInt8.self) : 0
        guard extended <= 1 else {
            throw refusal("the row belongs to a materialized view; import the view's base table", isOfPartition: false)
        }
        let isStatic = extended == 1
        if isStatic, !mapping.isStaticCompact {
            append(Key.staticRow)
        } else {
            try readClustering(count: isStatic ? 0 : clusteringLengths.count)
            append(Key.endRow)
        }
        try readBody { (reader) throws(MalformedBytes) in
            try rows.decode(&reader, flags, isStatic ? mapping.statics : mapping.regulars, originalKeys: originalKeys, into: &value)
        }
        if let problem = rows.problem { throw refusal(problem) }
    }

    private func readMarker() throws(CassandraError) {
        entry = .marker
        // 0 ends before, 1 starts before, 2 does both; 6 ends after, 7 starts after, 5 does both.
        let kind = try stream.readInteger(UInt8.self)
        let (closes, opens) = (kind != 1 && kind != 7, kind != 0 && kind != 6)
        let count = Int(try stream.readInteger(UInt16.self))
        guard kind <= 2 || (5...7).contains(kind), closes == (openRange != nil), count <= clusteringLengths.count else {
            throw stream.damaged(at: entryOffset, "expected the \(openRange == nil ? "start" : "end") of a range tombstone")
        }
        try readClustering(count: count)
        append(kind <= 2 ? Key.endBefore : Key.endAfter)
        let isAtSortedValue = count > 0 && clusteringSorters[count - 1] != nil
        // The deletion of one value with all its rows moves with them.
        if closes, isAtSortedValue || opensAtSortedValue,
            !key.view.prefix(key.count - 1).equals(openRangeStart.view.prefix(openRangeStart.count - 1))
        {
            hasRangeOfSortedValues = true
        }
        opensAtSortedValue = isAtSortedValue
        closedRanges.removeAll()
        try readBody { (reader) throws(MalformedBytes) in
            if let openRange {
                _ = try rows.readDeletion(&reader)
                closedRanges = try ClusteringRange.covering(from: openRangeStart.view, to: key.view, table.clustering)
                    .map { ($0, openRange) }
            }
            deletion = opens ? try rows.readDeletion(&reader) : nil
        }
        openRange = deletion
        openRangeStart.removeAll()
        openRangeStart.append(key.view)
    }

    /// Each run of 32 values follows a vint with two bits for each value: empty, and null.
    private func readComponent(_ index: Int, _ bits: inout UInt64) throws(CassandraError) -> ByteView? {
        bits = index % 32 == 0 ? try stream.readVInt() : bits >> 2
        guard bits & 3 == 0 else { return bits & 2 == 0 ? ByteView.empty : nil }
        if let length = clusteringLengths[index] { return try stream.read(length) }
        return try stream.read(try stream.readVInt())
    }

    private func readClustering(count: Int) throws(CassandraError) {
        guard count <= table.clustering.count else { throw refusal("a row has a clustering key, but the table has none") }
        append(Key.clustered)
        var bits: UInt64 = 0
        for index in 0..<count {
            let column = table.clustering[index]
            guard let component = try readComponent(index, &bits) else {
                throw refusal("a row has no value for \(column.name), which Tholos requires")
            }
            if let reason = column.type.validate(component) { throw refusal("column \(column.name): \(reason)") }
            let start = key.count
            Key.appendComponent(component, type: column.type, descending: column.isDescending, to: &key)
            // Cassandra sorts the empty value of a descending column last, and Tholos sorts it first.
            let isLast = column.isDescending && key.view[start] == Key.componentEmpty
            if isLast { order.append(ClusteringRange.emptyLast) } else { order.append(key.view.dropFirst(start)) }
            let sorted = clusteringSorters[index]?(component)
            if let sorted, sorted != component.array {
                hasMovedRow = true
                key.truncate(to: start)
                sorted.withView { Key.appendComponent($0, type: column.type, descending: column.isDescending, to: &key) }
            }
            if column.type.hasDecimal, case let written = sorted ?? component.array,
                written.withView(column.type.canonical) != written
            {
                originalKeys[column.id] = written
            }
        }
    }

    private func readBody(_ decode: (inout ByteReader) throws(MalformedBytes) -> Void) throws(CassandraError) {
        var reader = ByteReader(try stream.read(try stream.readVInt()))
        do throws(MalformedBytes) {
            _ = try reader.readUnsignedVInt()
            try decode(&reader)
            guard reader.isAtEnd else { throw reader.failure("the end of the row") }
        } catch {
            if let column = mapping.assumedFrozen {
                throw refusal("the row is damaged, or \(column) is frozen in the table only", isOfPartition: false)
            }
            throw stream.damaged(
                at: stream.offset - reader.view.count + min(error.offset, reader.view.count),
                "expected \(error.expected)"
            )
        }
    }

    private func append(_ byte: UInt8) {
        key.append(byte)
        order.append(byte)
    }
}
