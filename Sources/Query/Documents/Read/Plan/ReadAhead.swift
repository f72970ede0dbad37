// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery

/// Holds the documents that a plan has read beyond those wanted, and reads them again if a later batch of the cursor takes them.
final class ReadAhead: DocumentStream {
    private let input: any DocumentStream
    private let scan: ScanContext
    private let rereads: Bool
    private var page: ArraySlice<Document> = []
    /// The batch in which `page` was read.
    private var batch: UInt64 = 0
    private var heldSize: Int = 0 {
        didSet { scan.operation.notePending(heldSize - oldValue) }
    }

    /// - Parameter rereads: false if the caller knows when the documents are stale.
    init(_ input: any DocumentStream, _ scan: ScanContext, rereads: Bool = true) {
        self.input = input
        self.scan = scan
        self.rereads = rereads
    }

    deinit { scan.operation.notePending(-heldSize) }

    /// Removes the documents that it holds.
    func takeHeld() -> [Document] {
        heldSize = 0
        return Array(exchange(&page, with: []))
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        if page.isEmpty {
            guard let documents = try await input.next(wanted: wanted) else { return nil }
            guard documents.count > wanted else { return documents }
            page = (documents.prefix(max(wanted, 0)) + documents.dropFirst(max(wanted, 0)).map(\.unlent))[...]
            batch = scan.operation.batchID
            heldSize = documents.reduce(0) { $0 + $1.size + 64 }
        }
        let documents = Array(page.prefix(max(wanted, 1)))
        page.removeFirst(documents.count)
        if page.isEmpty {
            page = []
            heldSize = 0
        }
        return !rereads || batch == scan.operation.batchID ? documents : try await scan.currentVersions(of: documents)
    }
}

extension Operation {
    /// Changes whenever its cursor has waited for the client, which may have written meanwhile.
    var batchID: UInt64 { idleDuration }
}

extension ScanContext {
    /// The lookup of documents that have matched before.
    func recheck(_ ids: [[UInt8]]) -> IDLookup {
        IDLookup(ids, ScanContext(table, filter: filter.recheck, context: context, operation))
    }

    /// Reads documents again, and leaves out those that are deleted or no longer match.
    func currentVersions(of documents: [Document]) async throws(DocumentError) -> [Document] {
        let lookup = recheck(documents.map(DocumentRow.id))
        var current: [Document] = []
        while let page = try await lookup.next(wanted: .max) { current += page }
        return current
    }
}
