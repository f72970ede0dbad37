// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Cluster
internal import Model
internal import Node
internal import Storage

/// A client's write to one partition in a cluster: how it gets to the partition's replicas, and what the client is told.
struct ReplicatedWrite {
    let coordinator: Coordinator
    let token: Model.Token
    let keyspace: String
    let level: Consistency
    /// Told what became of it; where there is another completion for that, only that the replicas didn't confirm it.
    let completion: QueryProcessor.Completion

    /// Has a mutation written, if the shard that has the partition is the client's own. On its executor. To another shard it
    /// goes with a `WriteTrip`.
    ///
    /// - Parameter written: called in the place of `completion` unless the replicas don't confirm the write.
    func start(_ mutation: ByteView, on owner: Shard, written: QueryProcessor.WriteCompletion? = nil) {
        guard let route = coordinator.route(to: token, in: keyspace, level, owner: owner) else {
            if let written { return owner.store.write(mutation, completion: written) }
            return owner.store.write(mutation) { [completion] in completion(StatementOutcome(written: $0)) }
        }
        // Takes along no more than it needs: references are counted for each write.
        coordinator.write(mutation, over: route, token: token, in: keyspace, owner: owner) {
            [coordinator, level, completion] outcome in
            if let error = CQLError(outcome, level, .simple, coordinator) {
                completion(StatementOutcome(.failure(error), kind: .write))
            } else if let written {
                written(nil)
            } else {
                completion(StatementOutcome(written: nil))
            }
        }
    }
}
