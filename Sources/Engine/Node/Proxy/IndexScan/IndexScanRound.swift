// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage
import Synchronization

/// One visit of a `LocalIndexScan` to some shards. It collects their pages and merges them.
///
/// The shards share this one object, since each copy of the request would count all its references.
final class IndexScanRound: Sendable {
    typealias Outcome = LocalIndexScan.Outcome

    /// What a second round needs to read the rows that have come without their fragments.
    struct Deferred {
        /// All rows of the first round.
        let rows: [IndexRow]
        /// Those to read, by shard.
        let lacking: [[IndexRow]]
        /// The first round's page without them.
        let complete: IndexPage
    }

    private struct Answers {
        /// In the order of `shards`.
        var pages: [IndexPage] = []
        var count: Int = 0
        var multikeyFields: UInt32 = 0
        /// The first shard in that order that has failed. It has no error if it lacks the index.
        var failure: (place: Int, error: ProxyError?)?
    }

    let request: LocalIndexScan
    /// The scan for each shard.
    let part: OrderedScan
    let shards: [Shard]
    let deferred: Deferred?
    private let node: Node
    private let completion: @Sendable (Outcome) -> Void
    private let answers: Mutex<Answers>

    init(
        _ request: LocalIndexScan,
        part: OrderedScan,
        on shards: [Shard],
        of node: Node,
        deferred: Deferred? = nil,
        completion: @escaping @Sendable (Outcome) -> Void
    ) {
        self.request = request
        self.part = part
        self.shards = shards
        self.deferred = deferred
        self.node = node
        self.completion = completion
        var pages = Array(repeating: IndexPage(), count: shards.count + (deferred == nil ? 0 : 1))
        if let deferred { pages[shards.count] = deferred.complete }
        answers = Mutex(Answers(pages: pages))
    }

    func start() {
        // Most reads end with their first page, which therefore does not wait behind long scans.
        if part.after == nil || deferred != nil { return node.readBriefly(on: shards) { ShardIndexScan(self, place: $0).start() } }
        for place in shards.indices { shards[place].executor.yield { ShardIndexScan(self, place: place).start() } }
    }

    /// Records the outcome of one of `shards`, and ends the round after the last.
    func finish(_ place: Int, with outcome: Outcome) {
        let all = answers.withLock { answers -> Answers? in
            let isFirst = place < answers.failure?.place ?? .max
            switch outcome {
            case .success(.page(let page)): answers.pages[place] = page
            case .success(.multikey(let fields)): answers.multikeyFields |= fields
            case .success(.notBuilt): if isFirst { answers.failure = (place, nil) }
            case .failure(let error): if isFirst { answers.failure = (place, error) }
            }
            answers.count += 1
            return answers.count == shards.count ? exchange(&answers, with: Answers()) : nil
        }
        if let all { merge(all) }
    }

    private func merge(_ answers: Answers) {
        if let failure = answers.failure { return completion(failure.error.map { .failure($0) } ?? .success(.notBuilt)) }
        var page = IndexPage(merging: answers.pages, of: request.scan)
        guard answers.multikeyFields == 0 else {
            return completion(.success(.multikey(fields: answers.multikeyFields | page.multikeyFields)))
        }
        if part.isFold, page.next != nil { return completion(.success(.page(.failedFold))) }
        if part.isCount { page.nextInShards = answers.pages.map(\.next) }
        if let grouping = part.grouping { page.removeRepeatedGroups(grouping) }
        if request.askedSnapshot?.keys.isEmpty != false { page.truncate(to: request.scan) }
        if let rows = deferred?.rows {
            let count = page.next?.withView { end in rows.prefixCount { !part.precedes(end, $0.position) } }
            if page.rows.count < count ?? rows.count { return readInOneRound() }
        } else if page.lacksFragments(from: request.scan.skipCount) {
            return addFragments(to: page)
        }
        completion(.success(.page(page)))
    }

    /// Reads the rows behind the skipped ones that have come without their fragments.
    private func addFragments(to page: IndexPage) {
        var complete = page
        complete.isInterrupted = true
        var lacking: [[IndexRow]] = Array(repeating: [], count: node.shards.count)
        complete.rows = Array(page.rows.prefix(request.scan.skipCount))
        let wanted = page.rows.dropFirst(request.scan.skipCount)
        for row in wanted {
            if row.hasFragment {
                complete.rows.reserveCapacity(page.rows.count)
                complete.rows.append(row)
            } else {
                let shard = node.shardMap.shard(of: Key.token(of: row.key))
                lacking[shard].reserveCapacity(2 * wanted.count / node.shards.count)
                lacking[shard].append(row)
            }
        }
        let shards = node.shards.filter { !lacking[$0.index].isEmpty }
        var part = request.scan
        part.skipCount = 0
        part.bytesMax /= shards.count
        let deferred = Deferred(rows: page.rows, lacking: lacking, complete: complete)
        IndexScanRound(request, part: part, on: shards, of: node, deferred: deferred, completion: completion).start()
    }

    /// A row that has lost its term between two rounds may have moved within the scan, so the page is read again.
    private func readInOneRound() {
        var again = request
        again.mayDeferRows = false
        again.start(on: node, completion: completion)
    }
}
