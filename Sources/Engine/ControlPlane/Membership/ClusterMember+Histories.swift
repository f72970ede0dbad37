// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model
internal import Node

/// Makes snapshot reads and change streams fail rather than skip writes that were lost with nodes, and retries rather than repeat them.
extension ClusterMember {
    private func lossEdits(_ keyspaces: [String], ofReceipts: Bool = true, in schema: Schema) -> [SchemaEdit] {
        var edits = schema.restartingHistories(of: keyspaces)
        // A database without collections would take the horizon of `admin`, which is that of the whole cluster.
        if !edits.isEmpty, !keyspaces.contains("admin") { edits += schema.restartingHistories(of: ["admin"]) }
        return edits + (ofReceipts ? node.refusingRetries(in: keyspaces, of: schema) : [])
    }

    /// Restarts the histories of some keyspaces; `done` is called on the control executor with nil, or with what has failed.
    ///
    /// - Parameter losesReceipts: whether they must also refuse the retries of earlier writes.
    func restartHistories(of keyspaces: [String], losesReceipts: Bool = true, done: @escaping @Sendable (String?) -> Void) {
        let edits: @Sendable (Schema) -> [SchemaEdit] = { [self] in lossEdits(keyspaces, ofReceipts: losesReceipts, in: $0) }
        guard !edits(node.schema).isEmpty else { return done(nil) }
        changeSchema({ (schema) throws(Never) in edits(schema) }) { [self] result in
            let failure: String? =
                switch result {
                case .success: nil
                case .failure(.storage(let error)): error.description
                case .failure(.untimely(let text)), .failure(.cluster(let text)): text
                }
            if failure == nil { notice("Writes may have been lost, so change streams cannot resume from before now") }
            control.execute { done(failure.map { "the history of change streams cannot be restarted: \($0)" }) }
        }
    }

    /// Hands the ranges of a movement over, once the schema records that writes may be lost.
    func handOver(_ mover: NodeRecord) {
        let lost = Movement.node(mover).purpose.lost(coordinator.view.nodes)
        let keyspaces = coordinator.view.keyspaces(endangeredBy: lost)
        guard !lossEdits(keyspaces, in: node.schema).isEmpty else {
            return step(.handOver(mover.id, movement: mover.movement))
        }
        if let warning = coordinator.view.warningOfTornTransactions(without: lost, in: node.schema) { notice(warning) }
        membership.isBusy = true
        restartHistories(of: keyspaces) { [self] failure in
            membership.isBusy = false
            if let failure { tell(ofWaiting: failure) }
        }
    }
}
