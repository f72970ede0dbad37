// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Cluster
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Folds a whole time series collection with one request, from the summaries of its files (docs/internals/storage.md).
///
/// A summary covers all tokens of its file. So in a cluster, the same nodes must have all of the collection.
struct SummaryScan {
    private let scan: ScanContext
    private let fold: GroupFold
    private let series: SeriesFields
    private let report: SeriesReport

    /// Nil if summaries cannot give the answer.
    init?(_ scan: ScanContext, _ fold: GroupFold) {
        // Of equal values, `distinct` keeps the one with the lowest `_id`. A summary knows the first in natural order.
        guard let series = SeriesFields(of: scan.table), !fold.isDistinct || !scan.table.keepsInsertionOrder,
            let report = SeriesReport(scan.filter, fold, series)
        else { return nil }
        (self.scan, self.fold, self.series, self.report) = (scan, fold, series, report)
    }

    /// All partial groups; nil if the rows must be scanned instead.
    ///
    /// - Parameter program: what replicas run for that scan.
    func run(program: [UInt8]) async throws(DocumentError) -> [Document]? {
        let result: FoldedRange? = scan.operation.proxy.scansInPlace ? await foldAlone() : await foldOnReplicas(program)
        guard case .page(let bytes, let rowCount, nil, let isOwn) = result,
            let output = try? DocumentSink.Output(bytes, isOwn: isOwn)
        else { return nil }
        try scan.note(documents: rowCount, matches: output.matchCount)
        return output.documents
    }

    private func foldAlone() async -> FoldedRange? {
        let operation: Operation = scan.operation
        let sinks: [DocumentSink] = operation.node.shards.map { _ in
            let sink: DocumentSink = DocumentSink(scan.filter, fold, share: operation.node.shards.count, operation)
            sink.takeSummaries(for: report, isCompared: false)
            return sink
        }
        return await withUnsafeContinuation { continuation in
            operation.proxy.foldSummaries(of: scan.table, programs: sinks, durable: operation.isDurable) {
                continuation.resume(returning: $0)
            }
        }
    }

    private func foldOnReplicas(_ program: [UInt8]) async -> FoldedRange? {
        let (operation, all): (Operation, KeyBounds) = (scan.operation, KeyBounds(TokenRange.all))
        // An older replica would read all rows for its digest, with no regard for the time that it has.
        guard !program.isEmpty, operation.node.isEnabled(.seriesSummaries),
            operation.proxy.splitByReplicas(all, in: scan.table.keyspace).count == 1
        else { return nil }
        let sent: [UInt8] = ReplicaProgram.summaries(of: program, series, isCompared: scan.level != .one && scan.level != .localOne)
        let query: FoldQuery = FoldQuery(
            scan.table,
            at: scan.level,
            program: sent,
            now: operation.runtime.clock.secondsSinceEpoch()
        )
        return await withUnsafeContinuation { continuation in
            operation.proxy.fold([all], query) { continuation.resume(returning: $0?.first) }
        }
    }
}

extension SeriesFields {
    fileprivate init?(of table: TableSchema) {
        guard table.isTimeSeries, let given = CollectionTables.options(of: table)["timeseries"]?.asDocument,
            let time = given["timeField"]?.asString
        else { return nil }
        self.init(time: time, source: given["metaField"]?.asString)
    }
}

/// Gives a `SeriesSummarizer` the documents of stored rows.
final class MeasurementSummarizer: RowSummarizer {
    static let factory: SummarizerFactory = SummarizerFactory { MeasurementSummarizer($0, rowCount: $1, memory: $2) }

    private let summarizer: SeriesSummarizer

    init?(_ table: TableSchema, rowCount: Int, memory: Int) {
        guard let fields = SeriesFields(of: table) else { return nil }
        summarizer = SeriesSummarizer(fields, rowCount: rowCount, memory: memory)
    }

    func add(_ fragment: ByteView) { if let record = DocumentRow.record(in: fragment) { summarizer.add(record: record) } }

    func finish() -> (outline: [UInt8], pages: [[UInt8]]) { summarizer.finish() }
}
