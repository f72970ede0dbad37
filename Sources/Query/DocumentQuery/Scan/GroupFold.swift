// SPDX-License-Identifier: Apache-2.0

package import BSON
package import Bytes
internal import Environment

/// A scan that can group its documents where they are stored.
package protocol FoldableStream: DocumentStream {
    /// Starts the scan; call it instead of the first `next`.
    ///
    /// - Returns: true if the stream gives the output of `PartialGroups` from now on, false if it gives its documents.
    func start(folding fold: GroupFold) async throws(DocumentError) -> Bool
}

/// A `$group` or a `distinct` that each shard can run over its own documents, in any order.
package struct GroupFold: Sendable {
    fileprivate indirect enum Kind {
        case group(GroupStage)
        case distinct(path: String, QueryContext)
    }

    /// Each stage is handed on by itself, in time that grows with the number of later ones.
    private static let stageCountMax: Int = 32

    fileprivate let kind: Kind
    /// What each document passes before it is grouped.
    fileprivate var earlierStages: [any DocumentStage] = []
    /// Whether its result depends on nothing but the number of documents.
    package private(set) var onlyCounts: Bool = false

    var stage: GroupStage? { if case .group(let stage) = kind { stage } else { nil } }

    /// Nil if an accumulator needs the documents in order.
    init?(_ stage: GroupStage) {
        guard stage.fields.definitions.allSatisfy({ !$0.needsOrder || (try? $0.make(.null))?.retention != nil }) else { return nil }
        kind = .group(stage)
        onlyCounts =
            stage.key.isConstant
            && stage.fields.definitions.allSatisfy {
                $0.argument.constant?.type == .int32 && (try? $0.make(.null) as? SumAccumulator)?.isAverage == false
            }
    }

    /// The fold of `DocumentStream.count`.
    package init(countingIn context: QueryContext) {
        kind = .group(GroupStage(countingIn: context))
        onlyCounts = true
    }

    /// Its output is documents with the same distinct values as its input.
    package init(distinct path: String, context: QueryContext) { kind = .distinct(path: path, context) }

    /// Parses a `source`.
    package init(_ source: Value, context: QueryContext) throws(DocumentError) {
        if let path = source.asString {
            self = GroupFold(distinct: path, context: context)
            return
        }
        let specifications: [Value] = source.asDocument?["$stages"]?.asArray ?? []
        let operand: Value = specifications.isEmpty ? source : source.asDocument?["$group"] ?? .null
        self = try withDocumentError {
            var fold: GroupFold? = GroupFold(try GroupStage(operand, context))
            for specification in specifications.reversed() {
                let parsed = try StageTable.parse(StageTable.field(of: specification), context).first as? any DocumentStage
                fold = try parsed.flatMap { try fold?.preceded(by: $0) }
            }
            guard let fold else { throw DocumentError(.badValue, "these stages need their documents in order") }
            return fold
        }
    }

    /// The operand of `$group` or the path of `distinct`; nil if the stage was derived from another one.
    ///
    /// With earlier stages it is `{$stages, $group}`.
    package var source: Value? {
        if case .distinct(let path, _) = kind { return .string(path) }
        guard hasEarlierStages, let operand = stage?.source else { return stage?.source }
        return ["$stages": .array(earlierStages.compactMap(\.specification).map(Value.document)), "$group": operand]
    }

    var hasEarlierStages: Bool { !earlierStages.isEmpty }

    /// The fold of a stage's input; nil if it cannot take another stage.
    func preceded(by first: any DocumentStage) throws -> GroupFold? {
        guard stage != nil, first.specification != nil, earlierStages.count < Self.stageCountMax else { return nil }
        try charge(256 * (earlierStages.count + 1))
        var (longer, first): (GroupFold, any DocumentStage) = (self, first)
        first.readFields = fieldsRead.topLevelFields
        longer.earlierStages.insert(first, at: 0)
        longer.onlyCounts = false
        return longer
    }

    /// Whether it only reads a few fields, so that it takes little time for a small document.
    package var isSimple: Bool {
        guard let stage else { return true }
        guard !hasEarlierStages else { return false }
        let nodes: [ExpressionNode] =
            (stage.keyPaths.isEmpty ? [stage.key] : []) + stage.fields.definitions.map(\.argument)
        return nodes.count + stage.keyPaths.count <= 16
            && nodes.allSatisfy { $0.plainPath != nil || $0.isConstant && ValueLimits.shallowSize(of: $0.constant) < 256 }
    }

    private var fieldsRead: FieldUse {
        var use = FieldUse.nothing
        switch kind {
        case .group(let stage): if !onlyCounts { stage.addFieldsRead(to: &use) }
        case .distinct(let path, _): use.add(path: path.utf8)
        }
        for earlier in earlierStages.reversed() { earlier.addFieldsRead(to: &use) }
        return use
    }

    /// The fields that can affect what it makes of a filter's matches.
    package func fieldsRead(after filter: Filter) -> FieldUse {
        var use: FieldUse = fieldsRead
        use.add(filter: filter.source)
        return use
    }

    package var isDistinct: Bool { stage == nil }

    /// Whether it makes one group of all documents.
    package var isTotal: Bool { stage?.key.isConstant == true }

    /// If `onlyCounts`, the partial group of so many documents.
    package func partial(counting count: Int) -> Document {
        var builder: DocumentBuilder = DocumentBuilder()
        builder.append("", stage?.key.constant ?? .null)
        builder.append("", .binary(subtype: 0, []))
        for definition in stage?.fields.definitions ?? [] {
            var summation: Summation = Summation()
            let step: Int = Int(definition.argument.constant?.asExactInt64 ?? 0)
            let (total, overflows): (Int, Bool) = step.multipliedReportingOverflow(by: count)
            summation.add(overflows ? .double(Double(step) * Double(count)) : .integer(total))
            builder.append("", .array(summation.state))
        }
        return builder.finish()
    }
}

/// The groups of some of a collection's documents.
package final class PartialGroups {
    private enum State {
        case groups(GroupTable)
        case distinct(PartialDistinct)
    }

    private let state: State
    private let lease: MemoryLease
    private let earlierStages: [any DocumentStage]
    /// What those have made of a document whose `add` was stopped. They are not run again, since they may be random.
    private var stopped: Document?

    /// - Parameters:
    ///   - fold: what to compute.
    ///   - share: into how many such parts the scan is divided. Together they take a quarter of a stage's memory.
    package init(_ fold: GroupFold, share: Int) {
        earlierStages = fold.earlierStages
        switch fold.kind {
        case .group(let stage):
            state = .groups(GroupTable(stage, isPositioned: true))
            lease = MemoryLease("$group", stage.context, limit: min(stage.context.memoryMax / 4 / share, 8 << 20))
        case .distinct(let path, let context):
            state = .distinct(PartialDistinct(path: path))
            lease = MemoryLease("distinct", context, limit: min(context.memoryMax / 4 / share, 1 << 20))
        }
    }

    /// The bytes that the groups take.
    package var size: Int {
        switch state {
        case .groups(let table): table.size
        case .distinct(let values): values.size
        }
    }

    /// Adds a document, which may be borrowed; false if the groups must be drained now.
    package func add(_ document: Document, recordKey: ByteView = .empty) throws(DocumentError) -> Bool {
        switch state {
        case .groups(let table):
            do { try add(document, recordKey: recordKey, to: table) } catch { throw DocumentError(wrapping: error) }
            return lease.allows(table.size)
        case .distinct(let values):
            try values.add(document)
            return lease.allows(values.size)
        }
    }

    /// Adds the measurements of a summary's entry; false if the groups must be drained now.
    package func add(_ entry: SummaryEntry, by reading: SeriesReport.Reading) throws(DocumentError) -> Bool {
        guard case .groups(let table) = state else { return try add(Document(borrowing: entry.sample)) }
        do { try table.add(entry, inputs: reading.inputs) } catch { throw DocumentError(wrapping: error) }
        return lease.allows(table.size)
    }

    @inline(__always)
    private func add(_ document: Document, recordKey: ByteView, to table: GroupTable) throws {
        guard !earlierStages.isEmpty else { return try table.add(document, placedAs: document.bytes, recordKey: recordKey) }
        guard let result = try stopped.take() ?? result(of: document) else { return }
        do {
            try table.add(result, placedAs: document.bytes, recordKey: recordKey)
        } catch {
            stopped = result.detached
            throw error
        }
    }

    private func result(of document: Document) throws -> Document? {
        let held: Int = Work.held
        var current: Document = document
        for stage in earlierStages {
            guard let next = try step(on: current, { try stage.result(of: current) }) else {
                Work.hold(held)
                return nil
            }
            current = next
            Work.hold(held)
            try allocate(current.size)
        }
        return current
    }

    /// Takes out all groups, for the stage to merge.
    package func drain() throws(DocumentError) -> [Document] {
        switch state {
        case .groups(let table):
            defer { table.removeAll() }
            return try withDocumentError { try (0..<table.count).map(table.partial) }
        case .distinct(let values): return values.drain()
        }
    }
}

extension Pipeline {
    /// The first stage after the leading ones, if it is a group that shards can run.
    package var fold: GroupFold? { laterStages.first?.fold }
}

extension Stage {
    /// Nil unless it is a group that shards can run.
    var fold: GroupFold? { (self as? GroupStage ?? (self as? CountStage)?.group).flatMap(GroupFold.init) }
}

extension DocumentStream {
    /// How many documents are left.
    ///
    /// A scan counts them on its shards.
    package func count(context: QueryContext) async throws(DocumentError) -> Int {
        let counts: any DocumentStream = try withDocumentError { try CountStage("n", context).counts(of: self) }
        return Int(try await counts.collect().first?["n"]?.asExactInt64 ?? 0)
    }
}
