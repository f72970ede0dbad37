// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
package import Model

/// Asks replicas to run a program over the rows of some key ranges, so that the rows need not travel.
package struct FoldQuery: Sendable {
    package let table: TableSchema
    /// It must not be serial.
    package let level: Consistency
    /// What `ScanPrograms` makes a sink of.
    package let program: [UInt8]
    /// In seconds since 1970.
    package let now: Int64
    /// About the bytes of all outputs together.
    package var bytesMax: Int = 2 << 20

    package init(_ table: TableSchema, at level: Consistency, program: [UInt8], now: Int64) {
        self.table = table
        self.level = level
        self.program = program
        self.now = now
    }
}

/// What has come of one range of a `FoldQuery`.
package enum FoldedRange: Sendable {
    /// The output for the first live rows of the range, their number, and the keys that are still to be read.
    /// An output that `isOwn` was made by this node, and so is well-formed.
    case page(output: [UInt8], rowCount: Int, remaining: KeyBounds?, isOwn: Bool)
    /// The replica has not got to it. Ask again.
    case notReached
    /// The replicas differ on the page, or its output is large. Read the rows of one page.
    case needsRows
}

extension StorageProxy {
    /// Runs a program over a page of each range, with two requests to each node unless one fails. Some range always makes progress.
    ///
    /// `completion` gets nil if too few replicas can run the program in time. The rows must then be read.
    package func fold(_ ranges: [KeyBounds], _ query: FoldQuery, completion: @escaping @Sendable ([FoldedRange]?) -> Void) {
        let owner: Shard = node.homeShard
        owner.run { shard in
            guard let coordinator = coordinator(of: query.table.keyspace, on: shard) else {
                return foldOwnStore(ranges, query, completion: completion)
            }
            CoordinatedFold(ranges, query, self, coordinator, owner: shard, completion: completion).start()
        }
    }

    /// Interleaved shards are read fastest this way, even if this node alone has the rows.
    private func foldOwnStore(_ ranges: [KeyBounds], _ query: FoldQuery, completion: @escaping @Sendable ([FoldedRange]?) -> Void) {
        guard node.shardMap.isInterleaved, let service = node.coordinator?.replica else { return completion(nil) }
        var request = FoldListRequest(now: query.now, storageID: query.table.storageID, digestsRows: false)
        (request.ranges, request.program, request.bytesMax) = (ranges, query.program, query.bytesMax)
        ReplicaFoldList(request: request, terms: .own, service: service, node: node).start { [node] result in
            guard case .success(let answer) = result else { return completion(nil) }
            let results: [FoldedRange] = zip(ranges, answer.parts).map { range, part in
                switch part {
                case .notReached: .notReached
                case .tooLarge: .needsRows
                case .page(let page):
                    .page(
                        output: page.output,
                        rowCount: page.rowCount,
                        remaining: page.next.isEmpty ? nil : KeyBounds(lower: page.next, upper: range.upper),
                        isOwn: true
                    )
                }
            }
            node.whenDurable { completion($0 == nil ? results : nil) }
        }
    }

    /// Cuts a range wherever its replicas change.
    package func splitByReplicas(_ range: KeyBounds, in keyspace: String) -> [KeyBounds] {
        guard let map = node.placement(of: keyspace)?.map else { return [range] }
        var parts: [KeyBounds] = []
        var rest: KeyBounds = range
        while let cut = map.cut(rest, at: rest.lower.withView { Key.token(of: $0) }) {
            parts.append(KeyBounds(lower: rest.lower, upper: cut))
            rest = KeyBounds(lower: cut, upper: rest.upper)
        }
        return parts + [rest]
    }
}

/// Has the nearest replica of each range run the program.
///
/// If the consistency level needs more replicas, those then send a digest of the same keys. Equal digests prove that merging the
/// replicas' rows would have given the program the same input.
private final class CoordinatedFold: FanOutQuery, @unchecked Sendable {  // Owner: the shard's executor.
    /// A range, or the part of it that one node is asked for.
    private struct Question {
        let index: Int
        let bounds: KeyBounds

        var token: Token { bounds.lower.withView { Key.token(of: $0) } }
    }

    /// The keys of a page, which `node` has run the program over.
    private struct Page {
        let keys: Question
        let node: NodeID
        let digest: UInt64
    }

    static let messages: (request: MessageKind, answer: MessageKind) = (.read, .readAnswer)

    private let ranges: [KeyBounds]
    /// The first tokens of those that are asked for, ascending.
    private let tokens: [Token]
    private let query: FoldQuery
    private let node: Node
    private let fanOut: ReplicaFanOut
    private let completion: @Sendable ([FoldedRange]?) -> Void
    @ShardOwned private var results: [FoldedRange]
    /// By the index of their range. Once it has any, replicas are asked for digests.
    @ShardOwned private var pages: [Page?] = []
    /// Those of the present attempt.
    @ShardOwned private var questions: [NodeID: [Question]] = [:]
    /// The cover of that attempt with the nodes that it has not asked, and its epoch.
    @ShardOwned private var whole: (cover: ReplicaCover, epoch: UInt64)?

    init(
        _ ranges: [KeyBounds],
        _ query: FoldQuery,
        _ proxy: StorageProxy,
        _ coordinator: Coordinator,
        owner: Shard,
        completion: @escaping @Sendable ([FoldedRange]?) -> Void
    ) {
        (self.ranges, self.query, node, self.completion) = (ranges, query, proxy.node, completion)
        tokens = ranges.prefix(FoldListRequest.rangesMax).map { $0.lower.withView { Key.token(of: $0) } }.sorted()
        results = Array(repeating: .notReached, count: ranges.count)
        // If the replicas are slow, the caller goes on with shorter pages.
        let timeout: UInt64 = proxy.limit(min(ReplicaFanOut.patience, coordinator.options.rangeTimeout))
        fanOut = ReplicaFanOut(
            query.table,
            at: query.level,
            preference: proxy.preference,
            coordinator,
            owner: owner,
            timeout: timeout
        )
    }

    func start() { fanOut.start(self) }

    var tokenFilter: ((TokenRange) -> Bool)? {
        { [tokens] range in
            let place: Int = tokens.prefixCount { $0 < range.first }
            return place < tokens.count && tokens[place] <= range.last
        }
    }

    func begin(on cover: ReplicaCover, _ view: ClusterView) -> ReplicaCover {
        guard let map = view.placement(of: query.table.keyspace)?.map else { invariantFailure("a cover needs a placement") }
        (questions, whole) = ([:], (cover, view.epoch))
        if pages.isEmpty {
            for (index, range) in ranges.prefix(tokens.count).enumerated() {
                let token: Token = range.lower.withView { Key.token(of: $0) }
                guard let first = cover.replicas(of: token).first else { continue }
                let bounds: KeyBounds = KeyBounds(lower: range.lower, upper: map.cut(range, at: token) ?? range.upper)
                questions[first, default: []].append(Question(index: index, bounds: bounds))
            }
        }
        for case let page? in pages {
            let ids: [NodeID] = cover.replicas(of: page.keys.token)
            // If rows have moved since the page was read, no replica may have all of its keys.
            if ids.isEmpty || map.cut(page.keys.bounds, at: page.keys.token) != nil {
                results[page.keys.index] = .needsRows
                continue
            }
            for id in ids where id != page.node { questions[id, default: []].append(page.keys) }
        }
        return cover.limited { questions[$0] != nil }
    }

    func readHere(_ view: ClusterView) { fanOut.askByMessages(self, view) }

    func request(for place: Int, of cover: ReplicaCover, timeout: UInt64) -> [UInt8] {
        var request: FoldListRequest = request(for: place, of: cover)
        request.timeout = timeout / 1000
        return request.bytes
    }

    /// A message would copy the outputs several times.
    func readOwnPart(
        _ place: Int,
        of cover: ReplicaCover,
        _ terms: RequestTerms,
        done: @escaping @Sendable ([FoldListAnswer.Part]?) -> Void
    ) {
        ReplicaFoldList(request: request(for: place, of: cover), terms: terms, service: fanOut.coordinator.replica, node: node)
            .start { done(try? $0.get().parts) }
    }

    private func request(for place: Int, of cover: ReplicaCover) -> FoldListRequest {
        var request = FoldListRequest(now: query.now, storageID: query.table.storageID, digestsRows: query.table.collection == nil)
        request.bytesMax = query.bytesMax / cover.nodes.count
        request.program = pages.isEmpty ? query.program : []
        request.ranges = questions[cover.nodes[place].id, default: []].map(\.bounds)
        return request
    }

    func decode(_ body: [UInt8]) throws(MalformedBytes) -> ReplicaFanOut.Reply<[FoldListAnswer.Part]> {
        .answer(try FoldListAnswer(decoding: body).parts)
    }

    func take(_ answers: [[FoldListAnswer.Part]], replicaCount: Int) {
        let areDigests: Bool = !pages.isEmpty
        guard areDigests || !answers.isEmpty else { return completion(nil) }
        if !areDigests { pages = Array(repeating: nil, count: tokens.count) }
        for ((id, _), parts) in zip(fanOut.lastCover?.nodes ?? [], answers) {
            guard let asked = questions[id], parts.count == asked.count,
                zip(parts, asked).allSatisfy({ areDigests ? takeDigest($0, to: $1) : takePage($0, to: $1, from: id) })
            else { return completion(nil) }
        }
        guard !areDigests, replicaCount > 1 else { return completion(results) }
        fanOut.start(self, on: whole?.epoch == fanOut.coordinator.routes(fanOut.owner).view.epoch ? whole?.cover : nil)
    }

    func fail(_ error: ProxyError) { completion(nil) }

    /// False if the answer makes no sense.
    private func takePage(_ part: FoldListAnswer.Part, to question: Question, from id: NodeID) -> Bool {
        if case .tooLarge = part { results[question.index] = .needsRows }
        guard case .page(let answer) = part else { return true }
        guard answer.next.isEmpty || answer.next.count >= 8 && question.bounds.lower.lexicographicallyPrecedes(answer.next) else {
            return false
        }
        let upper: [UInt8] = ranges[question.index].upper
        let end: [UInt8] = answer.next.isEmpty ? question.bounds.upper : answer.next
        let remaining: KeyBounds? = end == upper ? nil : KeyBounds(lower: end, upper: upper)
        let isOwn: Bool = id == fanOut.coordinator.local
        results[question.index] = .page(output: answer.output, rowCount: answer.rowCount, remaining: remaining, isOwn: isOwn)
        let keys: Question = Question(index: question.index, bounds: KeyBounds(lower: question.bounds.lower, upper: end))
        pages[question.index] = Page(keys: keys, node: id, digest: answer.digest)
        return true
    }

    private func takeDigest(_ part: FoldListAnswer.Part, to question: Question) -> Bool {
        guard case .page(let answer) = part else { return false }
        if answer.digest != pages[question.index]?.digest { results[question.index] = .needsRows }
        return true
    }
}
