// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model
internal import Node
internal import Storage

/// The part of an aggregation that a replica runs over a page of its rows.
///
/// It sends the first row of each group, which the coordinator treats like any row, and a `FoldedRun` for the others.
///
///     program = "CQL1" storage-id (16) next-column-id columns now (zigzag) is-grouped (1) slots groups aggregates [ wanted ]
///     slots   = count { column-id };  groups = count { slot };  aggregates = count { kind (1) slot }
///     output  = { key fragment (length-prefixed) run }
///
/// Numbers are varints. With `wanted`, which needs `ClusterFeature.keptViews`, a page finishes its last partition unless it has more
/// groups than that.
final class AggregateFold: NarrowProgram, @unchecked Sendable {  // Owner: the shard that reads the page.
    private static let mark: [UInt8] = Array("CQL1".utf8)
    private static let kinds: [Aggregate.Kind] = [.countRows, .count, .min, .max, .sum, .average]
    /// With more columns or aggregates a row would take too long for a page that is not metered.
    private static let countMax: Int = 64

    let columns: [UInt32]
    private let decoder: RowDecoder
    private let now: Int64
    /// Nil if all rows are one group.
    private let groupSlots: [Int]?
    private let slots: [Int]
    private let partials: [PartialAggregate]
    private let groupsWanted: Int?
    private var output: ByteWriter = ByteWriter(capacity: 256)
    /// Where each group begins in `output`.
    private var starts: [Int] = []
    /// Whether the groups may be out of order.
    private var isResumed: Bool = false
    /// If all rows are one group: the one with the least key, which the coordinator aggregates itself.
    private var first: (key: [UInt8], fragment: [UInt8])?
    /// Whether the next row may be that one.
    private var mayBeFirst: Bool = true
    private var partition: [UInt8] = []
    private var group: ByteWriter = ByteWriter(capacity: 64)
    private var nextGroup: ByteWriter = ByteWriter(capacity: 64)
    /// Empty before the first row.
    private var lastKey: ByteWriter = ByteWriter(capacity: 64)
    private var rowCount: Int = 0
    private var hasFailed: Bool = false
    let cellScan: CellScan?

    /// Nil unless the statement aggregates and groups plain columns of all rows in its key ranges.
    static func program(for request: SelectRequest, finishesPartitions: Bool) -> [UInt8]? {
        let plan: SelectPlan = request.plan
        func slot(_ selector: Selector) -> Int? { if case .column(let slot) = selector { slot } else { nil } }
        let arguments: [Int] = request.aggregates.compactMap { $0.argument.map(slot) ?? 0 }
        let groupSlots: [Int] = request.grouping.compactMap(slot)
        guard plan.isAggregate || plan.isGrouped, !plan.isDistinct, !plan.isReversed, !plan.isMerged, !plan.decodesDecimals,
            request.filters.isEmpty, request.rowConditions.isEmpty, request.scanEndings == nil, request.perPartitionLimit == .max,
            plan.table.statics.isEmpty, plan.table.collection == nil, !request.pieces.contains(where: \.isRow),
            arguments.count == request.aggregates.count, groupSlots.count == request.grouping.count,
            max(plan.slots.count, arguments.count, groupSlots.count) <= countMax
        else { return nil }
        var writer: ByteWriter = ByteWriter(capacity: 64)
        writer.append(mark)
        writer.appendUUID(plan.table.storageID)
        writer.appendVarint(Int(plan.table.nextColumnID))
        writer.appendVarint(plan.table.columns.count)
        writer.appendSignedVarint(request.now)
        writer.append(plan.isGrouped ? 1 : 0)
        for list in [plan.slots.map { Int($0.id) }, groupSlots] {
            writer.appendVarint(list.count)
            for number in list { writer.appendVarint(number) }
        }
        writer.appendVarint(arguments.count)
        for (aggregate, slot) in zip(request.aggregates, arguments) {
            writer.append(UInt8(kinds.firstIndex(of: aggregate.kind) ?? 0))
            writer.appendVarint(slot)
        }
        if finishesPartitions { writer.appendVarint(min(request.pageSize, request.limit)) }
        return writer.array
    }

    /// Nil if it is another kind of program, or if this node has other columns than the coordinator.
    static func load(_ program: [UInt8], _ schema: Schema) -> AggregateFold? {
        guard program.starts(with: mark) else { return nil }
        return program.withView { view in
            var reader: ByteReader = ByteReader(view.dropFirst(mark.count))
            return try? AggregateFold(from: &reader, schema)
        }
    }

    private init?(from reader: inout ByteReader, _ schema: Schema) throws(MalformedBytes) {
        guard let table = schema.table(storageID: try reader.readUUID()), try reader.readVarint() == UInt64(table.nextColumnID),
            try reader.readVarint() == UInt64(table.columns.count)
        else { return nil }
        now = try reader.readSignedVarint()
        let isGrouped: Bool = try reader.readByte() != 0
        var columns: [ColumnSchema] = []
        for _ in 0..<(try reader.readCount(max: Self.countMax)) {
            let id: UInt64 = try reader.readVarint()
            guard let column = table.columns.first(where: { UInt64($0.id) == id }) else { return nil }
            columns.append(column)
        }
        var groupSlots: [Int] = []
        for _ in 0..<(try reader.readCount(max: Self.countMax)) { groupSlots.append(try reader.readCount(max: Self.countMax)) }
        var slots: [Int] = []
        var partials: [PartialAggregate] = []
        for _ in 0..<(try reader.readCount(max: Self.countMax)) {
            let kind: Aggregate.Kind = Self.kinds[try reader.readCount(max: Self.kinds.count - 1)]
            let slot: Int = try reader.readCount(max: Self.countMax)
            guard kind == .countRows || slot < columns.count else { return nil }
            slots.append(kind == .countRows ? -1 : slot)
            partials.append(PartialAggregate(kind, of: kind == .countRows ? .bigint : columns[slot].type))
        }
        guard groupSlots.allSatisfy({ $0 < columns.count }) else { return nil }
        self.groupSlots = isGrouped ? groupSlots : nil
        groupsWanted = reader.isAtEnd ? nil : try reader.readCount()
        self.columns = columns.map(\.id)
        self.slots = slots
        self.partials = partials
        decoder = RowDecoder(table: table, slots: columns)
        cellScan = isGrouped ? nil : CellScan(columns, of: table)
    }

    var finishesPartition: Bool { starts.count <= groupsWanted ?? -1 }

    var outputSize: Int { partials.reduce(output.count) { $0 + $1.size } }

    func take(key: ByteView, fragment: ByteView) -> Bool {
        do {
            if partition.isEmpty || !partition.withView({ Key.belongs(key, to: $0) }) {
                partition.refill(Key.partition(of: key))
                try decoder.enterPartition(key.prefix(partition.count))
            }
            // It is left over from a dropped column.
            guard key[partition.count] != Key.staticRow else { return true }
            guard try decoder.decode(key: key, partitionLength: partition.count, fragment: fragment, now: now) else { return true }
            if groupSlots == nil, mayBeFirst, isFirst(key) {
                guard let former = exchange(&first, with: (key.array, fragment.array)) else { return note(lastKey: key) }
                return former.key.withView { key in former.fragment.withView { take(key: key, fragment: $0) } }
            } else if beginsGroup() {
                endRun()
                starts.append(output.count)
                output.appendLengthPrefixed(key)
                output.appendLengthPrefixed(fragment)
            } else {
                rowCount += 1
                for index in slots.indices where slots[index] >= 0 { try partials[index].add(decoder.values[slots[index]]) }
            }
        } catch {
            hasFailed = true
        }
        return note(lastKey: key)
    }

    func take(_ cells: BlockCells) -> CellScan.Verdict {
        guard !mayBeFirst else { return .declined }
        rowCount += cells.rowCount
        do {
            for (slot, partial) in zip(slots, partials) where slot >= 0 {
                for value in cells[slot] { try partial.add(value) }
            }
        } catch {
            hasFailed = true
        }
        return hasFailed ? .last : .taken
    }

    /// Returns whether it takes more rows.
    func note(lastKey key: ByteView) -> Bool {
        lastKey.removeAll()
        lastKey.append(key)
        return !hasFailed
    }

    private func isFirst(_ key: ByteView) -> Bool {
        mayBeFirst = false
        return first?.key.withView { key.compare($0) < 0 } ?? true
    }

    private func beginsGroup() -> Bool {
        guard let groupSlots else { return false }
        nextGroup.removeAll()
        nextGroup.append(partition)
        for slot in groupSlots { decoder.appendValue(ofSlot: slot, to: &nextGroup) }
        guard !nextGroup.view.equals(group.view) else { return false }
        swap(&group, &nextGroup)
        return true
    }

    private func endRun() {
        guard lastKey.count > 0 else { return }
        output.appendVarint(exchange(&rowCount, with: 0))
        output.appendLengthPrefixed(lastKey.view)
        for partial in partials { partial.drain(into: &output) }
    }

    func resume() -> Bool {
        (mayBeFirst, isResumed) = (true, !starts.isEmpty)
        return !hasFailed
    }

    func finish() -> [UInt8]? {
        if let (key, fragment) = first.take() {
            key.withView { output.appendLengthPrefixed($0) }
            fragment.withView { output.appendLengthPrefixed($0) }
        }
        endRun()
        guard !hasFailed else { return nil }
        guard isResumed else { return output.array }
        var groups: [(key: ByteView, bytes: ByteView)] = []
        for (start, end) in zip(starts, starts.dropFirst() + [output.count]) {
            var reader: ByteReader = ByteReader(output.view[start..<end])
            guard let key = try? reader.readLengthPrefixed() else { return nil }
            groups.append((key, output.view[start..<end]))
        }
        var sorted: ByteWriter = ByteWriter(capacity: output.count)
        for group in groups.sorted(by: { $0.key.compare($1.key) < 0 }) { sorted.append(group.bytes) }
        return sorted.array
    }
}
