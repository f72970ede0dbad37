// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Model
internal import Node

/// Lists the claims that the stored documents need in a unique index, in the documents' token order.
///
/// A copy goes on from the same place.
struct TermScan {
    private static let pageCount: Int = 512

    private let index: Collection.Index
    private let operation: Operation
    /// Nil after the last page.
    private var request: ScanRequest?
    private var rows: ArraySlice<DocumentRow> = []
    /// How many documents have given their terms.
    private(set) var documentCount: Int = 0

    init(_ index: Collection.Index, of table: TableSchema, at level: Consistency, _ operation: Operation) {
        (self.index, self.operation) = (index, operation)
        request = ScanRequest(table, at: level)
        request?.rowsMax = Self.pageCount
    }

    var isAtEnd: Bool { request == nil && rows.isEmpty }

    /// The claims of the next documents, which may be none.
    mutating func next() async throws(DocumentError) -> [Claims.Request] {
        try operation.checkDeadline()
        if rows.isEmpty, let request {
            let proxy = operation.proxy
            let page = try await DocumentError.translating { () throws(ProxyError) in try await proxy.scan(request) }
            rows = try page.rows.map { (row) throws(DocumentError) in try DocumentRow(row.fragment) }[...]
            if let remaining = page.remaining { self.request?.bounds = remaining } else { self.request = nil }
        }
        var requests: [Claims.Request] = []
        while requests.count < Claims.batchMax, let row = rows.popFirst() {
            guard let document = row.document else { continue }
            let (owner, index) = (DocumentRow.id(of: document), index)
            for claim in try await operation.run({ () throws(DocumentError) in try Claim.all(of: document, in: index) }) {
                requests.append(Claims.Request(claim: claim, owner: owner, version: row.version))
            }
            documentCount += 1
        }
        return requests
    }
}
