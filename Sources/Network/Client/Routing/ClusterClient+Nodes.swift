// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Ring
internal import Environment
internal import Model
internal import Synchronization

/// How a client follows a cluster: which nodes there are, and the connections to them.
extension ClusterClient {
    /// Takes what the cluster is now. Gives the nodes of the data center that somebody has to reach.
    func take(_ topology: ClusterTopology) -> [ClusterTopology.Node] {
        let (missing, gone) = state.withLock { state -> ([ClusterTopology.Node], [CQLClient]) in
            let former = state.members
            let router = state.router
            let nodes = topology.nodes.filter { $0.location.dataCenter == dataCenter }
            if let keyspace = state.keyspace {
                // One that wasn't there before may be new.
                let wasThere = state.isKeyspaceDropped || state.topology.keyspaces.contains(keyspace)
                state.isKeyspaceDropped = wasThere && !topology.keyspaces.contains(keyspace)
            }
            state.topology = topology
            state.members = nodes.map { Member(node: $0) }
            state.router = NodeRouter(routing.strategy, routing.breaker, nodes: nodes.map { routerNode($0, nil) })
            var gone: [CQLClient] = []
            for (number, member) in former.enumerated() {
                guard let index = state.index(of: member.node.id), nodes[index].hasAddress(of: member.node) else {
                    if let client = member.client { gone.append(client) }
                    continue
                }
                state.members[index].client = member.client
                state.members[index].isConnecting = member.isConnecting
                state.router.adopt(index, from: router, number)
            }
            var missing: [ClusterTopology.Node] = []
            for index in state.members.indices
            where state.members[index].client == nil && !state.members[index].isConnecting {
                state.members[index].isConnecting = true
                missing.append(state.members[index].node)
            }
            return (missing, gone)
        }
        // Not as if this client were closed: what they don't answer any more may go to others.
        let reason = ClientError(.connection, "the node left the data center or changed its address")
        for client in gone { client.retire(because: reason, gracePeriod: routing.gracePeriod) }
        return missing
    }

    private func routerNode(_ node: ClusterTopology.Node, _ shards: Int?) -> NodeRouter.Node {
        let name = "\(localHost) \(node.host):\(node.port)"
        let hash = Array(name.utf8).withView { Checksum.xxh3($0, seed: 0) }
        return NodeRouter.Node(weight: routing.weights[node.host] ?? Double(shards ?? 1), hash: hash)
    }

    /// Connects to a node once; true when it is connected, or nobody wants it to be any more.
    func reach(_ node: ClusterTopology.Node) async -> Bool {
        var settings = settings
        settings.hosts = [node.host]
        settings.port = node.port
        settings.keyspace = state.withLock { $0.keyspace }
        settings.onEvent = nil
        settings.onDisconnect = { [weak self] in self?.lost(node) }
        if state.withLock({ $0.isClosed }) { return true }
        let client: CQLClient
        do throws(ClientError) {
            client = try await connect(settings)
        } catch {
            if case .invalid? = error.serverError?.kind { forgetDropped(settings.keyspace) }
            return !isWanted(node)
        }
        return await use(client, of: node)
    }

    /// Connects to the one host of `settings`, and notes whether its login or TLS failed.
    private func connect(_ settings: ClientSettings) async throws(ClientError) -> CQLClient {
        var failure: ClientError?
        defer { state.withLock { $0.securityFailures[settings.hosts[0]] = failure } }
        do {
            return try await CQLClient.connect(settings, on: group)
        } catch {
            if error.isSecurityFailure { failure = error }
            throw error
        }
    }

    /// Waits long if the last login or TLS handshake with one of `hosts` failed: each attempt costs the node a password hash.
    private func backOff(from hosts: [String]) async {
        guard state.withLock({ state in hosts.contains { state.securityFailures[$0] != nil } }) else { return }
        var delay = ClusterClient.securityRetryDelay
        await ClusterClient.pause(&delay)
    }

    /// Is in no keyspace any more if the one of USE was dropped: else no node could be connected again. A node that hasn't heard
    /// of a new one yet is only tried again.
    private func forgetDropped(_ keyspace: String?) {
        state.withLock { state in
            if state.isKeyspaceDropped, keyspace == state.keyspace { state.keyspace = nil }
        }
    }

    private func isWanted(_ node: ClusterTopology.Node) -> Bool {
        state.withLock { !$0.isClosed && $0.index(of: node) != nil }
    }

    /// Sends a node's requests over `client` from now on; false if that has to be made anew.
    func use(_ client: CQLClient, of node: ClusterTopology.Node) async -> Bool {
        let isUsed = state.withLock { state in
            // Of a connection that has ended before this `lost` found nobody to tell, nor `follow` of another keyspace.
            guard !state.isClosed, let index = state.index(of: node), client.isWhole, client.keyspace == state.keyspace
            else { return false }
            state.members[index].client = client
            state.members[index].isConnecting = false
            // The host of the node that was asked for the others may be a name.
            state.router.setWeight(index, routing.weights[client.remoteHost ?? node.host] ?? Double(client.shardCount))
            return true
        }
        if isUsed { return true }
        await client.close()
        return !isWanted(node)
    }

    /// Connects to a node, as often as that has to be tried.
    func keepTrying(_ node: ClusterTopology.Node) async {
        var delay = ClusterClient.retryDelayMin
        while true {
            await backOff(from: [node.host])
            if await reach(node) { return }
            await ClusterClient.pause(&delay)
        }
    }

    /// A connection to a node has ended: all are made anew, unless it is somewhere else by now or the connection was one
    /// of those that had been given up before.
    func lost(_ node: ClusterTopology.Node) {
        let client = state.withLock { state -> CQLClient? in
            guard !state.isClosed, let index = state.index(of: node), !state.members[index].isConnecting,
                let client = state.members[index].client, !client.isWhole
            else { return nil }
            state.members[index].client = nil
            state.members[index].isConnecting = true
            return client
        }
        guard let client else { return }
        // The others may be sound, and what is in work there may be done only once.
        let sentence = "lost a connection to \(node.host):\(node.port); reconnecting"
        client.retire(because: ClientError(.connection, sentence), gracePeriod: routing.gracePeriod)
        spawn { await $0.keepTrying(node) }
    }

    /// Puts the connections to all nodes into the keyspace that one is in: the next request may go to any of them.
    func follow(_ keyspace: String) async {
        let clients = state.withLock { state in
            (state.keyspace, state.isKeyspaceDropped) = (keyspace, false)
            return state.members.compactMap(\.client)
        }
        for client in clients where client.keyspace != keyspace {
            do throws(ClientError) {
                try await client.use(keyspace)
            } catch {
                // Better none than one that writes to the former keyspace's tables. `lost` has it made anew.
                let reason = ClientError(.connection, "USE failed on \(client.host): \(error.message)")
                client.retire(because: reason, gracePeriod: routing.gracePeriod)
            }
        }
    }

    /// Waits for `delay` nanoseconds, which is longer the next time.
    private static func pause(_ delay: inout UInt64) async {
        // tidy: sleep: a client is outside of the simulator, and its pauses end when it is closed
        try? await Task.sleep(nanoseconds: delay)
        delay = min(delay * 2, retryDelayMax)
    }

    // MARK: Events

    /// Connects to a node that tells of the cluster's changes, until one is found.
    func connectControl() async {
        var delay = ClusterClient.retryDelayMin
        while true {
            let hosts = state.withLock { state -> [(String, Int)] in
                state.members.filter { $0.client != nil }.map { ($0.node.host, $0.node.port) }
                    .shuffled(using: &state.random)
                    + settings.hosts.map { ($0, settings.port) }
            }
            for (host, port) in hosts {
                if Task.isCancelled || state.withLock({ $0.isClosed }) { return }
                if await openControl(host, port) { return changed() }
            }
            await backOff(from: hosts.map(\.0))
            await ClusterClient.pause(&delay)
        }
    }

    private func openControl(_ host: String, _ port: Int) async -> Bool {
        var settings = settings
        settings.hosts = [host]
        settings.port = port
        settings.connections = .count(1)
        // What it asks for has its keyspace, and the client's may be dropped.
        settings.keyspace = nil
        settings.onEvent = { [weak self] event in
            self?.settings.onEvent?(event)
            self?.changed()
        }
        settings.onDisconnect = { [weak self] in
            guard let self, let old = self.state.withLock({ $0.isClosed ? nil : $0.control.take() }) else { return }
            self.spawn {
                await old.close()
                await $0.connectControl()
            }
        }
        guard let control = try? await connect(settings) else { return false }
        let isRegistered = (try? await control.register(EventType.allCases)) != nil
        let isOpen = isRegistered && state.withLock { state in
            guard !state.isClosed, control.connectionCount > 0 else { return false }
            state.control = control
            return true
        }
        if !isOpen { await control.close() }
        return isOpen
    }

    /// Something has changed: asks what the cluster is now, once for several changes that come together.
    private func changed() {
        let isFirst = state.withLock { state in
            state.isStale = true
            state.changeCount += 1
            guard !state.isRefreshing, !state.isClosed, state.control != nil else { return false }
            state.isRefreshing = true
            return true
        }
        if isFirst { spawn { await $0.refresh() } }
    }

    private func refresh() async {
        var delay = ClusterClient.retryDelayMin
        while let control = nextToAsk() {
            if let topology = try? await ClusterTopology.read(from: control, port: control.port) {
                for node in take(topology) { spawn { await $0.keepTrying(node) } }
                delay = ClusterClient.retryDelayMin
            } else {
                // No event will tell of the same change again.
                state.withLock { $0.isStale = true }
                await ClusterClient.pause(&delay)
            }
        }
    }

    /// Whom to ask what the cluster is now. Nil if nothing has changed since the last time, and if nobody tells of changes at
    /// the moment: who does so next is asked then.
    private func nextToAsk() -> CQLClient? {
        state.withLock { state -> CQLClient? in
            state.isRefreshing = state.isStale && !state.isClosed && state.control != nil
            guard state.isRefreshing else { return nil }
            state.isStale = false
            return state.control
        }
    }
}
