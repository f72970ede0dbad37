// SPDX-License-Identifier: Apache-2.0

internal import Assembly
import Bytes
import CQL
import CQLProtocol
internal import Cluster
internal import ControlPlane
internal import Environment
import Foundation
import Model
internal import Node
internal import Reactor
import Storage
import Transport

/// The node's part in a cluster: its network, the thread of its membership, and the settings that they need.
final class ClusterPart: Sendable {
    let member: ClusterMember
    let network: InternodeNetwork
    let gate: ClusterGate
    private let control: ThreadExecutor
    private let resolver: SeedResolver
    /// Whether the seeds name no other node, so that a new node usually founds a cluster instead of joining one.
    private let foundsAlone: Bool
    private let notice: @Sendable (String) -> Void
    /// Between two looks for new certificates, in nanoseconds.
    private static let certificatePace: UInt64 = 60_000_000_000

    /// Starts to speak with other nodes; nil for a node without seeds.
    ///
    /// - Parameter level: what the folder's cluster log has recorded; nil without a cluster.
    static func start(
        _ configuration: Configuration,
        _ node: Node,
        _ loops: LoopGroup,
        level: FeatureLevel?,
        superuser: InitialSuperuser?,
        handshakeLimit: Int,
        notice: @escaping @Sendable (String) -> Void
    ) async throws -> ClusterPart? {
        guard let settings = try ClusterSettings(configuration, notice: notice) else { return nil }
        let atStake = try ClusterMember.keyspacesAtStake(node, settings)
        guard atStake.isEmpty else {
            throw ConfigurationProblem(
                "seeds: the data folder \(configuration.dataDirectory) has tables in \(atStake.joined(separator: ", ")), which"
                    + " joining a cluster would drop; to start a new cluster with them, make this node the only seed; to join"
                    + " a cluster, use an empty data folder"
            )
        }
        var internode = try InternodeSettings(configuration, settings)
        internode.handshakeLimit = handshakeLimit
        internode.queueSpace = MemoryShares(memory: configuration.memory).peerQueues
        // A seed that restarts empty must hear from the members before it founds a cluster.
        internode.reconnectDelays = internode.reconnectDelays.lowerBound...400_000_000
        internode.clusterLevel = {
            // Peers connect before the node is a member again.
            guard let view = node.coordinator?.view else { return level }
            return view.epoch > 0 ? view.featureLevel : nil
        }
        let gate: ClusterGate = ClusterGate(node, superuser: InitialSuperuser.login(of: superuser, configuration), notice: notice)
        internode.gate = gate
        let network = try await InternodeNetwork.start(
            internode,
            on: loops,
            fileSystem: node.environment.fileSystem,
            notice: notice
        )
        let control = ThreadExecutor(name: "cluster")
        do {
            let member = try ClusterMember.start(
                node,
                settings,
                network: network,
                control: control,
                options: CoordinatorOptions(configuration),
                hintOptions: HintOptions(configuration),
                notice: { notice(node.coordinator?.view.withAddresses($0) ?? $0) }
            )
            // Everything acknowledged is in the commit log, and a node that cannot follow its cluster must not serve on.
            member.whenIncompatible { reason in
                LogLevel.error.write(reason, to: notice)
                _exit(1)
            }
            let resolver = SeedResolver(member) { [text = configuration.seeds ?? "", port = configuration.storagePort] in
                try? ClusterSettings.seeds(text, port: port, of: settings.address)
            }
            let part = ClusterPart(member, network, gate, control, resolver, foundsAlone: settings.isOnlySeed, notice)
            gate.watch(on: control)
            if internode.certificates != nil { part.lookForCertificates(after: "") }
            return part
        } catch {
            await network.shutdown()
            control.stop()
            throw error
        }
    }

    private init(
        _ member: ClusterMember,
        _ network: InternodeNetwork,
        _ gate: ClusterGate,
        _ control: ThreadExecutor,
        _ resolver: SeedResolver,
        foundsAlone: Bool,
        _ notice: @escaping @Sendable (String) -> Void
    ) {
        self.member = member
        self.network = network
        self.gate = gate
        self.control = control
        self.resolver = resolver
        self.foundsAlone = foundsAlone
        self.notice = notice
    }

    // MARK: Certificates

    /// Looks now and then whether there are new certificates.
    ///
    /// - Parameter told: what stood against them at the last look.
    private func lookForCertificates(after told: String) {
        control.schedule(after: Self.certificatePace) { [weak self] in
            guard let self else { return }
            var failure = ""
            do {
                _ = try takeCertificates()
            } catch {
                failure = "\(error)"
                if failure != told {
                    LogLevel.error.write("Cannot load the new certificates; keeping the old ones: \(failure)", to: notice)
                }
            }
            lookForCertificates(after: failure)
        }
    }

    private func takeCertificates() throws -> Bool? {
        let isNew = try network.reloadCertificates()
        if isNew == true { LogLevel.info.write("Reloaded the certificates; new internode connections use them", to: notice) }
        if isNew == true, let warning = network.certificateWarning { notice(warning) }
        return isNew
    }

    /// Takes new certificates at once.
    ///
    /// - Returns: whether there were any; nil if connections between nodes are open.
    /// - Throws: what stands against them; the old ones stay.
    func reloadCertificates() async throws -> Bool? {
        try await withCheckedThrowingContinuation { continuation in
            control.execute { [self] in continuation.resume(with: Result { try takeCertificates() }) }
        }
    }

    /// Waits until the node owns its tokens. Its clients are told of the other nodes, and of changes of the schema that were
    /// made there.
    func ready(telling clients: ServedClients) async {
        member.onEvent { clients.tell(Event($0)) }
        member.onSchemaChange { edits, old in
            var new: Schema = old
            for edit in edits { new.apply(edit, version: old.version) }
            clients.tell(SchemaNotice.notices(of: edits, after: old), to: SchemaAudience(before: old, after: new))
        }
        let view = member.coordinator.view
        let state = view.node(view.local)?.state
        if state == nil && !foundsAlone || state == .registered || state == .joining {
            // That may take hours.
            LogLevel.info.write(
                "Joining the cluster: clients are served once the data is streamed; 'tholos admin netstats' shows progress",
                to: notice
            )
        }
        await completion { done in member.whenReady { done(()) } }
        // Once it is ready, its password file may be deleted.
        await completion { done in control.execute { [gate] in gate.enterKey { done(()) } } }
    }

    /// Tells the others that this node goes, and stops.
    func stop() async {
        await withCheckedContinuation { continuation in
            // The requests that others have sent before they heard of it are still answered.
            let delay: UInt64 = member.coordinator.view.isAlone ? 0 : 200_000_000
            member.stop { [control] in control.schedule(after: delay) { continuation.resume() } }
        }
        await network.shutdown()
        resolver.stop()
        control.stop()
    }
}

extension InternodeSettings {
    /// The node's addresses, its cluster's name and its certificates.
    init(_ configuration: Configuration, _ settings: ClusterSettings) throws {
        self.init(address: settings.address, cluster: settings.clusterName)
        listenAddress = try ClusterSettings.listenAddress(configuration)
        certificates = try InternodeCertificates(configuration)
        isTLSOptional = configuration.internodeEncryption == .optional
    }
}

extension InternodeCertificates {
    /// Nil when connections between nodes aren't encrypted.
    ///
    /// - Throws: `ConfigurationProblem` for a file that isn't named.
    init?(_ configuration: Configuration) throws {
        let mode = configuration.internodeEncryption
        guard mode != .none else { return nil }
        func file(_ path: String?, _ setting: String) throws -> String {
            guard let path else { throw ConfigurationProblem("internode_encryption: \(mode.rawValue) needs \(setting)") }
            return path
        }
        self.init(
            certificate: try file(configuration.internodeCertificate, "internode_certificate"),
            key: try file(configuration.internodeKey, "internode_key"),
            authority: try file(configuration.internodeAuthority, "internode_authority")
        )
    }
}

extension CoordinatorOptions {
    init(_ configuration: Configuration) {
        self.init()
        readTimeout = configuration.readRequestTimeout.nanoseconds
        rangeTimeout = configuration.rangeRequestTimeout.nanoseconds
        writeTimeout = configuration.writeRequestTimeout.nanoseconds
        casTimeout = configuration.casContentionTimeout.nanoseconds
        streamThroughput = configuration.streamThroughput << 20
    }
}

extension HintOptions {
    init(_ configuration: Configuration) {
        self.init()
        isEnabled = configuration.keepsHints
        window = configuration.hintWindow.components.seconds
        sizeMax = configuration.hintSizeMax == 0 ? .max : configuration.hintSizeMax
        throughput = configuration.hintThroughput
        queueSizeMax = min(queueSizeMax, MemoryShares(memory: configuration.memory).peerQueues)
    }
}

extension Duration {
    /// The whole in nanoseconds.
    var nanoseconds: UInt64 { UInt64(max(self / .nanoseconds(1), 0)) }
}

extension ClusterSettings {
    /// What a configuration says of a node's cluster; nil without seeds.
    ///
    /// - Parameter notice: told of seeds that nobody knows.
    /// - Throws: `ConfigurationProblem` for a value that can't be.
    init?(_ configuration: Configuration, notice: (String) -> Void) throws {
        guard let seeds = configuration.seeds else { return nil }
        let port = configuration.storagePort
        let client = configuration.broadcastRPCAddress ?? configuration.rpcAddress
        self.init(
            clusterName: configuration.clusterName,
            address: try Self.address(
                configuration.internodeHost,
                port: port,
                configuration.broadcastAddress == nil ? "listen_address" : "broadcast_address"
            ),
            clientAddress: try Self.address(
                client,
                port: configuration.nativeTransportPort,
                configuration.broadcastRPCAddress == nil ? "rpc_address" : "broadcast_rpc_address"
            ),
            location: try NodeLocation(configuration)
        )
        // As of variables that are empty. The node would found a cluster of its own.
        guard !Self.list(seeds).isEmpty else {
            throw ConfigurationProblem(
                "seeds: '\(seeds)' names no node; expected comma-separated host names or addresses, or none"
            )
        }
        let found: SeedList = try Self.seeds(seeds, port: port, of: address)
        self.seeds = found.addresses
        unresolvedSeeds = found.unresolved
        if !found.unresolved.isEmpty { notice("seeds: cannot resolve \(found.unresolved.joined(separator: ", "))") }
        tokenCount = configuration.tokenCount
        acceptsMissedDeletions = configuration.acceptsMissedDeletions
        repairsBySchedule = configuration.autoRepair == .enabled
        if let text = configuration.initialToken { initialTokens = try Self.tokens(text) }
        if let text = configuration.replaceAddress {
            replaces = try Self.address(text, port: port, "replace_address_first_boot")
        }
    }

    /// Where the node listens for other nodes; nil without `broadcast_address`.
    fileprivate static func listenAddress(_ configuration: Configuration) throws -> NodeAddress? {
        guard configuration.broadcastAddress != nil else { return nil }
        let host: String = configuration.listenAddress ?? configuration.rpcAddress
        return try address(host, port: configuration.storagePort, "listen_address", allowsWildcard: true)
    }

    /// The IP address on which a node listens for other nodes; nil without seeds, or if it will not start for that address.
    static func listenHost(_ configuration: Configuration) -> String? {
        guard configuration.seeds != nil else { return nil }
        let host: String = configuration.listenAddress ?? configuration.rpcAddress
        let found: NodeAddress? = try? address(host, port: configuration.storagePort, "listen_address", allowsWildcard: true)
        return found?.ip.withView { InetText.text($0) }
    }

    private static func list(_ text: String) -> [String] {
        text.split(separator: ",").map { $0.trimmingCharacters(in: .whitespaces) }
            .filter { !$0.isEmpty }
    }

    /// The tokens of `initial_token`, in order. What a cluster would refuse is refused here, where its place can be named.
    private static func tokens(_ text: String) throws -> [Token] {
        let tokens = try list(text).map { word in
            guard let value = Int64(word) else {
                throw ConfigurationProblem("initial_token: '\(word)' is not a token; expected a 64-bit integer")
            }
            return Token(value)
        }.sorted()
        guard (1...MetadataLimits.tokensMax).contains(tokens.count) else {
            throw ConfigurationProblem(
                "initial_token: expected 1 to \(MetadataLimits.tokensMax) tokens or none, got \(tokens.count)"
            )
        }
        for (token, next) in zip(tokens, tokens.dropFirst()) where token == next {
            throw ConfigurationProblem("initial_token: \(token) is given twice")
        }
        return tokens
    }

    /// The seeds that are known by name at the moment. A container's name may be gone as long as that doesn't run.
    fileprivate static func seeds(_ text: String, port: Int, of own: NodeAddress) throws -> SeedList {
        var known: [NodeAddress] = []
        var unknown: [String] = []
        for name in list(text) {
            var found = try find(name, port: port, "seeds")
            if found.isEmpty { unknown.append(name) }
            // A machine's own name mostly has a loopback address there: Debian's installer gives it 127.0.1.1.
            if name.contains(where: \.isLetter), !name.hasPrefix("localhost"), own.ip.first != 127 {
                found = found.map { $0.ip.first == 127 ? NodeAddress(ip: own.ip, port: $0.port) : $0 }
            }
            known += found
        }
        return SeedList(known, unresolved: unknown)
    }

    private static func address(_ text: String, port: Int, _ name: String, allowsWildcard: Bool = false) throws -> NodeAddress {
        if let address = try find(text, port: port, name, allowsWildcard: allowsWildcard).first { return address }
        throw ConfigurationProblem("\(name): cannot resolve \(text); expected a host name or an IP address")
    }

    /// `10.0.0.1`, `10.0.0.1:7000`, `::1` or `[::1]:7000`, or a name in their place, which may stand for several nodes; nothing
    /// for one that nobody knows.
    private static func find(_ text: String, port: Int, _ name: String, allowsWildcard: Bool = false) throws -> [NodeAddress] {
        var host = Substring(text)
        var port = port
        if text.hasPrefix("["), let end = text.firstIndex(of: "]") {
            host = text[text.index(after: text.startIndex)..<end]
            let rest = text[text.index(after: end)...]
            if !rest.isEmpty { port = try Self.port(rest.dropFirst(), text, name) }
        } else if text.filter({ $0 == ":" }).count == 1, let colon = text.firstIndex(of: ":") {
            host = text[..<colon]
            port = try Self.port(text[text.index(after: colon)...], text, name)
        }
        let found = HostName.addresses(of: String(host))
        guard allowsWildcard || !found.contains(where: { $0.allSatisfy { $0 == 0 } }) else {
            let advice = name == "rpc_address"
                ? "set broadcast_rpc_address"
                : "use an address that other nodes can reach" + (name == "listen_address" ? ", or set broadcast_address" : "")
            throw ConfigurationProblem("\(name): \(text) is a wildcard address, which nobody can connect to; \(advice)")
        }
        return found.map { NodeAddress(ip: $0, port: UInt16(port)) }
    }

    private static func port(_ text: Substring, _ whole: String, _ name: String) throws -> Int {
        guard let port = UInt16(text), port > 0 else {
            throw ConfigurationProblem("\(name): '\(text)' in '\(whole)' isn't a port from 1 to 65535")
        }
        return Int(port)
    }
}

extension NodeLocation {
    /// Where a configuration says that the node stands, or the file that it names.
    ///
    /// - Throws: `ConfigurationProblem` for a file that can't be used.
    init(_ configuration: Configuration) throws(ConfigurationProblem) {
        guard let file = configuration.rackDCFile else {
            self.init(dataCenter: configuration.dataCenter, rack: configuration.rack)
            return
        }
        guard let bytes = FileManager.default.contents(atPath: file) else {
            throw ConfigurationProblem("rackdc_file: cannot read \(file)")
        }
        do {
            self = try RackProperties(parsing: String(decoding: bytes, as: UTF8.self)).location
        } catch {
            throw ConfigurationProblem("rackdc_file: \(file): \(error)")
        }
    }
}

/// A setting whose value can't be used, in a sentence.
struct ConfigurationProblem: Error, CustomStringConvertible {
    let description: String

    init(_ description: String) { self.description = description }
}

extension Event {
    /// What clients are told of another node.
    init(_ event: ClusterEvent) {
        switch event {
        case .added(let address): self = .topologyChange(.added, Endpoint(address))
        case .removed(let address): self = .topologyChange(.removed, Endpoint(address))
        case .moved(let address): self = .topologyChange(.moved, Endpoint(address))
        case .up(let address): self = .statusChange(.up, Endpoint(address))
        case .down(let address): self = .statusChange(.down, Endpoint(address))
        }
    }
}

extension Endpoint {
    fileprivate init(_ address: NodeAddress) {
        self.init(address: address.ip, port: Int32(address.port))
    }
}

extension TableSchema {
    /// Whether its rows are elsewhere than those of an earlier state, and nothing else has changed.
    fileprivate func wasEmptied(since former: TableSchema) -> Bool {
        id == former.id && storageID != former.storageID && columns == former.columns && indexes == former.indexes
            && options.all.elementsEqual(former.options.all, by: ==)
    }
}

extension SchemaNotice {
    /// What clients are told of edits that another node's client has made to a schema.
    static func notices(of edits: [SchemaEdit], after old: Schema) -> [SchemaNotice] {
        edits.compactMap { edit -> SchemaNotice? in
            switch edit {
            case .putKeyspace(let name, _, _):
                // Only the receipts of a dropped database move, unless their table is changed too.
                let changesTable = edits.contains { if case .putTable = $0 { true } else { false } }
                if old.keyspaces[name]?.dropTime != nil, !changesTable { return nil }
                return SchemaNotice(old.hasKeyspace(name) ? .updated : .created, keyspace: name, target: .keyspace)
            case .dropKeyspace(let name): return SchemaNotice(.dropped, keyspace: name, target: .keyspace)
            case .putTable(let table) where table.databaseDropTime != nil:
                return SchemaNotice(.dropped, keyspace: table.keyspace, target: .keyspace)
            case .putTable(let table) where table.isHiddenFromCQL: return nil
            case .dropTable(let keyspace, let name) where old.table(keyspace, name)?.isHiddenFromCQL == true: return nil
            case .putTable(let table):
                let former = old.table(table.keyspace, table.name)
                // After a TRUNCATE it is what it was: a driver would read the schema for nothing.
                if let former, table.wasEmptied(since: former) { return nil }
                return SchemaNotice(
                    former == nil ? .created : .updated,
                    keyspace: table.keyspace,
                    target: .table(table.name)
                )
            case .dropTable(let keyspace, let name):
                return SchemaNotice(.dropped, keyspace: keyspace, target: .table(name))
            case .putType(let type):
                let isNew = old.keyspaces[type.keyspace]?.types[type.name] == nil
                return SchemaNotice(isNew ? .created : .updated, keyspace: type.keyspace, target: .type(type.name))
            case .dropType(let keyspace, let name):
                return SchemaNotice(.dropped, keyspace: keyspace, target: .type(name))
            case .putLabels, .putRole, .dropRole, .setting: return nil
            }
        }
    }
}
