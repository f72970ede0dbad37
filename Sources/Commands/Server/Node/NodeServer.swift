// SPDX-License-Identifier: Apache-2.0

internal import Assembly
import CQL
import CQLProtocol
internal import ControlPlane
internal import Documents
internal import Environment
import Model
package import Node
internal import Reactor
import Storage
internal import TextFormat
import Transport

/// A running node with its listeners.
package final class NodeServer: Sendable {
    private let database: Database
    package var node: Node { database.node }
    private let loops: LoopGroup
    private let pools: [ThreadPoolExecutor]
    private let security: SecurityThreads
    private let clients: ServedClients
    private let cluster: ClusterPart?
    private let admin: HTTPServer?
    private let reports: ClusterReports
    /// In nanoseconds.
    private let quiesceTimeout: UInt64
    /// The port of the CQL listener.
    package let cqlPort: Int
    /// The port on which a client's own port chooses the shard; nil if there is none.
    package let shardAwarePort: Int?

    private init(
        database: Database,
        loops: LoopGroup,
        pools: [ThreadPoolExecutor],
        security: SecurityThreads,
        clients: ServedClients,
        cql: CQLServer,
        cluster: ClusterPart?,
        admin: HTTPServer?,
        reports: ClusterReports,
        quiesceTimeout: UInt64
    ) {
        self.quiesceTimeout = quiesceTimeout
        self.cluster = cluster
        self.database = database
        self.loops = loops
        self.pools = pools
        self.security = security
        self.clients = clients
        self.admin = admin
        self.reports = reports
        cqlPort = cql.port
        shardAwarePort = cql.shardAwarePort
    }

    /// The port for MongoDB clients; nil while there is none.
    package var documentPort: Int? { clients.documentPort }

    /// The port on which `tholos admin` is answered; nil if there is none.
    package var adminPort: Int? { admin?.port }

    /// How many compactions run at once: one a core, and at least two, so that small ones need not wait for
    /// a large one.
    private static func compactors(_ configuration: Configuration, _ processorCount: Int) -> Int {
        configuration.concurrentCompactors ?? min(max(2, processorCount), 64)
    }

    /// Opens the data folder, joins the cluster and starts the listeners, whose ports are kept from the beginning.
    ///
    /// - Parameter notice: told of what the start has found, and of what goes on in the node and among the nodes, in sentences.
    package static func start(
        _ configuration: Configuration,
        processorCount: Int,
        log: NodeLog? = nil,
        notice: @escaping @Sendable (String) -> Void = { _ in }
    ) async throws -> NodeServer {
        let replicaSet: ReplicaSetStatus? = try ReplicaSetStatus(configuration)
        let ports = try HeldPorts(configuration)
        let shardCount = configuration.shardCount ?? ProcessLimits.shardCount(processors: processorCount)
        let descriptors = try DescriptorBudget(
            limit: ProcessLimits.descriptorCount,
            shardCount: shardCount,
            isClustered: configuration.seeds != nil
        )
        let loops = try LoopGroup(shards: shardCount)
        let (environment, pools) = environment(configuration, descriptors, shardCount: shardCount, processorCount: processorCount)
        let longCommands = (0..<shardCount).map(longCommandThread)
        let clients = ServedClients()
        let process = ServerProcess(configuration, processorCount: processorCount)
        let notice: @Sendable (String) -> Void = { line in
            process.log.append(line, clock: environment.clock)
            notice(line)
        }
        for finding in configuration.securityFindings { notice(finding.line) }
        let tls = try ServerTLS.start(configuration, environment, notice: notice)
        var languages = languageSettings(configuration, process, descriptors, notice: notice)
        languages.documents.replicaSet = replicaSet
        let live = LiveSettings(configuration, log: log)
        languages.system = { try live.systemContext($0, clients) }
        languages.onSchemaChange = { clients.tell($0, to: $1) }
        let security = SecurityThreads(shardCount: shardCount)
        var options = NodeOptions(configuration, shardCount: shardCount, compactors: compactors(configuration, processorCount))
        (options.servesDrivers, options.security) = (true, security.options(configuration, notice: notice))
        let level = try await UpgradeProbe.run(configuration, environment, on: loops)
        let database = try Database(environment: environment, options: options, executors: loops.executors, settings: languages)
        let node = database.node
        // A node that joins is at work for hours before it is ready.
        tell(of: node, notice)
        let superuser = try InitialSuperuser(configuration, node, notice: notice)
        let cluster = try await ClusterPart.start(
            configuration, node, loops, level: level, superuser: superuser, handshakeLimit: descriptors.handshakes, notice: notice
        )
        let certificates = CertificateReview(clients: tls, nodes: cluster?.network, clock: environment.clock, notice: notice)
        certificates.watch(on: environment.reading)
        live.follow(database)
        if let replicaSet { join(replicaSet, database.documents, clients) }
        let context = AdminContext(
            documents: database.documents,
            system: database.system,
            concurrentCompactors: compactors(configuration, processorCount),
            cluster: cluster,
            clients: clients,
            tls: tls,
            pools: named(pools),
            settings: live,
            monitoring: MonitoringState(configuration, certificates, connections: descriptors.clients, clock: environment.clock),
            turns: ShardTurns(loops, database.documents.admissionControl.running, environment, notice: notice)
        )
        let reports = ClusterReports(context)
        ports.releaseAdmin()
        // It tells how far a node is that joins.
        let admin = try await startAdmin(configuration, context, database, limit: descriptors.adminConnections, notice: notice)
        await cluster?.ready(telling: clients)
        await InitialSuperuser.establish(superuser, configuration, on: node, notice: notice)
        await completion { done in database.start { done(()) } }
        var settings = CQLServerSettings(configuration, node, notice: notice)
        (settings.sharedQuota, settings.tls) = (descriptors.clients, tls)
        ports.releaseClients()
        let cql: CQLServer
        do {
            let handler = RequestHandler(database.cql, context.latencies)
            let documents = DocumentListener(
                configuration,
                database.documents,
                latencies: context.latencies,
                longCommands: longCommands,
                quota: descriptors.clients,
                tls: tls,
                notice: notice
            )
            cql = try await clients.begin(settings, on: loops, handler: handler, documents: documents)
        } catch {
            await admin?.shutdown()
            throw error
        }
        let quiesceTimeout = configuration.shutdownQuiesceTimeout.nanoseconds
        if let member = cluster?.member { serve(clients, as: member, database, quiesceTimeout: quiesceTimeout, notice) }
        return NodeServer(
            database: database,
            loops: loops,
            pools: longCommands + pools,
            security: security,
            clients: clients,
            cql: cql,
            cluster: cluster,
            admin: admin,
            reports: reports,
            quiesceTimeout: quiesceTimeout
        )
    }

    private static func longCommandThread(of shard: Int) -> ThreadPoolExecutor {
        // A command changes threads often, and at a low priority each change would wait for a compaction's whole time slice.
        let thread = ThreadPoolExecutor(threads: 1, name: "long-\(shard)", priority: .normal)
        thread.execute { (Work.homeShard, Work.isLong) = (shard, true) }
        return thread
    }

    private static func languageSettings(
        _ configuration: Configuration,
        _ process: ServerProcess,
        _ descriptors: DescriptorBudget,
        notice: @escaping @Sendable (String) -> Void
    ) -> Database.Settings {
        var languages = Database.Settings(configuration)
        languages.documents.process = process
        languages.documents.notice = notice
        languages.notice = notice
        if configuration.documentTestCommands { notice("document_test_commands is on: clients can make commands fail") }
        if descriptors.clients.limit < process.connectionLimit {
            languages.documents.process.connectionLimit = descriptors.clients.limit
            notice("At most \(descriptors.clients.limit) clients can connect (\(descriptors.clients.origin))")
        }
        return languages
    }

    /// Keeps what drivers are told of the replica set up to date. That of a lone node changes only when it is forced to step down.
    private static func join(_ replicaSet: ReplicaSetStatus, _ documents: DocumentService, _ clients: ServedClients) {
        let announce: @Sendable (ReplicaSetStatus) -> Void = { status in
            documents.update(replicaSet: status)
            clients.wakeMonitors()
        }
        if let member = documents.node.member {
            member.joinReplicaSet(replicaSet, onChange: announce)
            return documents.onStepDown { member.stepDown(for: $0, isForced: $1, done: $2) }
        }
        documents.onStepDown { duration, isForced, done in
            guard isForced else { return done(false) }
            var vacant = replicaSet
            vacant.primary = nil
            announce(vacant)
            documents.node.shards[0].executor.schedule(after: duration) { announce(replicaSet) }
            done(true)
        }
    }

    /// Tells the cluster that this node serves clients, until it leaves.
    private static func serve(
        _ clients: ServedClients,
        as member: ClusterMember,
        _ database: Database,
        quiesceTimeout: UInt64,
        _ notice: @escaping @Sendable (String) -> Void
    ) {
        member.note(isServing: true)
        member.onOutage { [documents = database.documents] outage in
            documents.update(isLastResort: outage == .cutOff || outage == .diskFull)
            clients.wakeMonitors()
            // Its definitions may be old already, so its clients get less time than at a stop.
            clients.set(isWithdrawn: outage == .diskFailing, quiesceTimeout: min(quiesceTimeout, 1_000_000_000)) { isServing, failure in
                member.note(isServing: isServing)
                if let failure { notice("Cannot open the client ports again: \(failure); then run 'tholos admin enablebinary'") }
            }
        }
        // A node that has left coordinates nothing any more, so its clients move away before.
        member.beforeLeaving { [batches = database.batches] done in
            Task {
                _ = await clients.end(quiesceTimeout: quiesceTimeout).value
                batches.replayAll { _ in done() }
            }
        }
        // Its tokens are others' now, and it doesn't hear of changes any more.
        member.whenLeft { clients.end() }
    }

    /// Tells what the start has found in the data folder, and from now on what an operator should know of the node's work.
    private static func tell(of node: Node, _ notice: @escaping @Sendable (String) -> Void) {
        let recovery = node.recovery
        if recovery.replayedRecords > 0 {
            LogLevel.info.write("Replayed \(recovery.replayedRecords) writes (\(recovery.replayedBytes) bytes) from the commit log", to: notice)
        }
        node.quarantine.onDamage { damage in
            guard damage.error.advice != CorruptionError.companionAdvice else {
                return LogLevel.error.write("DAMAGED: \(damage.error)", to: notice)
            }
            let (keyspace, table) = damage.table
            let advice = "\(ShellWords.cited("tholos admin scrub", [keyspace, table])) recovers the readable rows and lists the lost ranges"
            LogLevel.error.write("DAMAGED: \(damage.error); \(advice); see 'Damaged SSTables' in docs/troubleshooting.md", to: notice)
        }
        for tail in recovery.tornTails { notice("Commit log: \(tail)") }
        if !recovery.removedFiles.isEmpty {
            LogLevel.info.write("Removed \(recovery.removedFiles.count) files of interrupted flushes or compactions", to: notice)
        }
        for warning in node.commitLogWarnings + node.orphanWarnings { notice(warning) }
        node.tasks.onNotice(notice)
        if node.options.hasSeeds { node.diskWatch.start(node, notice: notice) }
        for early in node.tasks.earlyNotices { notice(early) }
    }

    /// The node's surroundings, with the threads that it has beside those of its shards.
    private static func environment(
        _ configuration: Configuration,
        _ descriptors: DescriptorBudget,
        shardCount: Int,
        processorCount: Int
    ) -> (environment: Environment, pools: [ThreadPoolExecutor]) {
        let pools = [
            ThreadPoolExecutor(threads: shardCount + 1, priority: .prompt),
            ThreadPoolExecutor(threads: max(1, shardCount / 2)),
            ThreadPoolExecutor(
                threads: NodeServer.compactors(configuration, processorCount),
                name: "compaction",
                priority: .low
            ),
            ThreadPoolExecutor(threads: max(8, shardCount * 4), name: "reading", priority: .prompt),
            ThreadPoolExecutor(threads: max(1, shardCount / 2), name: "flush", priority: .low),
            // The spare threads run the short steps of large commands.
            ThreadPoolExecutor(threads: 1, threadsMax: ComputePool.threadCount + 8, name: "compute", priority: .low),
        ]
        let environment = Environment(
            fileSystem: POSIXFileSystem(closing: pools[2], readableFilesMax: descriptors.readableFiles),
            clock: SystemClock(),
            random: SystemRandom(),
            background: pools[0],
            reading: pools[3],
            catchingUp: pools[1],
            flushing: pools[4],
            compacting: pools[2],
            computing: pools[5]
        )
        return (environment, pools)
    }

    /// Those of the pools that operators see: what flushes and compactions do is told by task.
    private static func named(_ pools: [ThreadPoolExecutor]) -> [NamedPool] {
        [("Log-Syncs", 0), ("Block-Reads", 3), ("Long-Computations", 5)].map { NamedPool(name: $0, threads: pools[$1]) }
    }

    /// The listener for operators, unless it is switched off.
    private static func startAdmin(
        _ configuration: Configuration,
        _ context: AdminContext,
        _ database: Database,
        limit connectionLimit: Int,
        notice: @escaping @Sendable (String) -> Void
    ) async throws -> HTTPServer? {
        guard let port = configuration.wantedAdminPort else { return nil }
        let service = AdminService(context: context)
        let queries = ConsoleQueries(database, clients: context.clients, configuration: configuration)
        let gate = AdminGate(service: service, hosts: HostCheck(configuration), console: ConsoleGate(service: service, queries: queries))
        var settings = HTTPServerSettings()
        settings.host = configuration.adminHost
        settings.port = port
        settings.connectionLimit = connectionLimit
        settings.tls = context.tls
        // A kubelet or a load balancer has no client certificate.
        settings.plainPaths = MonitoringRoutes.probePaths
        // A block of a restore may hold the largest write, in base64 beside its schema.
        let dataLimit = context.node.options.writeSizeMax / 3 * 4 + (16 << 20)
        settings.bodyLimit = { AdminGate.carriesData(path: $0) ? dataLimit : AdminGate.ordinaryBodyLimit }
        settings.bodySpace = max(dataLimit, configuration.nativeTransportRequestSpace ?? .max)
        settings.notice = notice
        return try await HTTPServer.start(settings, name: "tholos admin", gate: gate.screen)
    }

    /// Finishes the requests that are in work, flushes everything and closes the files.
    package func stop() async throws(StorageError) {
        let hasPeers = cluster?.member.coordinator.view.isAlone == false
        // The admin port stays open meanwhile, so that `/ready` says that the node is stopping.
        if hasPeers { _ = await clients.end(quiesceTimeout: quiesceTimeout).value }
        // Commands that wait for a compaction are answered when the node breaks it off.
        await admin?.refuse()
        _ = await clients.end().value
        await database.documents.finishReleases()
        await reports.stop()
        database.stop()
        await cluster?.stop()
        let failure = await database.close()
        // Before the loops, to which a slowed login would return.
        security.hashing.stop()
        await admin?.shutdown()
        await loops.shutdown()
        node.audit.finish()
        security.audit.stop()
        for pool in pools { pool.stop() }
        if let failure { throw failure }
    }
}
