// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Words

/// Makes a `ValueColumn` from a segment's lists. All steps that need it work on it in their turns.
final class ColumnBuild {
    /// Nil if the cache has no room for it. It is complete once `work` says so.
    private(set) var values: ValueColumn?
    fileprivate weak var segment: (any WordSegment)?
    fileprivate let rowCount: Int
    fileprivate let memory: MemoryReservation
    /// How often the cache has looked at it since its last use.
    fileprivate var age: Int = 0
    private let column: WordColumn
    /// Over the values, the presence and the doubt. Those that are done are nil.
    private var walks: [ListWalk?] = []
    private unowned let cache: ColumnCache

    fileprivate init(_ column: WordColumn, in state: SegmentState, of index: UInt32, _ blocks: ShardBlocks, _ budget: MemoryBudget)
    {
        (self.column, segment, rowCount, cache) = (column, state.segment, state.rowCount, state.columns)
        memory = MemoryReservation(budget, .stages)
        guard cache.resize(self, to: 4 * rowCount) else { return }
        values = ValueColumn(rowCount: rowCount)
        walks = [column.ranges, [WordRange(column.presence)], [WordRange(column.doubt)]].map { ranges in
            ranges.first?.lower.isEmpty == false ? ListWalk(ranges, isOrdered: true, in: state.segment, of: index, blocks) : nil
        }
    }

    /// Returns whether it is complete or was given up. After `.wouldBlock`, it goes on where it was.
    func work(_ budget: inout Int) throws(StorageError) -> Bool {
        while let stage = walks.firstIndex(where: { $0 != nil }), let walk = walks[stage], var values = values.take() {
            defer { keep(values) }
            let isDone: Bool = try walk.work(&budget) { [column] (place, term, postings) throws(MalformedBytes) in
                guard stage == 0 else { return try values.forget(&postings, ifMissing: stage == 1) }
                return try values.add(place: place, tail: column.tail(of: term), to: &postings)
            }
            guard isDone else { return false }
            if stage == 0 { values.trim() }
            walks[stage] = nil
        }
        return true
    }

    private func keep(_ grown: ValueColumn) {
        if cache.resize(self, to: grown.byteCount) { return values = grown }
        walks = []
        memory.resize(to: 0)
    }
}

/// The columns that a shard's searches have lately used. They draw on the memory budget. Used on the shard's executor.
///
/// A column that is in use makes no room for another, since a search that needs more than fit would then build all of them each time.
final class ColumnCache: @unchecked Sendable {  // Owner: the shard's executor.
    private struct Key: Hashable {
        let segment: ObjectIdentifier
        let column: WordColumn
    }

    /// The time by which a column ages, in nanoseconds.
    private static let pause: UInt64 = 10_000_000_000
    /// At these ages a column makes room for others, one that had no room is tried again, and any is dropped.
    private static let (idleAge, retryAge, ageMax): (Int, Int, Int) = (2, 6, 60)
    /// What a column takes beside its rows and values, in bytes.
    private static let entrySize: Int = 1 << 10
    private static let countMax: Int = 4096

    private var budget: MemoryBudget = MemoryBudget(size: .max)
    /// It also keeps the offsets within a column below 2³¹.
    private var sizeMax: Int = 1 << 30
    private var builds: [Key: ColumnBuild] = [:]
    private var isWatching: Bool = false

    func draw(on budget: MemoryBudget, sizeMax: Int) { (self.budget, self.sizeMax) = (budget, min(sizeMax, 1 << 30)) }

    /// A column with at least the rows of a state.
    func column(_ column: WordColumn, in state: SegmentState, of index: UInt32, _ blocks: ShardBlocks) -> ColumnBuild {
        let key: Key = Key(segment: ObjectIdentifier(state.segment), column: column)
        if let known = builds[key], known.segment === state.segment, known.rowCount >= state.rowCount {
            if known.values != nil { known.age = 0 }
            return known
        }
        builds[key] = nil
        let build: ColumnBuild = ColumnBuild(column, in: state, of: index, blocks, budget)
        if builds.count < Self.countMax { builds[key] = build }
        return build
    }

    /// Drops columns when they have aged, until none is left.
    func watch(on executor: any Executor) {
        guard !builds.isEmpty, !exchange(&isWatching, with: true) else { return }
        executor.schedule(after: Self.pause) { [weak self] in
            guard let self else { return }
            for build in builds.values { build.age += 1 }
            builds = builds.filter { $1.segment != nil && $1.age < ($1.values == nil ? Self.retryAge : Self.ageMax) }
            isWatching = false
            watch(on: executor)
        }
    }

    fileprivate func resize(_ build: ColumnBuild, to byteCount: Int) -> Bool {
        let size: Int = byteCount + Self.entrySize
        func takeRoom() -> Bool {
            builds.values.reduce(size) { $0 + ($1 === build ? 0 : $1.memory.size) } <= sizeMax && build.memory.resize(to: size)
        }
        if size == build.memory.size || takeRoom() { return true }
        builds = builds.filter { $1.segment != nil && $1.age < Self.idleAge }
        return takeRoom()
    }
}
