// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Storage

/// Merges the replicas' pages of an index scan into one.
///
/// A row that all its replicas sent in the same version is settled. Any other is read again by key, with read repair, and
/// belongs to the page if its first term does. So a write that a quorum has is found: one of the replicas sends its row.
struct ReplicaPageMerge: Sendable {
    let scan: OrderedScan
    let table: TableSchema
    let level: Consistency
    /// In seconds since 1970.
    let now: Int64
    let proxy: StorageProxy

    private var node: Node { proxy.node }

    /// Merges the pages; `replicaCount` nodes were asked for each token.
    func settle(_ pages: [IndexPage], replicaCount: Int, completion: @escaping ReplicaIndexScan.Completion) {
        guard let index = table.indexes.first(where: { $0.id == scan.index }) else { return completion(.success(.notBuilt)) }
        var page = IndexPage(merging: pages, of: scan)
        // As one replica would have counted.
        page.keysExamined /= replicaCount
        page.rowsExamined /= replicaCount
        var rest = page.rows[...]
        var differing = Set<[UInt8]>()
        page.rows = []
        while let row = rest.first {
            let copies = rest.prefix { $0.position.equals(row.position) }
            rest = rest.dropFirst(copies.count)
            if copies.count == replicaCount, copies.dropFirst().allSatisfy({ Self.agree($0, row, in: index.column) }) {
                page.rows.append(row)
            } else {
                differing.insert(row.key.array)
            }
        }
        guard !differing.isEmpty else { return completion(.success(finished(page))) }
        let keys = differing.sorted { $0.lexicographicallyPrecedes($1) }
        proxy.read(keys, of: table, at: level) { [page] result in
            completion(result.flatMap { add(Array(zip(keys, $0)), to: page, index) })
        }
    }

    /// Whether two copies of a row have the same version of the indexed cell.
    private static func agree(_ a: IndexRow, _ b: IndexRow, in column: UInt32) -> Bool {
        func cell(_ fragment: ByteView) -> Cell? {
            guard var row = try? RowFragment(fragment) else { return nil }
            while let cell = try? row.nextCell() { if cell.column == column { return cell } }
            return nil
        }
        guard let first = cell(a.fragment), let second = cell(b.fragment) else { return false }
        return first.timestamp == second.timestamp && first.value.equals(second.value)
    }

    private func add(
        _ rows: [(key: [UInt8], fragment: [UInt8]?)],
        to settled: IndexPage,
        _ index: IndexSchema
    ) -> Result<OrderedScanResult, ProxyError> {
        guard let terms = IndexTermReader(index, extractors: node.options.store.termExtractors) else { return .success(.notBuilt) }
        var page = settled
        let buffer = IndexRowBuffer()
        do throws(MalformedBytes) {
            for case (let key, let fragment?) in rows {
                try key.withView { (key) throws(MalformedBytes) in
                    try fragment.withView { (fragment) throws(MalformedBytes) in
                        guard let term = try terms.firstTerm(key: key, fragment: fragment, in: scan, now: now),
                            scan.after?.withView({ scan.precedes($0, term) }) ?? true,
                            settled.next?.withView({ !scan.precedes($0, term) }) ?? true
                        else { return }
                        page.rows.append(buffer.add(position: term, key: key, fragment: fragment))
                    }
                }
            }
        } catch {
            return .failure(.replicaRead(.malformed(NodeID(node.hostID), error)))
        }
        page.rows.sort { scan.precedes($0.position, $1.position) }
        return .success(finished(page))
    }

    private func finished(_ merged: IndexPage) -> OrderedScanResult {
        var page = merged
        if let predicate = scan.predicate { page.rows.removeAll { !predicate($0.key, $0.fragment) } }
        page.truncate(to: scan)
        return .page(page)
    }
}
