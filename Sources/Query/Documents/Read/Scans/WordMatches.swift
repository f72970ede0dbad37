// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery
internal import Model
internal import Node
internal import Words

extension WordSearch {
    init(_ index: IndexSchema, of table: TableSchema, _ operation: Operation) {
        // No single Paxos round covers a search.
        self.init(index, of: table, at: operation.readLevel.isSerial ? .quorum : operation.readLevel) {
            (try? operation.checkDeadline()) == nil
        }
    }

    func run(_ step: WordStep, for operation: Operation) async throws(DocumentError) -> WordAnswer {
        do { return try await run(step, through: operation.proxy) } catch { throw failure(error, of: operation) }
    }

    func weigh(_ query: WordQuery, for operation: Operation) async throws(DocumentError) -> WordQuery {
        do { return try await weigh(query, through: operation.proxy) } catch { throw failure(error, of: operation) }
    }

    func collect(_ step: WordStep, for operation: Operation) async throws(DocumentError) -> WordAnswer? {
        do { return try await collect(step, through: operation.proxy) } catch { throw failure(error, of: operation) }
    }

    func failure(_ error: ProxyError, of operation: Operation) -> DocumentError {
        do { try operation.checkDeadline() } catch {
            guard error.code == .maxTimeMSExpired, let wait = IndexWait(for: index, of: table, on: operation.node) else {
                return error
            }
            return DocumentError(error.code, "\(error.message); \(wait)")
        }
        guard case .staleSchema = error else { return DocumentError(error) }
        return DocumentError(.queryPlanKilled, "the index was dropped or changed during the search")
    }
}

/// The documents that a search in a word index finds, best first.
final class WordMatches: DocumentStream {
    enum Verdict {
        case give(Document)
        case skip
        /// Ends the stream before this document.
        case stop
    }

    /// It is metered. If it is stopped, it is called again for the same document.
    typealias Judge = (Document, _ score: Float) throws(DocumentError) -> Verdict

    /// Without a limit, the first round is for a first batch.
    private static let wantedMax: Int = 128

    /// How many documents are expected to be needed, if the caller cannot tell.
    var expectedCount: Int = .max
    private let rows: RankedRows
    private let search: WordSearch
    private let operation: Operation
    private let judge: Judge
    private let lease: MemoryLease
    private var isStopped: Bool = false

    init(_ rows: RankedRows, of search: WordSearch, _ operation: Operation, judge: @escaping Judge) {
        (self.rows, self.search, self.operation, self.judge) = (rows, search, operation, judge)
        lease = MemoryLease("the matches that a search has met", operation.context)
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        while !isStopped {
            try operation.checkDeadline()
            switch rows.need(wanted: min(wanted, expectedCount, Self.wantedMax)) {
            case .nothing: return nil
            case .round(let step):
                rows.take(try await search.run(step, for: operation), of: step)
                try await lease.wait(for: rows.byteCount)
            case .rows(let keys):
                if !keys.isEmpty {
                    rows.take(rows: try await operation.read(leading: keys, of: search.table, at: search.level), of: keys)
                }
                return try await documents()
            }
        }
        return nil
    }

    /// Those that can leave with the rows that were read.
    private func documents() async throws(DocumentError) -> [Document] {
        defer { rows.dropRows() }
        var documents: [Document] = []
        // A step that is stopped runs again, and goes on with its row.
        var present: RankedRows.Row?
        let now: Int64 = operation.now / 1000
        try await operation.run { () throws(DocumentError) in
            while !isStopped {
                do { present = try present ?? rows.next(now: now) } catch {
                    throw DocumentError(.internalError, "a stored row is damaged: \(error); run 'tholos admin scrub'")
                }
                try charge(16)
                guard let row = present else { return }
                let document: Document? = row.fragment.isEmpty ? nil : try DocumentRow(row.fragment).document
                switch try judge(document ?? Document(), row.score) {
                case .give(let result): documents.append(result)
                case .skip: break
                case .stop: isStopped = true
                }
                present = nil
            }
        }
        return documents
    }
}
