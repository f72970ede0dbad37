// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Turns a planned write and a request's values into a mutation.
///
/// Holds the scratch memory, so that a simple write allocates nothing but its result. Used by one
/// thread at a time.
final class WriteBuilder: @unchecked Sendable {  // Owner: a shard's executor, or one call.
    private var key = ByteWriter(capacity: 256)
    private var end = ByteWriter(capacity: 256)
    private var value = ByteWriter(capacity: 1024)
    /// Cells of a collection's elements, before they are in order.
    private var elements = ByteWriter(capacity: 128)
    private var partition = ByteWriter(capacity: 128)
    private var partitionKey = ByteWriter(capacity: 128)
    /// Memory for the values of a request.
    var values: [BoundValue] = []
    /// The same for one that `bind` takes: as many places as a statement has had markers so far.
    private var places = UnsafeMutableBufferPointer<BoundValue>(start: nil, count: 0)
    private let random: any RandomSource
    /// Whether all that is written has conditions: then timestamps follow each other whatever clocks say, and elements of
    /// lists go by them.
    var isConditional = false
    /// The mutation that is being built.
    var mutation = MutationWriter(capacity: 512)
    /// The lists that writes have read, by row key and column. A builder for such writes lives as long as its rows' images.
    private var lists: [[UInt8]: [UInt32: ListContents]] = [:]
    /// Counts the fragments, from a random start: the order of list elements of one timestamp.
    private var sequence: UInt32
    /// The most bytes of a mutation that a shard takes.
    private let mutationSizeMax: Int
    /// The bytes that the primary keys take in the request's index entries, and the most that they may.
    private var indexedKeySize = 0
    private let indexedKeySizeMax: Int
    private let rowCheck: RowCheck
    /// The bytes of the last plain row, as a guess for the next.
    private var lastRowSize: Int = 0

    init(_ node: Node) {
        rowCheck = RowCheck(node)
        random = node.environment.random
        sequence = UInt32(truncatingIfNeeded: node.environment.random.next())
        mutationSizeMax = node.options.store.mutationSizeMax
        indexedKeySizeMax = node.options.memory ?? 8 << 30
    }

    func beginRequest() { indexedKeySize = 0 }

    deinit { places.deallocate() }

    /// Frees what a large write has taken, between two requests.
    func trim() {
        let keptSizeMax: Int = 2 << 20
        guard max(mutation.bytes.capacity, value.capacity, elements.capacity) > keptSizeMax else { return }
        mutation = MutationWriter(capacity: 512)
        value.removeAll(keepingAtMost: keptSizeMax)
        elements.removeAll(keepingAtMost: keptSizeMax)
    }

    /// What a request gives for a statement's markers, if that is a value for each, without names; else nil.
    ///
    /// Does what `QueryProcessor.bind` does. Most requests are such, and to bind them in the general way costs more than all
    /// that is done with them. What it gives is valid as long as `values` are, and until the next call.
    func bind(
        _ values: BoundValuesView,
        markerCount: Int,
        timestamp: Int64?,
        nowInSeconds: Int32?,
        time: Int64
    ) -> Bindings? {
        guard !values.isNamed, values.count == markerCount else { return nil }
        if places.count < markerCount {
            places.deallocate()
            places = .allocate(capacity: markerCount)
        }
        values.put(into: places)
        return Bindings(
            values: MarkerValues(UnsafeBufferPointer(start: places.baseAddress, count: markerCount)),
            timestamp: timestamp ?? time,
            now: Bindings.now(givenAs: nowInSeconds) ?? time / 1_000_000,
            functions: FunctionContext(random: random, microseconds: time)
        )
    }

    /// The timestamp, clock and time to live of a write.
    private func time(
        of plan: WritePlan,
        _ bindings: borrowing Bindings
    ) throws(CQLError) -> WriteTime {
        var timestamp = bindings.timestamp
        // Nodes stamp increments, so a client's clock says nothing about their order with a deletion (`CounterDeletions`).
        if plan.table.isCounter { timestamp = bindings.functions.microseconds }
        // What stands in a batch beside conditions is written when they are decided, as in Cassandra.
        if let expression = plan.timestamp, !isConditional {
            let evaluated = try expression.evaluate(bindings)
            if !evaluated.isUnset {
                guard let given = evaluated.withView({ $0.flatMap { Int64(cql: $0) } }) else {
                    throw .invalid("Invalid null value of timestamp")
                }
                timestamp = given
            }
        }
        guard timestamp != Int64.min else {
            throw .invalid("Out of bound timestamp, must be in [\(Int64.min + 1), \(Int64.max)]")
        }
        var timeToLive = plan.defaultTimeToLive
        if let expression = plan.timeToLive {
            let evaluated = try expression.evaluate(bindings)
            if !evaluated.isUnset {
                timeToLive = evaluated.withView { $0.flatMap { Int32(cql: $0) } } ?? 0
            }
        }
        guard timeToLive >= 0 else {
            throw .invalid("A TTL must be greater or equal to 0, but was \(timeToLive)")
        }
        guard timeToLive <= WriteTime.timeToLiveMax else {
            throw .invalid("ttl is too large. requested (\(timeToLive)) maximum"
                + " (\(WriteTime.timeToLiveMax))")
        }
        return WriteTime(
            timestamp: timestamp,
            now: bindings.now,
            timeToLive: UInt32(timeToLive),
            arrival: isConditional ? timestamp : bindings.functions.microseconds
        )
    }

    /// The key that `makeKey` built; valid until the next call.
    var keyView: ByteView { key.view }
    /// The length of its partition part.
    private(set) var partitionCount = 0

    /// Builds the whole key of the row that a point read names.
    func makeKey(_ plan: SelectPlan, _ bindings: borrowing Bindings) throws(CQLError) {
        key.removeAll()
        if let markers = plan.keyMarkers {
            try markers.appendPartition(bindings, scratch: &partitionKey, to: &key)
            partitionCount = key.count
            key.append(Key.clustered)
            return try markers.appendEnding(bindings, to: &key)
        }
        try plan.restrictions.appendPartition(
            plan.table,
            bindings,
            scratch: &partitionKey,
            to: &key
        )
        partitionCount = key.count
        key.append(Key.clustered)
        try plan.restrictions.appendEnding(bindings, to: &key)
    }

    /// Adds the entries of a write that names one partition and reads nothing to `mutation`.
    func addOne(
        _ plan: WritePlan,
        _ bindings: borrowing Bindings
    ) throws(CQLError) -> Model.Token {
        if let markers = plan.plainKey, let changes = plan.plainRegular {
            try charge(bindings.work(on: changes) + markers.work(bindings))
            return try addPlain(changes, at: markers, plan, bindings)
        }
        partition.removeAll()
        try plan.restrictions.appendPartition(
            plan.table,
            bindings,
            scratch: &partitionKey,
            to: &partition
        )
        try add(plan, partition: partition.view, bindings) { (_) throws(CQLError) in nil }
        return Key.token(of: partition.view)
    }

    /// Does what `addOne` does, for a write that has a plain key and a value for each marker. Nil for any other: nothing is
    /// added then.
    ///
    /// - Parameter time: the server's, in microseconds since 1970.
    func addPlain(
        _ plan: WritePlan,
        markerCount: Int,
        _ values: BoundValuesView,
        timestamp: Int64?,
        nowInSeconds: Int32?,
        time: Int64
    ) throws(CQLError) -> Model.Token? {
        guard let markers = plan.plainKey, let changes = plan.plainRegular,
            let bindings = bind(
                values,
                markerCount: markerCount,
                timestamp: timestamp,
                nowInSeconds: nowInSeconds,
                time: time
            )
        else { return nil }
        return try addPlain(changes, at: markers, plan, bindings)
    }

    /// Adds the entry of a write that has a plain key.
    private func addPlain(
        _ changes: [PlainChange],
        at markers: KeyMarkers,
        _ plan: WritePlan,
        _ bindings: borrowing Bindings
    ) throws(CQLError) -> Model.Token {
        key.removeAll()
        try markers.appendPartition(bindings, scratch: &partitionKey, to: &key)
        let time = try time(of: plan, bindings)
        key.append(Key.clustered)
        try markers.appendEnding(bindings, to: &key)
        mutation.begin(table: plan.storageID)
        try addPlainRow(changes, of: plan, bindings, time)
        mutation.dropEmptyGroup()
        return Key.token(of: key.view)
    }

    /// Adds the group of a write's entries in one partition to `mutation`.
    ///
    /// - Parameter image: what a row (by its key's ending) or, with nil, the static row holds now; only
    ///   asked when the plan needs to read.
    func add(
        _ plan: WritePlan,
        partition: ByteView,
        _ bindings: borrowing Bindings,
        image: (_ ending: [UInt8]?) throws(CQLError) -> RowImage?
    ) throws(CQLError) {
        try charge(32 + plan.regular.count + partition.count / 32)
        let time = try time(of: plan, bindings)
        mutation.begin(table: plan.storageID)
        try addEntries(plan, partition, bindings, time, image)
        mutation.dropEmptyGroup()
    }

    private func addEntries(
        _ plan: WritePlan,
        _ partition: ByteView,
        _ bindings: borrowing Bindings,
        _ time: WriteTime,
        _ image: (_ ending: [UInt8]?) throws(CQLError) -> RowImage?
    ) throws(CQLError) {
        // Where an IN names no row, static columns aren't written either.
        if !plan.statics.isEmpty, !plan.namesOneRow, plan.restrictions.restrictsClustering,
            try endings(plan, bindings).isEmpty
        {
            return
        }
        if !plan.statics.isEmpty {
            key.removeAll()
            key.append(partition)
            key.append(Key.staticRow)
            let existing = plan.statics.contains(where: \.needsRead) ? try image(nil) : nil
            try addRow(plan.statics, of: plan.table, liveness: nil, bindings, time, existing)
            if value.count == 0, plan.kind != .delete { try ConstraintCheck.checkUnsetStatics(of: plan.table) }
        }
        guard plan.touchesRows else { return }
        if plan.kind == .delete, plan.regular.isEmpty {
            return try addDeletion(plan, partition, bindings, time)
        }
        if plan.namesOneRow, let changes = plan.plainRegular {
            key.removeAll()
            key.append(partition)
            key.append(Key.clustered)
            try plan.restrictions.appendEnding(bindings, to: &key)
            try charge(bindings.work(on: changes))
            return try addPlainRow(changes, of: plan, bindings, time)
        }
        let liveness = plan.writesLiveness ? time.liveness : nil
        let clustering = try WrittenClustering(plan, bindings)
        for ending in try endings(plan, bindings) {
            let needsImage = plan.regular.contains(where: \.needsRead)
            let existing = needsImage ? try image(ending) : nil
            key.removeAll()
            key.append(partition)
            key.append(Key.clustered)
            key.append(ending)
            try addRow(plan.regular, of: plan.table, liveness: liveness, bindings, time, existing, clustering)
            try checkSize()
        }
    }

    /// Refuses a write of too many rows before the rest of them takes memory too.
    private func checkSize() throws(CQLError) {
        let size = mutation.bytes.count
        guard size <= mutationSizeMax else {
            throw CQLError(write: .tooLarge(size: size, limit: mutationSizeMax))
        }
    }

    /// Adds the fragment of the row whose key is in `key`.
    private func addRow(
        _ changes: [CellChange],
        of table: TableSchema,
        liveness: Liveness?,
        _ bindings: borrowing Bindings,
        _ time: WriteTime,
        _ existing: RowImage?,
        _ clustering: WrittenClustering? = nil
    ) throws(CQLError) {
        try encode(changes, liveness: liveness, bindings, time, existing)
        try charge(32 + (key.count + value.count) / 32)
        if !table.indexes.isEmpty { try checkIndexed(value.view, of: table) }
        guard value.count > 0 else { return }
        try checkRow(value.view, of: table)
        clustering?.add(to: &value, key: key.view, timestamp: time.timestamp)
        mutation.add(key: key.view, value: value.view)
    }

    /// The same for plain changes, which are encoded straight into `mutation`. After an error, that must be discarded.
    private func addPlainRow(
        _ changes: [PlainChange],
        of plan: WritePlan,
        _ bindings: borrowing Bindings,
        _ time: WriteTime
    ) throws(CQLError) {
        let entry = mutation.beginEntry(key: key.view, expectedCount: lastRowSize)
        try Self.encode(changes, liveness: plan.writesLiveness ? time.liveness : nil, bindings, time, to: &mutation.bytes)
        let row = mutation.endEntry(entry)
        guard !row.isEmpty else { return }
        lastRowSize = row.count
        if !plan.table.indexes.isEmpty { try checkIndexed(row, of: plan.table) }
        try checkRow(row, of: plan.table)
    }

    @inline(__always)
    private func checkRow(_ row: ByteView, of table: @autoclosure () -> TableSchema) throws(CQLError) {
        if let problem = rowCheck.problem(key: key.view, value: row, of: table()) { throw .invalid(problem) }
    }

    /// Refuses a value of an indexed column that is too large or too costly to be a term, and a vector that has no distance.
    private func checkIndexed(_ row: ByteView, of table: TableSchema) throws(CQLError) {
        try VectorIndexOptions.check(row: row, of: table)
        guard max(row.count, key.count) > 512, var fragment = try? RowFragment(row) else { return }
        while let cell = try? fragment.nextCell() {
            for index in table.indexes where index.column == cell.column && !index.isWordIndex {
                if cell.value.count + cell.path.count > 512, !index.options.isEmpty, let column = table.column(of: index) {
                    // A text in a path is stored as it is, but for its zero bytes.
                    let isInPath = index.part == .keys || column.type.element != nil && column.type.pathType != nil
                    try TermAnalysis(index, column.type)?.checkMarks(in: isInPath && cell.flags.contains(.path) ? cell.path : cell.value)
                }
                try countEntries(of: cell, in: index, of: table)
                let size = index.termSize(of: cell)
                guard size > PostingKey.termSizeMax, let column = table.column(of: index) else {
                    continue
                }
                throw .invalid(
                    "Cannot index value of size \(size) for index \(index.name) on"
                        + " \(table.keyspace).\(table.name)(\(column.name)) (maximum allowed"
                        + " size=\(PostingKey.termSizeMax))"
                )
            }
        }
    }

    /// Refuses a write whose index entries would keep a flush busy for long.
    private func countEntries(of cell: Cell, in index: IndexSchema, of table: TableSchema) throws(CQLError) {
        guard cell.flags.hasValue else { return }
        var count = 1
        if !index.options.isEmpty, !cell.flags.contains(.path), let column = table.column(of: index) {
            try charge(cell.value.count)
            count = TermAnalysis(index, column.type)?.termCount(of: cell.value) ?? 1
        }
        indexedKeySize += count * key.count
        guard indexedKeySize > indexedKeySizeMax else { return }
        throw .invalid(
            "the index entries of this write take more than \(indexedKeySizeMax) bytes (the setting memory), since each entry of"
                + " \(index.name) repeats the primary key of \(key.count) bytes; write fewer elements at once, or use a shorter key"
        )
    }

    /// The key endings of the rows that a write names one by one.
    func endings(
        _ plan: WritePlan,
        _ bindings: borrowing Bindings
    ) throws(CQLError) -> [[UInt8]] {
        if plan.table.clustering.isEmpty { return [[Key.endRow]] }
        return try plan.restrictions.endings(plan.table, bindings).map { range in
            // A whole key's range is [key, key + 1).
            range.lower
        }
    }

    /// Writes a fragment to `value`; nothing when it would say nothing.
    private func encode(
        _ changes: [CellChange],
        liveness: Liveness?,
        _ bindings: borrowing Bindings,
        _ time: WriteTime,
        _ existing: RowImage?
    ) throws(CQLError) {
        value.removeAll()
        RowEncoder.begin(liveness: liveness, base: time.timestamp, to: &value)
        let headerCount = value.count
        sequence &+= 1
        let appender = CellAppender(time: time, sequence: sequence, base: time.timestamp)
        var first = 0
        while first < changes.count {
            let column = changes[first].column.id
            var next = first + 1
            while next < changes.count, changes[next].column.id == column { next += 1 }
            if next == first + 1 {
                var list = self.list(for: changes[first..<next], in: existing)
                try appender.append(changes[first], bindings, existing: existing, list: &list, to: &value)
            } else if case .increment = changes[first].action {
                // The node that counts adds them up.
                var list: ListContents?
                for index in first..<next { try appender.append(changes[index], bindings, existing: nil, list: &list, to: &value) }
            } else {
                try appendInOrder(changes[first..<next], appender, bindings, existing)
            }
            first = next
        }
        if liveness == nil, value.count == headerCount { value.removeAll() }
    }

    /// The list that changes of one column read in the row whose key is in `key`; nil if they read none.
    private func list(for changes: ArraySlice<CellChange>, in row: RowImage?) -> ListContents? {
        guard let row, let column = changes.first?.column, column.type.isMultiCell, changes.contains(where: \.needsRead) else { return nil }
        let list = lists[key.array]?[column.id] ?? ListContents(row.elements(of: column), of: column.type)
        lists[key.array, default: [:]][column.id] = list
        return list
    }

    /// Appends the changes of several elements of one collection, whose cells have to be in order.
    ///
    /// An entry for each would be merged with all that came before it.
    private func appendInOrder(
        _ changes: ArraySlice<CellChange>,
        _ appender: CellAppender,
        _ bindings: borrowing Bindings,
        _ existing: RowImage?
    ) throws(CQLError) {
        elements.removeAll()
        RowEncoder.begin(liveness: nil, base: appender.base, to: &elements)
        let headerCount = elements.count
        // As in Cassandra, each change finds a list as those before it have left it.
        var list = list(for: changes, in: existing)
        for change in changes {
            // What is added twice to a list is there twice.
            sequence &+= 1
            let own = CellAppender(time: appender.time, sequence: sequence, base: appender.base)
            let cellsCount = elements.count - headerCount
            try own.append(change, bindings, existing: existing, list: &list, to: &elements)
            try list?.put(elementCells(after: cellsCount))
        }
        var cells = try elementCells(after: 0)
        try charge(32 * cells.count)
        // Without those that the collection's own deletion hides: a replica that gets the write twice merges it with itself, and
        // would differ from the others.
        RowMerge.mergeCells(&cells, base: appender.base, into: &value)
    }

    /// The cells in `elements` behind the first `count` bytes of them; they are valid until it is written to.
    private func elementCells(after count: Int) throws(CQLError) -> [Cell] {
        do throws(MalformedBytes) {
            var fragment = try RowFragment(elements.view)
            fragment.skip(count)
            var cells: [Cell] = []
            while let cell = try fragment.nextCell() { cells.append(cell) }
            return cells
        } catch {
            throw CQLError(.server, "elements that were encoded here can't be decoded: \(error)")
        }
    }

    /// Appends the fragment of plain changes; nothing when it would say nothing.
    private static func encode(
        _ changes: [PlainChange],
        liveness: Liveness?,
        _ bindings: borrowing Bindings,
        _ time: WriteTime,
        to value: inout ByteWriter
    ) throws(CQLError) {
        let start = value.count
        RowEncoder.begin(liveness: liveness, base: time.timestamp, to: &value)
        let headerCount = value.count
        // By their places: a copy of a change would copy its type.
        for index in changes.indices {
            let column = changes[index].column
            switch bindings.values[changes[index].marker] {
            case .unset: continue
            case .null: RowEncoder.append(time.tombstone(column), base: time.timestamp, to: &value)
            case .value(let view):
                if let reason = changes[index].type?.validate(view) { throw .invalid(reason) }
                if time.timeToLive == 0 {
                    RowEncoder.append(view, of: column, to: &value)
                } else {
                    RowEncoder.append(time.cell(column, view), base: time.timestamp, to: &value)
                }
            }
        }
        if liveness == nil, value.count == headerCount { value.truncate(to: start) }
    }

    private func addDeletion(
        _ plan: WritePlan,
        _ partition: ByteView,
        _ bindings: borrowing Bindings,
        _ time: WriteTime
    ) throws(CQLError) {
        let deletion = Deletion(timestamp: time.timestamp, localTime: time.now)
        key.removeAll()
        key.append(partition)
        value.removeAll()
        guard plan.restrictions.restrictsClustering else {
            key.append(Key.partitionDeletion)
            EntryHeader.appendPartitionDeletion(deletion, to: &value)
            return mutation.add(key: key.view, value: value.view)
        }
        key.append(Key.clustered)
        let prefixCount = key.count
        let isWhole = plan.restrictions.clusteringPrefixCount == plan.table.clustering.count
        for range in try plan.restrictions.endings(plan.table, bindings) {
            try charge(16 + (prefixCount + range.lower.count) / 16)
            key.truncate(to: prefixCount)
            value.removeAll()
            key.append(range.lower)
            if isWhole {
                RowEncoder.begin(liveness: nil, deletion: deletion, to: &value)
            } else {
                let upper = Self.marker(range.upper)
                // Of `c > 1 AND c <= 1` only the place behind 1 is left, and no row.
                if upper == range.lower { continue }
                end.removeAll()
                end.append(partition)
                end.append(Key.clustered)
                end.append(upper)
                RangeDeletion.append(end: end.view, deletion: deletion, to: &value)
            }
            mutation.add(key: key.view, value: value.view)
            try checkSize()
        }
    }

    /// A range's upper bound as a marker: just above `endAfter` becomes `endAfter`.
    private static func marker(_ upper: [UInt8]) -> [UInt8] {
        guard upper.last == Key.endAfter + 1 else { return upper }
        return upper.dropLast() + [Key.endAfter]
    }
}

extension Bindings {
    /// The units of `Work` for checking and copying the values of plain changes.
    fileprivate func work(on changes: [PlainChange]) -> Int {
        var units = 16
        for index in changes.indices {
            guard case .value(let view) = values[changes[index].marker], view.count > ValueWork.smallSize else { continue }
            units += view.count / (changes[index].type?.isComposed == true ? 4 : 32)
        }
        return units + 2 * changes.count
    }
}
