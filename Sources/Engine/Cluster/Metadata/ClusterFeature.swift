// SPDX-License-Identifier: Apache-2.0

package import Model

/// A generation of messages and formats.
///
/// A binary understands every level up to its own. A cluster uses a level once all of its members understand it and none holds it
/// back. A level never falls.
package struct FeatureLevel: Hashable, Comparable, Sendable {
    package let rawValue: UInt64

    package init(rawValue: UInt64) { self.rawValue = rawValue }

    /// Release d41f2f23.
    package static let tables: FeatureLevel = FeatureLevel(rawValue: 1)
    /// Release 098ab25c.
    package static let documents: FeatureLevel = FeatureLevel(rawValue: 2)
    /// Release 0.2.0, the first whose metadata log records the level.
    package static let replicationChanges: FeatureLevel = FeatureLevel(rawValue: 3)
    /// Release 0.3.0, whose protocols go on with a majority of the replicas.
    package static let majorities: FeatureLevel = FeatureLevel(rawValue: 4)
    /// Release 0.4.0, which guards data against wrong clocks, long absences and missed schema changes.
    package static let safeguards: FeatureLevel = FeatureLevel(rawValue: 5)
    /// Release 0.5.0, which keeps answers exact beside concurrent writes.
    package static let exactAnswers: FeatureLevel = FeatureLevel(rawValue: 6)
    /// Release 0.6.0, whose nodes tell each other whether they are fit to serve, and who has missed a write.
    package static let fitness: FeatureLevel = FeatureLevel(rawValue: 7)
    /// Release 0.7.0, which moves data as files.
    package static let fileTransfers: FeatureLevel = FeatureLevel(rawValue: 8)
    /// Release 0.8.0, in which what changes nothing displaces no write.
    package static let fairTurns: FeatureLevel = FeatureLevel(rawValue: 9)
    /// This binary's level.
    package static let current: FeatureLevel = .fairTurns

    package static func < (a: FeatureLevel, b: FeatureLevel) -> Bool { a.rawValue < b.rawValue }
}

/// A capability that nodes below some level cannot understand.
///
/// Ask `isEnabled` before using one, and compare no levels. The raw value names it in error messages.
package enum ClusterFeature: String, Sendable {
    case collections = "document collections"
    case chainedRounds = "chained rounds of Paxos"
    case mixedBatches = "batched rounds of Paxos for transactions, and commits without a copy"
    case sharedRounds = "closes, releases and promises that share other rounds, and lists of open writes"
    case confirmations = "confirming writes to the replicas that have promised them"
    case turns = "taking turns at contended rows"
    case forwardedWrites = "forwarding writes within a data center"
    case roles = "roles and users"
    case documentRoles = "SCRAM-SHA-1, custom roles and the roles clusterMonitor, clusterAdmin, backup and restore"
    case columnMasks = "column masks"
    case illFormedStrings = "strings that are not valid UTF-8"
    case readdedColumns = "adding a dropped column again"
    case tableLineage = "records of a table's predecessors"
    case partitionRateLimits = "partition rate limits"
    case vectorIndexes = "vector indexes"
    case replicationChanges = "changing the replication of a keyspace"
    case firstReplicas = "giving replicas to a keyspace that has none"
    case readDigests = "digests of index pages and of versions"
    case trimmedReads = "answers without tombstones and unselected columns"
    case keyLists = "reads of many keys in one message"
    case readLists = "reads of many key ranges in one message"
    case writeMarks = "asking other nodes whether a collection has changed"
    case scanSeries = "index scans that go on from their last position"
    case writeIntents = "write intents of open transactions on other nodes"
    case replicaScans = "counts and filters of index scans on replicas"
    case clockOffsets = "comparing the nodes' wall clocks"
    case clusterSettings = "cluster-wide settings"
    case nodeReports = "the figures of other nodes"
    case cappedCollections = "capped collections"
    case collationRebuilds = "rebuilding indexes after an ICU change"
    case restoreEvents = "restore --replace"
    case exactRestores = "definitions and write times in histories, and snapshots of a whole cluster"
    case pendingIndexes = "rolling back a unique index whose claims are complete"
    case guessedInserts = "unique inserts without a prior read"
    case deletionsOnFullDisks = "conditional deletes on a full disk"
    case transactions = "transactions, snapshot reads and change streams"
    case historyDeltas = "histories of differences"
    case streamStarts = "marking watched databases, and holding writes for a first change stream"
    case encryptedSchemas = "encrypt and encryptMetadata in $jsonSchema"
    case paxosSurveys = "unique indexes and first transactions while a node is down"
    case transactionalDefinitions = "undoing the definitions of aborted transactions, and index builds that wait for other nodes"
    case upsertLocks = "locks for upserts through different nodes"
    case colocation = "colocated keyspaces"
    case largeGroups = "snapshots while a large transaction takes its locks"
    case collectionSnapshots = "snapshots of collections at DROP KEYSPACE"
    case storageReports = "the sizes and snapshots of tables on other nodes"
    case schemaTurns = "taking turns at schema changes"
    case upsertEqualities = "locks for upserts by the equalities of their filters"
    case missedWriteReports = "reporting the writes that a first change stream has missed"
    case timeSeries = "time series collections"
    case measurementIDIndexes = "indexes on the _id of a time series"
    case cappedRecordIDs = "capped collections whose indexes keep insertion order"
    case insertionOrder = "collections that keep insertion order"
    case scanWindows = "windows of ids in the scans of replicas"
    case rowAddresses = "addresses of rows in postings"
    case transferUnits = "streaming in units"
    case unitLoads = "loading files into the replicas"
    case fragments = "fragments of bulk messages"
    case digestLists = "comparing many digests in one message"
    case repairMarks = "marks of repaired files"
    case emptyDataCenters = "removing the last node of a data center that has replicas"
    case preferredPrimaries = "preferring the primary in the data center with most replicas"
    case distantTurns = "turns at contended rows across data centers"
    case unorderedDigests = "digests of scans that do not depend on the order of shards"
    case recordedLevels = "the feature level in the cluster's metadata"
    case replicaCounts = "counts of rows on replicas"
    case trackedAbsences = "keeping the tombstones that an absent node has missed"
    case backupRounds = "version 2 of a backup's rounds"
    case replayReports = "gossip about the writes that a node has replayed"
    case journalGaps = "gaps in the write journal"
    case journalConfirmations = "confirming the entries of the write journal"
    case droppedHintRepairs = "repairs after dropped hints"
    case failingDiskGossip = "gossip about a failing disk"
    case uncountedRefusals = "refusals of increments that say that nothing was counted"
    case scanSnapshots = "snapshots in the index scans of replicas"
    case segmentMarkers = "markers of the commit log's segments"
    case fitnessReports = "reports of a node's fitness to serve"
    case missedWriteGossip = "gossip about the replicas that needed a hint"
    case clockRaises = "raising the clocks of replicas before a causal read"
    case peeks = "serial reads without a promise"
    case repairTurns = "turns among the repairs of a range"
    case orderByData = "an order of answers that the data chooses"
    case backupChecks = "checks of files and tables for a backup or restore on other nodes"
    case companions = "companion files with the postings of new indexes"
    case scanStages = "stages and projections within the scans of replicas"
    case commandReceipts = "one receipt for the unchanged documents of a command"
    case columnCodec = "the column codec (ColumnCompressor)"
    case wordIndexes = "search indexes for text, and fulltext indexes"
    case reversedParts = "reading several parts of a partition backward in one message"

    package var level: FeatureLevel {
        switch self {
        case .recordedLevels, .replicaCounts: .replicationChanges
        case .trackedAbsences: .safeguards
        case .backupRounds, .replayReports, .journalGaps, .journalConfirmations, .droppedHintRepairs: .exactAnswers
        case .failingDiskGossip, .uncountedRefusals, .scanSnapshots, .segmentMarkers: .exactAnswers
        case .fitnessReports, .missedWriteGossip, .clockRaises: .fitness
        case .transferUnits, .unitLoads, .fragments, .digestLists, .repairMarks: .fileTransfers
        case .emptyDataCenters, .preferredPrimaries, .distantTurns, .unorderedDigests: .fileTransfers
        case .peeks, .repairTurns, .orderByData, .backupChecks, .companions, .scanStages, .commandReceipts: .fairTurns
        case .columnCodec, .wordIndexes, .reversedParts: .fairTurns
        case .historyDeltas: .majorities
        case .paxosSurveys, .mixedBatches, .turns: .majorities
        case .sharedRounds, .confirmations: .safeguards
        case .chainedRounds, .readDigests: .replicationChanges
        case .trimmedReads: .safeguards
        case .keyLists, .replicaScans: .majorities
        case .firstReplicas: .safeguards
        case .illFormedStrings, .readLists: .exactAnswers
        case .largeGroups: .exactAnswers
        case .clockOffsets, .restoreEvents: .majorities
        case .writeMarks, .scanSeries: .safeguards
        case .tableLineage: .safeguards
        case .streamStarts, .encryptedSchemas: .exactAnswers
        case .documentRoles: .replicationChanges
        case .pendingIndexes, .writeIntents: .majorities
        case .transactionalDefinitions, .upsertLocks: .exactAnswers
        case .schemaTurns, .upsertEqualities, .missedWriteReports: .fitness
        case .exactRestores: .safeguards
        case .colocation: .exactAnswers
        case .collectionSnapshots, .storageReports: .fitness
        case .timeSeries, .insertionOrder: .fitness
        case .measurementIDIndexes, .cappedRecordIDs: .fileTransfers
        case .scanWindows, .rowAddresses: .fitness
        case .collections, .roles, .columnMasks, .readdedColumns, .partitionRateLimits, .vectorIndexes: .documents
        case .forwardedWrites: .safeguards
        case .clusterSettings, .nodeReports: .replicationChanges
        case .replicationChanges, .deletionsOnFullDisks, .transactions: .replicationChanges
        case .cappedCollections, .collationRebuilds, .guessedInserts: .replicationChanges
        }
    }
}

extension TableSchema {
    /// Whether it is a history that gets records of version 2. Such a history has a second index.
    package var keepsDeltas: Bool { indexes.count > 1 && collection != nil && name == "$history" }

    /// Whether it is a capped collection whose documents have their positions as record ids.
    package var hasPositionsAsRecordIDs: Bool {
        collection != nil && indexes.contains { $0.options[IndexSchema.recordIDsOption] != nil }
    }
}

extension IndexSchema {
    /// Marks the index of positions in such a collection.
    package static let recordIDsOption: String = "record_ids"
    /// Marks a secondary index on `_id` alone, which earlier releases would take for `_id_`.
    package static let ordinaryIDOption: String = "ordinary_id"
}

extension ClusterMetadata {
    package func isEnabled(_ feature: ClusterFeature) -> Bool { featureLevel >= feature.level }

    /// The feature with the highest level that some edits need; nil if every release understands them.
    package func feature(neededBy edits: [SchemaEdit]) -> ClusterFeature? {
        edits.compactMap(feature(neededBy:)).max { $0.level < $1.level }
    }

    private func feature(neededBy edit: SchemaEdit) -> ClusterFeature? {
        switch edit {
        case .putKeyspace(let name, let replication, _):
            if replication.colocation != nil { return .colocation }
            guard movesRows(of: name, to: replication), let keyspace = schema.keyspaces[name] else { return nil }
            let source = effectiveReplication(of: keyspace)
            let change = ReplicationChange(keyspace: name, source: source, target: replication, movement: epoch)
            let needsSenders = replication != keyspace.replication && !ReplicaDelta(change, nodes: nodes).senders.isEmpty
            return needsSenders ? .firstReplicas : .replicationChanges
        case .putRole(let role): return role.formatVersion > 1 ? .documentRoles : .roles
        case .dropRole: return .roles
        case .setting: return .clusterSettings
        case .putTable(let table):
            if table.asksForColumns { return .columnCodec }
            if table.indexes.contains(where: \.isWordIndex) { return .wordIndexes }
            if table.hasPositionsAsRecordIDs { return .cappedRecordIDs }
            if table.isTimeSeries {
                return table.indexes.contains { $0.options[IndexSchema.ordinaryIDOption] != nil }
                    ? .measurementIDIndexes : .timeSeries
            }
            if table.keepsInsertionOrder { return .insertionOrder }
            if table.keepsDeltas { return .historyDeltas }
            if table.collection != nil, table.name == LockRecord.tableName { return .transactions }
            if table.isCapped { return .cappedCollections }
            if table.collection != nil || table.folderName != table.name { return .collections }
            if !table.masks.isEmpty { return .columnMasks }
            if table.dropTimes.affectsReads { return .readdedColumns }
            if !table.options.partitionRateLimit.isEmpty { return .partitionRateLimits }
            return table.indexes.contains { VectorIndexSettings($0, of: table) != nil } ? .vectorIndexes : nil
        case .dropKeyspace, .dropTable, .putType, .dropType: return nil
        }
    }

    /// The level that the cluster uses already.
    ///
    /// Releases 0.1.0 record none, so their schema has to show it.
    package var levelInUse: FeatureLevel { max(featureLevel, feature(neededBy: schema.edits)?.level ?? .tables) }

    /// The nodes that must support a feature before it is used, whether they are up or down.
    package var members: [NodeRecord] { nodes.filter { $0.state != .left } }

    /// - Parameter supporters: the members that the proposer has checked; an older node may have registered since.
    mutating func raiseFeatureLevel(to level: FeatureLevel, supporters: [NodeID]) throws(MetadataRefusal) {
        guard level <= .current else { throw .tooMany("feature levels", limit: Int(FeatureLevel.current.rawValue)) }
        if let unchecked = members.first(where: { !supporters.contains($0.id) }) { throw .versionUnknown(unchecked.id) }
        featureLevel = max(featureLevel, level)
    }
}
