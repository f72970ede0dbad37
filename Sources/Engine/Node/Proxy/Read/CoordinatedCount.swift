// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Asks as many replicas of each range for their tallies as the consistency level needs, and compares them.
///
/// Replicas with equal digests have the same live keys, so merging their rows would give the same count.
final class CoordinatedCount: FanOutQuery {
    static let messages: (request: MessageKind, answer: MessageKind) = (.read, .readAnswer)

    private let request: RowCountRequest
    private let fanOut: ReplicaFanOut
    /// Gets nil if too few replicas have answered.
    private let completion: @Sendable ([TokenRange: [RowTally]]?) -> Void

    private init(
        _ request: RowCountRequest,
        _ fanOut: ReplicaFanOut,
        completion: @escaping @Sendable ([TokenRange: [RowTally]]?) -> Void
    ) {
        (self.request, self.fanOut, self.completion) = (request, fanOut, completion)
    }

    /// Call it on the owner's executor, where `done` is called too.
    static func run(
        _ request: RowCountRequest,
        of table: TableSchema,
        at level: Consistency,
        _ proxy: StorageProxy,
        _ coordinator: Coordinator,
        owner: Shard,
        done: @escaping @Sendable (RowCount) -> Void
    ) {
        @Sendable func fanOut(at level: Consistency, timeout: UInt64) -> ReplicaFanOut {
            let limit: UInt64 = proxy.limit(min(timeout, coordinator.options.rangeTimeout))
            return ReplicaFanOut(table, at: level, preference: proxy.preference, coordinator, owner: owner, timeout: limit)
        }
        // A replica keeps what it has counted for the next request, so a second attempt may succeed.
        let full: ReplicaFanOut = fanOut(at: level, timeout: 2 * ReplicaFanOut.patience)
        CoordinatedCount(request, full) { tallies in
            if let tallies { return done(combine(tallies, isVerified: true, request.options)) }
            // If too few replicas are up, the caller's scan reports that.
            guard full.lastCover != nil else { return done(RowCount(unknown: [.all])) }
            CoordinatedCount(request, fanOut(at: .one, timeout: ReplicaFanOut.patience)) { tallies in
                done(tallies.map { combine($0, isVerified: false, request.options) } ?? RowCount(unknown: [.all]))
            }.start()
        }.start()
    }

    private func start() { fanOut.start(self) }

    /// Ranges are not joined, so that little is scanned if replicas differ.
    var tokenFilter: ((TokenRange) -> Bool)? { { _ in true } }

    func readHere(_ view: ClusterView) { fanOut.askByMessages(self, view) }

    func request(for place: Int, of cover: ReplicaCover, timeout: UInt64) -> [UInt8] {
        var part: RowCountRequest = request
        part.ranges = cover.nodes[place].tokens
        part.options = request.options.union(.digest).subtracting(.durable)
        return RowCountMessage(timeout: timeout / 1000, request: part).bytes
    }

    func decode(_ body: [UInt8]) throws(MalformedBytes) -> ReplicaFanOut.Reply<[RowTally]> {
        .answer(try RowCountAnswer(decoding: body).tallies)
    }

    func take(_ answers: [[RowTally]], replicaCount: Int) {
        var byRange: [TokenRange: [RowTally]] = [:]
        for (node, tallies) in zip(fanOut.lastCover?.nodes ?? [], answers) {
            guard tallies.count == node.tokens.count else { return completion(nil) }
            for (range, tally) in zip(node.tokens, tallies) { byRange[range, default: []].append(tally) }
        }
        completion(byRange.isEmpty ? nil : byRange)
    }

    func fail(_ error: ProxyError) { completion(nil) }

    /// - Parameter isVerified: whether each range has as many tallies as the consistency level needs.
    private static func combine(
        _ byRange: [TokenRange: [RowTally]],
        isVerified: Bool,
        _ options: RowCountRequest.Options
    ) -> RowCount {
        var (result, estimate, estimated): (RowCount, RowTally, [TokenRange]) = (RowCount(), RowTally(), [])
        /// By how many rows the estimates of the last replicas exceed those of the first ones.
        var difference: Int = 0
        for (range, tallies) in byRange.sorted(by: { $0.key.first < $1.key.first }) {
            let (first, areExact): (RowTally, Bool) = (tallies[0], tallies.allSatisfy(\.isExact))
            let areEqual: Bool = tallies.allSatisfy { ($0.rows, $0.bytes, $0.digest) == (first.rows, first.bytes, first.digest) }
            if areExact, areEqual, isVerified {
                result.tally.add(first)
            } else if areExact, !areEqual, !tallies.contains(where: \.isChanging) {
                result.unknown.append(range)
            } else {
                estimate.add(first)
                estimated.append(range)
                difference += tallies[tallies.count - 1].rows - first.rows
            }
        }
        guard !estimated.isEmpty else { return result }
        let total: Int = result.tally.rows + estimate.rows
        guard options.contains(.rough) || total > RowCountRequest.smallCountMax && abs(difference) <= total / 100 else {
            result.unknown += estimated
            return result
        }
        result.tally.add(estimate)
        result.tally.isExact = false
        return result
    }
}
