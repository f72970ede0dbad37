// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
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
    /// Gives each replica's version of some rows in the scan's snapshot; nil if it has none.
    var readSnapshot: (@Sendable (_ keys: [[UInt8]], _ done: @escaping ReplicaIndexScan.Completion) -> Void)?

    private var node: Node { proxy.node }

    /// Merges the pages; `replicaCount` nodes were asked for each token.
    func settle(_ pages: [IndexPage], replicaCount: Int, completion: @escaping ReplicaIndexScan.Completion) {
        guard let index = table.indexes.first(where: { $0.id == scan.index }) else { return completion(.success(.notBuilt)) }
        if pages.count == replicaCount, scan.ranges.count <= OrderedScan.windowSize, let page = Self.common(pages, index.column) {
            return completion(.success(finished(page)))
        }
        var page = IndexPage(merging: pages, of: scan)
        if page.next == nil { page.next = scan.window.end }
        // Replicas know one window of the ranges, and a row may have a term in an earlier one.
        let mayRepeat: Bool = scan.ranges.count > OrderedScan.windowSize && page.multikeyFields != 0
        var unsettled: [(key: [UInt8], fragment: [UInt8]?)] = []
        page.divideWork(among: replicaCount)
        var rest = page.rows[...]
        var differing = Set<[UInt8]>()
        page.rows = []
        while let row = rest.first {
            let copies = rest.prefix { $0.position.equals(row.position) }
            rest = rest.dropFirst(copies.count)
            if let row = Self.settled(copies, replicaCount: replicaCount, index.column) {
                if mayRepeat { unsettled.append((row.key.array, row.fragment.array)) } else { page.rows.append(row) }
            } else {
                differing.insert(row.key.array)
            }
        }
        guard !differing.isEmpty else { return add(unsettled, to: page, index, completion: completion) }
        let keys = differing.sorted { $0.lexicographicallyPrecedes($1) }
        let others = unsettled.filter { !differing.contains($0.key) }
        let finish: @Sendable (Result<[[UInt8]?], ProxyError>) -> Void = { [page] result in
            switch result {
            case .success(let fragments): add(others + Array(zip(keys, fragments)), to: page, index, completion: completion)
            case .failure(let error): completion(.failure(error))
            }
        }
        guard let readSnapshot else { return proxy.read(keys, of: table, at: level, completion: finish) }
        // The present version may have moved to another page. The newest one in the snapshots is the same for all pages.
        readSnapshot(keys) { result in
            guard case .success(.page(let copies)) = result else { return completion(result) }
            do throws(MalformedBytes) {
                repair(keys, upTo: try Self.merged(copies.rows, of: keys), completion: finish)
            } catch {
                finish(.failure(.replicaRead(.malformed(NodeID(node.hostID), error))))
            }
        }
    }

    /// The merge of the copies of each row.
    private static func merged(_ copies: [IndexRow], of keys: [[UInt8]]) throws(MalformedBytes) -> [[UInt8]?] {
        var rows: [[UInt8]: [UInt8]] = [:]
        var writer = ByteWriter()
        for copy in copies {
            let key = copy.key.array
            _ = try RowFragment(copy.fragment)
            guard let other = rows.updateValue(copy.fragment.array, forKey: key) else { continue }
            writer.removeAll()
            try other.withView { (other) throws(MalformedBytes) in try RowMerge.merge(other, copy.fragment, into: &writer) }
            rows[key] = writer.array
        }
        extendLifetime(copies)
        return keys.map { rows[$0] }
    }

    /// Passes versions of rows on after a read repair, so that no later read goes back before them.
    private func repair(
        _ keys: [[UInt8]],
        upTo versions: [[UInt8]?],
        completion: @escaping @Sendable (Result<[[UInt8]?], ProxyError>) -> Void
    ) {
        proxy.read(keys, of: table, at: level) { result in
            guard case .success(let present) = result else { return completion(result) }
            let behind = keys.indices.filter { Self.timestamp(of: present[$0]) < Self.timestamp(of: versions[$0]) }
            guard !behind.isEmpty else { return completion(.success(versions)) }
            // That read has asked other replicas. The versions are committed, so a node that is down need not fail the scan.
            proxy.read(behind.map { keys[$0] }, of: table, at: .all) { _ in completion(.success(versions)) }
        }
    }

    private static func timestamp(of fragment: [UInt8]?) -> Int64 {
        fragment?.withView { bytes -> Int64 in
            guard let row = try? RowFragment(bytes) else { return .min }
            return max(row.liveness?.timestamp ?? .min, row.deletion?.timestamp ?? .min)
        } ?? .min
    }

    /// Merges the pages of replicas that have jumped between groups; nil if they differ on the first row of one.
    func firstOfGroups(_ pages: [IndexPage], _ grouping: OrderedScan.Grouping, replicaCount: Int) -> OrderedScanResult? {
        guard let index = table.indexes.first(where: { $0.id == scan.index }) else { return .notBuilt }
        var page: IndexPage = IndexPage(merging: pages, of: scan)
        if page.next == nil { page.next = scan.window.end }
        page.divideWork(among: replicaCount)
        var rest: ArraySlice<IndexRow> = exchange(&page.rows, with: [])[...]
        while let first = rest.first {
            guard
                let row = Self.settled(rest.prefix { $0.position.equals(first.position) }, replicaCount: replicaCount, index.column)
            else { return nil }
            page.rows.append(row)
            let length: Int? = grouping(row.position, row.fragment)
            rest = rest.dropFirst(replicaCount).drop { next in
                length.map { next.position.hasPrefix(row.position.prefix($0)) } ?? false
            }
        }
        return finished(page)
    }

    /// The row that the copies at one position stand for; nil if the replicas differ on it.
    private static func settled(_ copies: ArraySlice<IndexRow>, replicaCount: Int, _ column: UInt32) -> IndexRow? {
        guard copies.count == replicaCount, let first = copies.first else { return nil }
        // Whichever version of a skipped row is the newest, it has this position.
        if let skipped = copies.first(where: { !$0.hasFragment }) { return skipped }
        guard copies.dropFirst().allSatisfy({ agree($0.fragment, first.fragment, in: column) }) else { return nil }
        return copies.first { !CellDigest.replaces($0.fragment) }
    }

    /// The first page if it has whole rows and all others agree with it, as is usual where each node has all tokens.
    private static func common(_ pages: [IndexPage], _ column: UInt32) -> IndexPage? {
        guard var page = pages.first else { return nil }
        guard pages.count > 1 || !page.rows.contains(where: { CellDigest.replaces($0.fragment) }) else { return nil }
        for other in pages.dropFirst() {
            guard other.next == page.next, agree(whole: page.rows, other.rows, in: column) else { return nil }
            page.keysOfOtherReplicas += other.keysExamined
            page.multikeyFields |= other.multikeyFields
            page.isInterrupted = page.isInterrupted || other.isInterrupted
            if page.writeTimes.isEmpty { page.writeTimes = other.writeTimes }
        }
        return page
    }

    /// Whether two pages have the same rows, of which the first has no mere digest.
    private static func agree(whole: [IndexRow], _ other: [IndexRow], in column: UInt32) -> Bool {
        guard whole.count == other.count else { return false }
        defer { extendLifetime((whole, other)) }
        for number in whole.indices {
            if number + 2 < whole.count { whole[number + 2].fragment.prefetchStart() }
            let (position, fragment) = whole.withUnsafeBufferPointer { ($0[number].position, $0[number].fragment) }
            let copy = other.withUnsafeBufferPointer { (position: $0[number].position, fragment: $0[number].fragment) }
            guard position.equals(copy.position), !CellDigest.replaces(fragment),
                fragment.isEmpty || agree(fragment, copy.fragment, in: column)
            else { return false }
        }
        return true
    }

    /// Whether two fragments of a row have the same version of the indexed cell.
    private static func agree(_ a: ByteView, _ b: ByteView, in column: UInt32) -> Bool {
        CellDigest.of(a, column: column).map { $0 == CellDigest.of(b, column: column) } ?? false
    }

    /// Adds the rows whose first terms belong to the page, off the shard if extracting those takes long.
    private func add(
        _ rows: [(key: [UInt8], fragment: [UInt8]?)],
        to settled: IndexPage,
        _ index: IndexSchema,
        completion: @escaping ReplicaIndexScan.Completion
    ) {
        guard !rows.isEmpty else { return completion(.success(finished(settled))) }
        if let result = adding(rows, to: settled, index, isOnShard: true) { return completion(result) }
        node.environment.computing.execute {
            guard let result = adding(rows, to: settled, index, isOnShard: false) else { return }
            node.shards[0].executor.execute { completion(result) }
        }
    }

    /// Nil if it takes too long on a shard.
    private func adding(
        _ rows: [(key: [UInt8], fragment: [UInt8]?)],
        to settled: IndexPage,
        _ index: IndexSchema,
        isOnShard: Bool
    ) -> Result<OrderedScanResult, ProxyError>? {
        guard let terms = IndexTermReader(index, extractors: node.options.store.termExtractors) else { return .success(.notBuilt) }
        terms.credit = 1 << 18
        var page = settled
        let buffer = IndexRowBuffer()
        for case (let key, let fragment?) in rows {
            var term: [UInt8]?
            do throws(MalformedBytes) {
                term = try key.withView { (key) throws(MalformedBytes) in
                    try fragment.withView { (fragment) throws(MalformedBytes) in
                        try terms.firstTerm(key: key, fragment: fragment, in: scan, now: now)?.array
                    }
                }
            } catch {
                return .failure(.replicaRead(.malformed(NodeID(node.hostID), error)))
            }
            if terms.isAbandoned {
                guard !isOnShard else { return nil }
                term = key.withView { key in fragment.withView { terms.firstTermUnbounded(key: key, fragment: $0, in: scan) } }
            }
            term?.withView { term in
                guard scan.after?.withView({ scan.precedes($0, term) }) ?? true,
                    settled.next?.withView({ !scan.precedes($0, term) }) ?? true
                else { return }
                key.withView { key in fragment.withView { page.rows.append(buffer.add(position: term, key: key, fragment: $0)) } }
            }
        }
        page.rows.sort { scan.precedes($0.position, $1.position) }
        return .success(finished(page))
    }

    private func finished(_ merged: IndexPage) -> OrderedScanResult {
        var page = merged
        if let seen = scan.seen { page.rows.removeAll { seen.contains($0.key) } }
        if let test = scan.termTest { page.rows.removeAll { !test.admits($0.position) } }
        if let predicate = scan.predicate { page.rows.removeAll { $0.hasFragment && !predicate($0.key, $0.fragment) } }
        // A replica may have taken more of its rows for skipped than were.
        if scan.skipCount > 0, let end = page.rows.dropFirst(scan.skipCount).firstIndex(where: { !$0.hasFragment }) {
            page.next = page.rows[end - 1].position.array
            page.rows.removeSubrange(end...)
        }
        page.truncate(to: scan)
        return .page(page)
    }
}

extension IndexPage {
    /// Makes the counts of a merged page what one replica would have counted.
    mutating func divideWork(among replicaCount: Int) {
        keysOfOtherReplicas = keysExamined - keysExamined / replicaCount
        keysExamined /= replicaCount
        keysUnread = min(keysUnread, keysExamined)
        rowsExamined /= replicaCount
    }
}
