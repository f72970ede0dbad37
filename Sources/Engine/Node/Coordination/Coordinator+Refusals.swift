// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Model

extension Coordinator {
    /// Why the rows at a token can't be read, as operators are told: what they can do something about are the nodes.
    func sentence(_ refusal: ReadRefusal, at token: Token, in keyspace: String) -> String {
        switch refusal {
        case .malformed(let id, let error): return "the answer of \(name(of: id)) can't be decoded: \(error)"
        case .outcome(.success): return "a read that succeeded was refused"
        case .outcome(.overloaded(let limit)):
            return "\(limit) requests of this shard are already waiting for other nodes; try again later"
        case .outcome(.unavailable(let required, let alive)):
            let replicas = view.placement(of: keyspace)?.map.replicas(of: token).natural ?? []
            let down = replicas.filter { !isReachable($0) }.map { "\(name(of: $0)) is down" }
            return "\(required) replicas are required, but \(alive) are up"
                + (down.isEmpty ? "" : ": \(down.joined(separator: ", "))")
        case .outcome(.timeout(let received, let required, _)):
            return "\(received) of \(required) required replicas responded before the timeout"
        case .outcome(.failure(let received, let required, let failures, _)):
            let reasons = failures.map { "\(name(of: $0.id)) says: \($0.failure.text)" }.joined(separator: "; ")
            let advice = refusal.isOfDamage ? "; or run 'tholos admin scrub' on that node" : ""
            return "\(received) of \(required) required replicas responded; \(reasons)\(advice)"
        }
    }

    /// What another node wants to read, as the end of a sentence; nothing if it asks for something else.
    func subject(of message: InternodeMessage) -> String {
        guard message.kind == .read, let request = try? ReadRequest(decoding: message.body), request.hasStart,
            let table = node.schema.table(storageID: request.storageID)
        else { return "" }
        let token = request.bounds.lower.withView { Key.token(of: $0) }
        return ": rows of \(table.keyspace).\(table.name) from token \(token.value) on"
    }

    private func name(of id: NodeID) -> String { view.node(id)?.address.description ?? "node \(id)" }
}

extension ReadRefusal {
    /// Whether a replica needs a damaged file for its answer, so that it is of little use to ask again.
    var isOfDamage: Bool {
        guard case .outcome(.failure(_, _, let failures, _)) = self else { return false }
        return failures.contains { $0.failure.reason == .corruption }
    }
}
