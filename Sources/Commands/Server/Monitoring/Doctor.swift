// SPDX-License-Identifier: Apache-2.0

import Access
import AdminProtocol
internal import Admission
import CQL
internal import Cluster
internal import ControlPlane
internal import Documents
import Model
internal import Node
import Storage
internal import TextFormat

/// Finds the current problems that a node can see, for `tholos admin doctor` and the console.
///
/// Its sentences name tables, and keys only to a role that may read them. The thresholds are those of
/// conf/tholos-alerts.yml.
struct Doctor {
    private static let diskFreeMin: Double = 0.1
    private static let backlogMax: Double = 0.5
    private static let partitionSizeMax: Int = 100 << 20
    /// Gossip spreads a new schema version in less.
    private static let schemaMilliseconds: Int = 3000

    private(set) var problems: [ProblemList.Problem] = []

    /// The problems that follow from the figures alone.
    init(_ state: NodeCondition, repairsBySchedule: Bool = true) {
        checkPeers(state)
        checkHintBacklogs(state)
        checkPausedStreams(state)
        checkHeldTombstones(state, repairsBySchedule: repairsBySchedule)
        for finding in state.leftovers { check(finding) }
        checkClock(of: "this node", offset: state.clockOffset)
        for peer in state.peers {
            checkClock(of: "node \(peer.record.address)", offset: state.peerClockOffsets[peer.record.id] ?? 0)
        }
        checkDisk(state)
        checkDamage(state)
        checkBackgroundWork(state)
        checkTables(state)
    }

    static func examine(_ context: AdminContext, for privileges: Privileges) async -> ProblemList {
        let state: NodeCondition = await NodeCondition(context)
        let doctor = Doctor(state, repairsBySchedule: context.node.member?.repairsBySchedule != false)
        guard state.isStalled || state.shards.contains(where: { $0.commitLogFailure != nil }) else {
            return await examine(context, state, doctor, for: privileges)
        }
        // The other checks may wait for the disk.
        let partial = ProblemList(
            problems: doctor.sortedProblems,
            notes: ["Some checks were skipped, because the disk does not answer"]
        )
        if state.isStalled { return partial }
        return await context.unlessHanging(partial) { $0 = await examine(context, state, doctor, for: privileges) } ?? partial
    }

    private var sortedProblems: [ProblemList.Problem] {
        problems.filter { $0.severity == .critical } + problems.filter { $0.severity != .critical }
    }

    private static func examine(
        _ context: AdminContext,
        _ state: NodeCondition,
        _ begun: Doctor,
        for privileges: Privileges
    ) async -> ProblemList {
        var doctor = begun
        doctor.checkAvailability(context.node)
        await doctor.checkService(context)
        await doctor.checkHistories(context)
        await doctor.checkLastCopySnapshots(context.node)
        doctor.checkInternodeEncryption(state, context)
        doctor.checkCertificates(context.monitoring.certificates.expiries, now: context.node.environment.clock.secondsSinceEpoch())
        let securityNotes = doctor.checkSecurity(context.monitoring)
        await doctor.checkFutureRows(context.node, for: privileges)
        doctor.checkExpiryLag(context.node)
        doctor.checkRestores(in: context.node.schema)
        doctor.checkImports(in: context.node.schema)
        doctor.checkLostRows(context.node)
        if let disk = state.disk, let view = context.node.coordinator?.view {
            let sizes = state.tables.map { ($0.schema.keyspace, $0.metrics.data.size) }
            doctor.checkColocated(
                Dictionary(sizes, uniquingKeysWith: +).filter { view.wouldShrinkIfSpread($0.key) },
                free: disk.free
            )
        }
        doctor.checkWriteJournal(context.node)
        await doctor.checkSchema(state, context)
        let featureLevel = await FeatureLevelFacts(context.node)
        doctor.checkViews(in: context.node.schema)
        let compressionNotes = await notesOfCompression(context.node, state)
        return ProblemList(
            problems: doctor.sortedProblems,
            // A hold is no problem: scripts wait for a clean result between the nodes of a rolling upgrade.
            notes: (featureLevel.isHeld ? [featureLevel.summary] : []) + context.followedBackup.uncovered
                + notesOfFailureDomains(context.node) + notesOfHeldTimeouts(state) + securityNotes
                + notesOfMachine(context.node, state) + compressionNotes + notesOfTextIndexes(state)
        )
    }

    mutating func add(_ kind: String, _ severity: ProblemList.Severity, _ text: String, _ advice: String) {
        problems.append(ProblemList.Problem(kind: kind, severity: severity, text: text, advice: advice))
    }

    mutating func amend(at place: Int, text: String, advice: String) {
        let old: ProblemList.Problem = problems[place]
        problems[place] = ProblemList.Problem(
            kind: old.kind,
            severity: old.severity,
            text: old.text + text,
            advice: old.advice + advice
        )
    }

    private mutating func checkPeers(_ state: NodeCondition) {
        for peer in state.peers where !peer.isUp {
            let hints: String = peer.hintBytes > 0 ? " This node holds \(Self.size(peer.hintBytes)) of hints for it." : ""
            add(
                "node_down",
                .critical,
                "Node \(peer.record.address) is down.\(hints)",
                "Start it, or check the network. If it is lost for good, run 'tholos admin removenode \(peer.record.id)'."
                    + " See 'When a node is down' in docs/cluster.md."
            )
        }
        for peer in state.peers where peer.isUp && peer.fitness == .diskFailing {
            add(
                "peer_disk_failing",
                .critical,
                "Node \(peer.record.address) cannot store writes, because its disk fails or hangs.",
                "Read its log and check its disk. It returns when the disk works again; if the disk is lost, replace the node."
            )
        }
        for peer in state.peers where peer.isUp && peer.fitness == .diskFull {
            add(
                "peer_disk_full",
                .critical,
                "The disk of node \(peer.record.address) is full, so it takes only deletions.",
                "Run 'tholos admin doctor' there. See 'A bad disk' in docs/troubleshooting.md."
            )
        }
        if state.repairs.overdue > 0 {
            add(
                "repair_overdue",
                .warning,
                "Repair is overdue for \(Self.count(state.repairs.overdue, "token range")), so replicas may differ.",
                "Bring all nodes up, then run 'tholos admin repair' on this node."
                    + " See 'How a node catches up' in docs/cluster.md."
            )
        }
    }

    /// - Parameter offset: from the nodes' median, in microseconds.
    private mutating func checkClock(of node: String, offset: Int64) {
        guard abs(offset) > HybridClock.offsetMax else { return }
        let tenths: Int64 = (abs(offset) + 50_000) / 100_000
        add(
            "clock_offset",
            .critical,
            "The clock of \(node) is \(tenths / 10).\(tenths % 10) s \(offset > 0 ? "ahead of" : "behind") the other nodes'.",
            "Synchronize it with NTP. Until then, CQL writes may hide later ones, and TTLs end at different times."
                + " See 'A wrong clock' in docs/troubleshooting.md."
        )
    }

    private mutating func checkDisk(_ state: NodeCondition) {
        let advice: String =
            "Enlarge the disk, delete rows and run 'tholos admin compact', or move snapshots to another disk:"
            + " 'tholos admin listsnapshots' shows their sizes."
            + " Keep any named late-writes-…, whose rows the node is copying."
            + " See 'Free disk space' in docs/monitoring.md."
        if state.admissions.contains(where: \.isDiskFull) {
            add("disk_full", .critical, "The disk is full, so this node refuses all writes but deletions.", advice)
        } else if let disk = state.disk, Double(disk.free) < Double(disk.size) * Self.diskFreeMin {
            add(
                "disk_filling",
                .warning,
                "The disk is nearly full: \(Self.size(disk.free)) of \(Self.size(disk.size)) are free.",
                advice
            )
        }
        if state.isStalled {
            add("disk_hanging", .critical, "The thread that writes the cluster log and hints does not answer.", "Check the disk.")
        }
        if let failure = state.shards.lazy.compactMap(\.commitLogFailure).first {
            add(
                "commit_log_failed",
                .critical,
                "Writes fail because of the commit log: \(failure).",
                "Check the disk. Writes resume when it works again, without a restart."
            )
        }
    }

    private mutating func checkRestores(in schema: Schema) {
        for table in schema.tables where table.options.extensions[TableSchema.restoreMark] != nil && !table.name.hasPrefix("$") {
            add(
                "restore_incomplete",
                .warning,
                "Table \(table.qualifiedName) belongs to a restore that is running or was interrupted.",
                "If it was interrupted, run the same 'tholos admin restore' again"
                    + (TableSchema.isStaging(name: table.name) ? ", or drop this table." : ".")
            )
        }
    }

    private mutating func checkImports(in schema: Schema) {
        for table in schema.tables where ImportStaging.isName(table.name) {
            add(
                "import_incomplete",
                .warning,
                "\(table.qualifiedName) belongs to a 'tholos import --replace' that is running or was killed.",
                "If it was killed, run it again, and drop this table or collection."
            )
        }
    }

    private mutating func checkViews(in schema: Schema) {
        for view in schema.tables {
            guard let id = view.view?.base, let base = schema.table(id: id) else { continue }
            var causes: [String] = []
            if !view.options.lineage.padsKeys, view.partitionKey.contains(where: \.type.hasUserType) {
                causes.append("a type in its partition key has gained a field")
            }
            if !view.options.lineage.ranksTies, ViewProjection(base: base, view: view)?.needsRanks == true {
                causes.append("writes with TTLs have equal timestamps")
            }
            if causes.isEmpty { continue }
            add(
                "view_outdated",
                .warning,
                "View \(view.qualifiedName) has the format of releases before 0.4.0, and can have wrong rows if "
                    + causes.joined(separator: ", or if ") + ".",
                "Save the output of DESCRIBE MATERIALIZED VIEW, drop the view, and run that output. The base table is not affected."
            )
        }
    }

    private mutating func checkDamage(_ state: NodeCondition) {
        for (schema, files) in state.damagedTables {
            add(
                "damage",
                .critical,
                "Table \(schema.qualifiedName) has \(Self.count(files, "damaged SSTable")); some reads may fail.",
                "Check the disk. If the table has other replicas, run \(Self.scrubCommand(schema)) and then repair --full."
                    + " Otherwise add --dry-run, which changes nothing and lists the keys to take from a backup."
                    + " See 'Damaged SSTables' in docs/troubleshooting.md."
            )
        }
    }

    private mutating func checkBackgroundWork(_ state: NodeCondition) {
        if state.shards.contains(where: { $0.backgroundFailure != nil }) {
            add(
                "background_failure",
                .critical,
                "A flush or compaction has failed.",
                "The node's log has the cause. Once that is fixed, the node retries."
            )
        }
        if state.shards.contains(where: { $0.backlog.memory > Self.backlogMax }) {
            add(
                "flush_behind",
                .warning,
                "Flushes are behind, so writes are being delayed.",
                "Write less, use a faster disk, or add nodes."
            )
        }
        if case let behind = state.tables.filter({ $0.metrics.compactionBacklog >= Self.backlogMax }), !behind.isEmpty {
            add(
                "compaction_behind",
                .warning,
                "Compaction is behind in \(Self.names(behind)), so writes are being delayed.",
                "See 'tholos admin compactionstats'. Raise the limit with setcompactionthroughput, write less, or add nodes."
            )
        }
        if case let disabled = state.tables.filter(\.metrics.isCompactionDisabled), !disabled.isEmpty {
            add(
                "compaction_disabled",
                .warning,
                "Automatic compaction is disabled for \(Self.names(disabled)), so SSTables pile up.",
                "Run 'tholos admin enableautocompaction'."
            )
        }
    }

    private mutating func checkTables(_ state: NodeCondition) {
        let large: [NodeCondition.Table] = state.tables.filter { table in
            table.metrics.data.files.values.contains {
                $0.statistics.largestPartitions.first?.byteCount ?? 0 > Self.partitionSizeMax
            }
        }
        guard !large.isEmpty else { return }
        add(
            "large_partition",
            .warning,
            "Partitions of more than \(Self.size(Self.partitionSizeMax)) are in \(Self.names(large)).",
            "'tholos admin toppartitions -a LARGEST' names them. Split them by adding a column to the partition key."
        )
    }

    private mutating func checkService(_ context: AdminContext) async {
        switch context.unreadiness {
        // A full disk has a finding of its own.
        case nil, .diskFull: break
        case .diskFailing:
            let advice = "Check the disk. See 'A bad disk' in docs/troubleshooting.md."
            add("not_ready", .critical, "This node cannot store writes or metadata, and has closed its client ports.", advice)
        case .starting:
            add(
                "not_ready",
                .warning,
                "This node is starting or joining, and serves no clients yet.",
                "'tholos admin netstats' shows its progress."
            )
        case .cutOff:
            let advice = "Check the network and the other nodes. See 'When a node is cut off' in docs/troubleshooting.md."
            add("not_ready", .critical, "This node is cut off from its cluster.", advice)
        case .superseded:
            let advice = "Follow its log. See 'A second cluster' in docs/troubleshooting.md."
            add("not_ready", .critical, "This node belongs to a second cluster that was founded by mistake.", advice)
        case .oldFolder:
            // It hears nobody, so it cannot tell who is down.
            problems.removeAll { $0.kind == "node_down" }
            let advice =
                "Start it with its current folder or an empty one. See 'An old copy of a folder' in docs/troubleshooting.md."
            add("not_ready", .critical, "This node was started from an older copy of its data folder.", advice)
        case .noDocumentPort:
            let text = "This node serves no MongoDB clients: \(context.clients.documentFault?.message ?? "see its log")."
            add("not_ready", .critical, text, "Correct document_address, and restart the node.")
        case .drained: add("not_ready", .warning, "This node is drained and refuses writes.", "Restart it.")
        case .disabled: add("not_ready", .warning, "This node's client ports are disabled.", "Run 'tholos admin enablebinary'.")
        case .ended: add("not_ready", .warning, "This node has left the cluster or is stopping.", "Stop it, and use another node.")
        }
        if case let open = context.openBreakerCount, open > 0 {
            add(
                "circuit_breaker_open",
                .warning,
                "Circuit breakers refuse \(Self.count(open, "statement")) that failed repeatedly.",
                "'tholos admin listbreakers' shows them. Fix the statements, then run resetbreakers."
            )
        }
        for problem in context.documents.collationProblems {
            let kind: String = problem.hasDuplicates ? "index_duplicates" : "index_outdated"
            let advice = "\(problem.advice) See 'A new version of ICU' in docs/troubleshooting.md."
            add(kind, problem.isCritical ? .critical : .warning, problem.text, advice)
        }
        for warning in context.documents.replicationWarnings {
            let fact: Substring = warning[..<(warning.lastIndex(of: ";") ?? warning.endIndex)]
            let isChosen: Bool = warning.hasSuffix("ALTER KEYSPACE")
            let advice =
                isChosen
                ? "Raise its replication factor with ALTER KEYSPACE." : "Keep all nodes up, with room for the new replicas."
            add("under_replicated", .warning, "The \(fact).", advice)
        }
    }

    /// Versions differ for a moment after every schema change, so only a lasting difference is a problem.
    private mutating func checkSchema(_ state: NodeCondition, _ context: AdminContext) async {
        guard let coordinator = context.node.coordinator, state.peers.contains(where: { $0.otherSchema != nil }) else { return }
        await context.wait(milliseconds: Self.schemaMilliseconds)
        for peer in NodeCondition.peers(of: coordinator, hints: nil) where peer.otherSchema != nil {
            guard state.peers.contains(where: { $0.record.id == peer.record.id && $0.otherSchema == peer.otherSchema }) else {
                continue
            }
            add(
                "schema_disagreement",
                .warning,
                "Node \(peer.record.address) has another schema version than this node.",
                "'tholos admin describecluster' shows the versions. Read the log of the node that differs, and restart it."
            )
        }
    }

    // MARK: Wording

    private static func count(_ number: Int, _ noun: String) -> String { "\(number) \(noun)\(number == 1 ? "" : "s")" }

    static func size(_ bytes: Int) -> String {
        bytes >= 10 << 30 ? "\(bytes >> 30) GiB" : bytes >= 10 << 20 ? "\(bytes >> 20) MiB" : "\((bytes + 1023) >> 10) KiB"
    }

    static func names(_ tables: [NodeCondition.Table]) -> String {
        tables.prefix(3).map(\.schema.qualifiedName).joined(separator: ", ")
            + (tables.count > 3 ? " and \(count(tables.count - 3, "more table"))" : "")
    }

    /// The keyspace and table for a command line.
    private static func scrubCommand(_ table: TableSchema) -> String {
        ShellWords.cited("tholos admin scrub", [table.keyspace, table.name])
    }
}

extension NodeCondition {
    /// The tables with damaged or unreadable SSTables, and how many each has.
    var damagedTables: [(schema: TableSchema, files: Int)] {
        let damaged: Set<UInt64> = Set(damages.map(\.fileNumber))
        return tables.compactMap { table in
            let files: Int = table.metrics.data.unreadableFiles.union(table.metrics.data.files.keys.filter(damaged.contains)).count
            return files == 0 ? nil : (table.schema, files)
        }
    }
}

extension AdminContext {
    var openBreakerCount: Int { documents.admissionControl.breakers.all.count { $0.1.probeAt != nil } }
}
