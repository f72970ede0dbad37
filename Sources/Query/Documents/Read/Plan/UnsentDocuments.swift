// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery

/// The documents that did not fit in a cursor's batch. It keeps only their ids, and reads them again for the next one.
final class UnsentDocuments {
    private let scan: ScanContext
    private var ids: [[UInt8]] = [] {
        didSet { heldSize = ids.reduce(0) { $0 + $1.count + 64 } }
    }
    private var heldSize: Int = 0 {
        didSet { scan.operation.notePending(heldSize - oldValue) }
    }

    init(_ scan: ScanContext) { self.scan = scan }

    deinit { scan.operation.notePending(-heldSize) }

    var isEmpty: Bool { ids.isEmpty }

    func prepend(_ documents: ArraySlice<Document>) { ids = documents.map(DocumentRow.id) + ids }

    /// One page, without the documents that are deleted or no longer match.
    func next(wanted: Int) async throws(DocumentError) -> [Document] {
        let asked = Array(ids.prefix(max(wanted, 1)))
        let lookup = scan.recheck(asked)
        let documents = try await lookup.next(wanted: wanted) ?? []
        ids.removeFirst(asked.count - lookup.ids.count)
        return documents
    }
}
