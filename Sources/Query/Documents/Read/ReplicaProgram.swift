// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Cluster
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node
internal import Storage

/// The part of a query that replicas run: a document `{v, now, collation, filter}` with some of `group`, `keys`, `groups`,
/// `window`, `fields`, `turns`, `cutoff` and `summaries`.
///
/// It has no variables, so a filter or group that uses one stays on the coordinator, as does one that is bound to an index.
struct ReplicaProgram {
    /// The most turns of a shard that one page of a collection takes.
    static let turnsMax: Int = 32
    private static let version: Value = 1
    /// A scan of the collection reads so much that a large program is worth parsing for each page. One of an index does not.
    private static let sizeMax: (collection: Int, index: Int) = (256 << 10, 16 << 10)
    /// A document whose test takes more units of `Work` is left to the coordinator.
    private static let rowWorkMax: Int = 2048

    private let fields: Document
    private let operation: Operation
    private var context: QueryContext

    /// Nil if this node does not understand it.
    init?(_ bytes: [UInt8], _ runtime: DocumentRuntime) {
        guard let fields = bytes.withView({ try? Document(validating: $0) }), fields["v"] == Self.version,
            case .date(let now) = fields["now"]
        else { return nil }
        self.fields = fields
        operation = Self.pageOperation(runtime)
        context = operation.context
        context.now = now
        guard let collation = fields["collation"]?.asDocument else { return }
        guard let collator = try? Collation.parse(collation) else { return nil }
        context.collator = collator
    }

    private static func pageOperation(_ runtime: DocumentRuntime) -> Operation {
        let operation = Operation(runtime, timeLimit: 2_000_000_000)
        operation.beginReplicaTurn()
        return operation
    }

    /// Nil if parsing fails or takes too long.
    private var parsed: (filter: Filter, fold: GroupFold?)? {
        guard let source = fields["filter"]?.asDocument else { return nil }
        return try? operation.attempt { () throws(DocumentError) in
            let fold: GroupFold? =
                if let group = fields["group"], group.type != .null { try GroupFold(group, context: context) } else { nil }
            return (try Filter(source, context: context), fold)
        }
    }

    /// A replica would parse `$$USER_ROLES` and `$$CLUSTER_TIME` too, but give them values of its own.
    private static func isPortable(_ context: QueryContext) -> Bool { (context.request as? Operation)?.usesSystemVariables != true }

    private static func bytes(_ context: QueryContext, _ parts: Document) -> [UInt8] {
        var builder: DocumentBuilder = DocumentBuilder()
        builder.append("v", version)
        builder.append("now", .date(context.now))
        builder.append("collation", (context.collator as? Collation).map { .document($0.specification) } ?? .null)
        builder.append(contentsOf: parts)
        return builder.finish().array
    }

    // MARK: Scans of the collection

    /// What a replica needs to make the scan's sink; empty if that is not possible.
    static func of(_ scan: ScanContext, _ fold: GroupFold?, window: IDWindow?) -> [UInt8] {
        guard let context = scan.context, isPortable(context), let group = fold.map(\.source) ?? Value.null
        else { return [] }
        var parts: [(String, Value)] = [("filter", .document(scan.filter.source)), ("group", group)]
        if let fields = scan.fields { parts.append(("fields", fields.source)) }
        if let window { parts.append(("window", .document(window.source))) }
        let program: [UInt8] = bytes(context, Document(parts))
        return program.count <= sizeMax.collection && ReplicaProgram(program, scan.operation.runtime)?.sink != nil ? program : []
    }

    /// Adds what changes from page to page: how many turns one may take, and the source of a `SortCutoff`.
    static func page(of program: [UInt8], turnCount: Int, cutoff: Document?) -> [UInt8] {
        var builder = DocumentBuilder()
        program.withView { builder.append(contentsOf: Document(borrowing: $0)) }
        builder.append("turns", .integer(turnCount))
        if let cutoff { builder.append("cutoff", .document(cutoff)) }
        return builder.finish().array
    }

    /// Asks for a `SummaryFold` of a time series collection instead of a page.
    static func summaries(of program: [UInt8], _ series: SeriesFields, isCompared: Bool) -> [UInt8] {
        var builder: DocumentBuilder = DocumentBuilder()
        program.withView { builder.append(contentsOf: Document(borrowing: $0)) }
        builder.append(
            "summaries",
            [
                "time": .string(series.timeName), "source": series.sourceName.map(Value.string) ?? .null,
                "compared": .bool(isCompared),
            ]
        )
        return builder.finish().array
    }

    var sink: DocumentSink? {
        let window = fields["window"]?.asDocument.flatMap(IDWindow.init(source:))
        guard let parsed, window != nil || fields["window"] == nil else { return nil }
        if let summaries = fields["summaries"]?.asDocument { return sink(for: summaries, parsed.filter, parsed.fold) }
        let sink = DocumentSink(parsed.filter, parsed.fold, share: 2, window: window, operation)
        sink.fields = fields["fields"].flatMap(NameList.init(source:))
        sink.extraTurns = min(max(Int(fields["turns"]?.asExactInt64 ?? 1), 1), Self.turnsMax) - 1
        sink.cutoff = fields["cutoff"]?.asDocument.flatMap { SortCutoff(source: $0, context: context) }
        return sink
    }

    private func sink(for summaries: Document, _ filter: Filter, _ fold: GroupFold?) -> DocumentSink? {
        guard let fold, let time = summaries["time"]?.asString else { return nil }
        let series: SeriesFields = SeriesFields(time: time, source: summaries["source"]?.asString)
        guard let report = SeriesReport(filter, fold, series) else { return nil }
        let sink: DocumentSink = DocumentSink(filter, fold, share: operation.node.shards.count, operation)
        sink.takeSummaries(for: report, isCompared: summaries["compared"] == true)
        return sink
    }

    // MARK: Scans of an index

    /// What a replica needs to leave out the rows that the coordinator would; nil if there is nothing.
    static func of(_ scan: ScanContext, appliesFilter: Bool, keys: KeyFilter?, groups: KeyGroups? = nil) -> [UInt8]? {
        guard let context = scan.context else { return nil }
        // Each replica would draw other documents.
        let hasFilter: Bool =
            appliesFilter && scan.filter.source.size <= sizeMax.index && !scan.filter.isRandom && isPortable(context)
        // A replica that ignored them would differ from the others on every row.
        let fields: NameList? = scan.operation.proxy.isEnabled(.replicaProjections) ? scan.fields : nil
        guard hasFilter || keys != nil || groups != nil || fields != nil else { return nil }
        let parts: Document = [
            "filter": hasFilter ? .document(scan.filter.source) : .null, "keys": keys.map { .document($0.source) } ?? .null,
            "groups": groups.map { .document($0.source) } ?? .null, "fields": fields?.source ?? .null,
        ]
        return bytes(context, parts)
    }

    /// What a replica needs to group the matches; nil if it cannot.
    static func of(_ filter: Filter, _ fold: GroupFold, keys: KeyFilter?, _ context: QueryContext) -> [UInt8]? {
        guard isPortable(context), let group = fold.source,
            filter.source.size + (group.asDocument?.size ?? 0) <= sizeMax.index
        else { return nil }
        let keys: Value = keys.map { .document($0.source) } ?? .null
        return bytes(context, ["filter": .document(filter.source), "keys": keys, "group": group])
    }

    static func foldMaker(_ filter: Filter, _ fold: GroupFold, _ runtime: DocumentRuntime) -> IndexProgram.FoldMaker {
        { DocumentSink(filter, fold, share: runtime.node.shards.count, pageOperation(runtime)) }
    }

    func indexProgram(isReversed: Bool) -> IndexProgram {
        var program: IndexProgram = IndexProgram()
        program.termTest = fields["keys"]?.asDocument.flatMap(KeyFilter.init(source:))?.termTest(isReversed: isReversed)
        program.grouping = fields["groups"]?.asDocument.flatMap(KeyGroups.init(source:))?.grouping
        program.projection = fields["fields"].flatMap(NameList.init(source:))?.projection
        guard let parsed else { return program }
        if let fold = parsed.fold {
            program.makeFold = Self.foldMaker(parsed.filter, fold, operation.runtime)
            return program
        }
        let filter = StoredFilter(parsed.filter)
        // The coordinator tests the rows again, and reports an error only if the newest version has it too.
        program.predicate = { _, fragment in
            guard let bytes = DocumentRow.bytes(in: fragment) else { return false }
            if filter.isSimple, bytes.count <= DocumentSink.smallSize { return (try? filter.matches(bytes)) ?? true }
            return (try? Work.limit(to: Self.rowWorkMax) { try filter.matches(bytes) }) ?? true
        }
        return program
    }
}

extension Operation {
    /// Sets its shard time to a credit of one slice.
    ///
    /// A turn ends between two rows, so only a row that takes a slice of its own makes this node refuse the page.
    func beginReplicaTurn() {
        // A credit reads as 0, so what is left of the last one is taken back first.
        let spent: Int = addShardTime(Int(Work.slice))
        _ = addShardTime(-spent - Int(Work.slice))
    }
}

extension KeyFilter {
    func termTest(isReversed: Bool) -> TermTest {
        TermTest(weight: weight, admits: { self.admits($0) }) { self.nextBound(after: $0, isReversed: isReversed) }
    }
}

extension NameList {
    /// Reduces the row of a document to these fields.
    var projection: OrderedScan.Projection {
        OrderedScan.Projection(column: CollectionTables.documentColumn) { record, part in
            let (document, recordKey): (ByteView, ByteView) = RecordKey.split(record)
            self.write(fieldsOf: document, recordKey: recordKey, to: &part)
        }
    }
}

extension KeyGroups {
    var grouping: OrderedScan.Grouping {
        { term, fragment in DocumentRow.bytes(in: fragment).flatMap { prefixLength(of: term, document: $0) } }
    }
}
