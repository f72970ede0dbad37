// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Environment

/// Runs a `$group`.
///
/// When its table is full, it spills the partial groups in key order, and merges them in the end. A single group that is merged
/// may exceed the stage's limit, as in MongoDB.
///
/// Groups come in the order of their first documents, or else of their keys, whether or not they are spilled.
final class Grouper: Collector {
    private let table: GroupTable
    private let takesPartials: Bool
    private let context: QueryContext
    private let lease: MemoryLease
    private var runs: SortedRuns?
    private var merge: RunMerge?
    /// The key of the group that is being merged.
    private var mergedKey: [UInt8]?
    /// The least position among its partials.
    private var mergedPosition: [UInt8]?
    /// A merged group that `restored` has yet to take.
    private var merged: Document?
    /// Puts the merged groups back into the order of their first documents; nil if that of their keys is wanted.
    private var restored: Sorter?
    private let isKeyOrdered: Bool
    /// The groups that are still to be given out, if nothing was spilled.
    private var pending: ArraySlice<Int>?

    /// - Parameters:
    ///   - stage: what to compute.
    ///   - takesPartials: whether the input is the output of `PartialGroups`.
    init(_ stage: GroupStage, takesPartials: Bool) {
        table = GroupTable(stage, isPositioned: takesPartials)
        self.takesPartials = takesPartials
        context = stage.context
        isKeyOrdered = stage.isKeyOrdered || stage.key.isConstant
        lease = MemoryLease("$group", stage.context)
    }

    var size: Int { table.size + (restored?.size ?? 0) }
    var spills: SpillCounts { runs?.counts ?? SpillCounts() }

    func add(_ document: Document) throws {
        if !lease.allows(size) {
            if let workspace = try lease.spillSpace(for: size) {
                runs = runs ?? SortedRuns(workspace, memory: size, context)
                try spill()
            }
            try lease.hold(size)
        }
        try takesPartials ? table.merge(document) : table.add(document)
    }

    private func spill() throws {
        try leaveShard()
        try runs?.write { writer in
            for group in try table.inKeyOrder {
                try table.forEachPiece(of: group) { piece in
                    try writer.add(key: table.keyBytes(group), value: piece.bytes)
                    extendLifetime(piece)
                }
            }
        }
        table.removeAll()
        lease.release()
    }

    func next() throws -> Document? {
        if let runs {
            try leaveShard()
            if merge == nil {
                if table.count > 0 { try spill() }
                merge = try runs.merge()
            }
            return try merge.flatMap(isKeyOrdered ? mergeNextGroup : nextInInputOrder)
        }
        if pending == nil {
            // The last document may have filled the table.
            if !lease.allows(size) { _ = try lease.spillSpace(for: size) }
            try lease.hold(size)
            pending = try (isKeyOrdered ? table.inKeyOrder : table.inInputOrder)[...]
        }
        guard let group = pending?.first else { return nil }
        let result: Document = try ValueLimits.checked(table.result(group).finish())
        pending?.removeFirst()
        return result
    }

    private func nextInInputOrder(_ merge: RunMerge) throws -> Document? {
        let sorter: Sorter = restored ?? Sorter("$group", limit: nil, context: context) { [unowned self] _ in mergedPosition ?? [] }
        restored = sorter
        while let group = try merged ?? mergeNextGroup(merge) {
            merged = group
            try sorter.add(group)
            merged = nil
            Work.hold(0)
        }
        return try sorter.next()
    }

    private func mergeNextGroup(_ merge: RunMerge) throws -> Document? {
        guard let key = mergedKey ?? merge.current?.key.array else { return nil }
        if mergedKey == nil { mergedPosition = nil }
        mergedKey = key
        while let record = merge.current, key.withView(record.key.equals) {
            try charge(16 + record.value.count / 16)
            try lease.hold(table.size + record.value.count)
            let partial: Document = Document(borrowing: record.value)
            let position: [UInt8] = try GroupTable.position(in: partial)
            if mergedPosition.map(position.lexicographicallyPrecedes) ?? true { mergedPosition = position }
            try table.merge(partial)
            try merge.advance()
        }
        let result: DocumentBuilder = try table.result(0)
        // Finishing copies the result, into the memory that the table gives up.
        table.removeAll()
        mergedKey = nil
        defer { lease.release() }
        return try ValueLimits.checked(result.finish())
    }
}
