// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Model
internal import Node
internal import Storage

/// Finds the indexes that a SELECT could use and does not, as this node estimates them for its first key range.
struct RejectedIndexes: Sendable {
    /// Why each is rejected, by the index's id.
    typealias Reasons = [UInt32: String]

    private let table: TableSchema
    private let conditions: [IndexCondition]
    private let rowConditions: [RowCondition]
    private let remote: ReplicaSource?
    private let firstShard: Int
    /// Nil if this node is no replica of any key that is read.
    private let bounds: KeyBounds?
    private let rowsWanted: Int

    /// Nil if there is nothing to choose.
    init?(_ request: SelectRequest, _ remote: ReplicaSource?) {
        guard request.conditions.count + request.rowConditions.count > 1, let first = request.pieces.first,
            !request.plan.isTopK, remote?.level.isSerial != true
        else { return nil }
        table = request.plan.table
        conditions = request.conditions
        rowConditions = request.rowConditions
        self.remote = remote
        firstShard = first.shard
        bounds = request.pieces.lazy.map(\.bounds).first { bounds in
            remote?.hasLocalReplica(of: bounds.lower.withView { Key.token(of: $0) }) ?? true
        }
        rowsWanted = request.plan.isAggregate ? .max : min(request.pageSize, request.limit)
    }

    func find(on node: Node, completion: @escaping @Sendable (Reasons) -> Void) {
        guard let remote, remote.mustChoose(among: rowConditions, of: table) else {
            return find(among: rowConditions, after: [], on: node, completion)
        }
        remote.choose(among: rowConditions, of: table, on: node.shards[firstShard]) { chosen, rejections in
            find(among: chosen.judgedByEach(of: table), after: rejections, on: node, completion)
        }
    }

    /// Adds what a replica rejects of the conditions that it is sent.
    private func find(
        among sent: [RowCondition],
        after earlier: [IndexRejection],
        on node: Node,
        _ completion: @escaping @Sendable (Reasons) -> Void
    ) {
        guard let bounds else { return completion(reasons(earlier)) }
        let asked: [IndexCondition] = conditions + sent.map { IndexCondition($0, table) }
        node.proxy.rejectedIndexes(asked, of: table, in: bounds, rowsWanted: rowsWanted) { completion(reasons(earlier + $0)) }
    }

    private func reasons(_ rejections: [IndexRejection]) -> Reasons {
        let all: [UInt32] = conditions.map(\.index) + rowConditions.map(\.index.id)
        var reasons: Reasons = [:]
        for rejection in rejections {
            let index: UInt32 = rejection.loser.index
            // An index may be asked for several restrictions, and still be used for one.
            guard rejections.count(where: { $0.loser.index == index }) == all.count(where: { $0 == index }) else { continue }
            let winner: String? = rejection.winner.flatMap { winner in
                table.indexes.first { $0.id == winner.index }.map {
                    "and \(CQLIdentifier.quotedIfNeeded($0.name)) about \(winner.rows)"
                }
            }
            reasons[index] =
                "names about \(PlanStep.count(rejection.loser.rows, "row")) on one shard, " + (winner ?? "so a scan costs less")
        }
        return reasons
    }
}
