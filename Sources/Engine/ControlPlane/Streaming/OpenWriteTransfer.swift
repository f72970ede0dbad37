// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

extension OpenWriteStore {
    /// Of a mutation of `system.open_writes`, the writes to some tables that are still open.
    static func moving(_ mutation: [UInt8], of tables: [TableSchema]) throws(MalformedBytes) -> [UInt8] {
        let ids: Set<UUID> = Set(tables.map(\.storageID))
        var open: MutationWriter = MutationWriter()
        open.begin(table: table.storageID)
        try MutationReader.forEachEntry(of: mutation) { (_, key, value) throws(MalformedBytes) in
            guard let (partition, _, _) = try write(key: key, fragment: value), ids.contains(partition.storageID) else { return }
            open.add(key: key, value: value)
        }
        open.dropEmptyGroup()
        return open.isEmpty ? [] : open.bytes.array
    }
}

extension ClusterMember {
    /// Waits for the records that were voted for before this node's epoch, which it would otherwise miss. Returns why it failed, or nil.
    ///
    /// `lost` are the nodes that are down for good.
    func drainVotes(in keyspaces: [String], lost: [NodeID]) async -> String? {
        guard node.isEnabled(.records), !node.environment.planted.contains(.streamBeforeDrain) else { return nil }
        for keyspace in keyspaces {
            do throws(ProxyError) {
                try await node.proxy.drainVotes(in: keyspace)
            } catch {
                // A removal must go on where no majority is left.
                guard !lost.isEmpty, await latestClock(after: .close(time: 0, keyspace: keyspace), without: lost) != nil else {
                    return "the writes that are under way in \(keyspace) do not end: \(error)"
                }
            }
        }
        return nil
    }

    /// Raises this node's clock durably to every time that is closed in some keyspaces, before it becomes one of their replicas.
    ///
    /// `lost` are the nodes that are down for good. Returns why it failed, or nil.
    /// Without this step, the node could promise a write below a closed time.
    func adoptClocks(of keyspaces: [String], lost: [NodeID]) async -> String? {
        for keyspace in keyspaces {
            do throws(ProxyError) {
                _ = try await node.proxy.currentTime(in: keyspace)
            } catch {
                // A removal must go on where no majority is left. Then all other nodes know as much as can be known.
                guard !lost.isEmpty, let time = await latestClock(without: lost) else {
                    return "cannot read the clocks of the replicas of \(keyspace): \(error)"
                }
                return await withUnsafeContinuation { done in node.clock.raise(to: time) { done.resume(returning: $0) } }
            }
        }
        return nil
    }

    /// The latest clock of all owners of tokens but some; nil if one does not answer.
    func latestClock(after question: ClockMessage = .read, without lost: [NodeID]) async -> Int64? {
        let view = coordinator.view
        let others: [NodeID] = view.nodes.filter { $0.state.ownsTokens && $0.id != id && !lost.contains($0.id) }.map(\.id)
        guard !others.isEmpty else { return node.clock.now() }
        let timeout = StorageProxy.closeTimeout
        let answers = await completion {
            coordinator.messenger.ask(others, question, in: view, owner: node.shards[0], timeout: timeout, done: $0)
        }
        return answers.count == others.count ? answers.values.map(\.clock).max() : nil
    }
}
