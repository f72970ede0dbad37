// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Node

/// A sort that stands in for the order of an index. Like that index, it gives a cursor's later batches current versions.
final class RefreshedSort: DocumentStream {
    private let sorted: any DocumentStream
    private let scan: ScanContext
    /// From before the first read; nil if the collection may have been written since.
    private var mark: WriteMark?
    /// The last batch for which the sorted documents were current.
    private var batch: UInt64

    init(_ sorted: any DocumentStream, _ scan: ScanContext, mark: WriteMark?) {
        self.sorted = sorted
        self.scan = scan
        batch = scan.operation.batchID
        self.mark = mark
    }

    var spills: SpillCounts? { sorted.spills }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        guard let documents = try await sorted.next(wanted: wanted) else { return nil }
        let operation = scan.operation
        if batch != operation.batchID, mark != nil {
            if await operation.proxy.writeMark(of: scan.table) == mark { batch = operation.batchID } else { mark = nil }
        }
        return batch == operation.batchID ? documents : try await scan.currentVersions(of: documents)
    }
}
