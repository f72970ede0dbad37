// SPDX-License-Identifier: Apache-2.0

package import Model

/// A capability that nodes of the previous release cannot understand.
///
/// Ask `isEnabled` before using one, and compare no levels. The raw value names it in error messages.
/// A gate lives for one release: when a new level is added, the cases of the one before are deleted, with what they guard against.
package enum ClusterFeature: String, Sendable {
    case nodeKeys = "keys by which nodes prove themselves to each other"
    case automaticReplication = "auto_replication"
    case sharedReservations = "reserving the documents of a work queue on another node"
    case records = "one vote and one decision for each write of documents"
    case lockWaits = "reads that wait for the locks of a commit"
    case collatedIDs = "an _id that follows the collation of its collection"
    case backupRecording = "recording the writes of tables with transactional_mode for backups"
    case folderMarks = "marks by which peers notice an older copy of a folder"
    case foldedLetters = "indexes that fold all Latin letters to ASCII"
    case commitHolds = "holding back commits for a snapshot of the cluster"
    case copyMarks = "copying a table without the loss of concurrent writes"
    case keptViews = "pages that read each partition from one state of its replicas"
    case foldingAnalyzers = "search indexes with the analyzers of Tholos 0.9.0"
    case exactIntegers = "representation, indexIntegers and indexDoubles in a search index"
    case libraryMarks = "indexes that record their ICU and their stemmer"
    case analyzedIndexes = "index_analyzer"
    case searchFilters = "postings of the filter fields of a vector search index"
    case seriesSummaries = "reports on time series from the summaries of files"
    case collectedSearches = "counting and sorting the matches of a search in its index"
    case viewConditions = "!=, NOT IN and CONTAINS in a materialized view"
    case constraints = "CHECK and NOT NULL"
    case labels = "COMMENT ON and SECURITY LABEL"
    case replicaProjections = "scans whose replicas project the documents"

    package var level: FeatureLevel {
        switch self {
        case .nodeKeys, .automaticReplication, .sharedReservations, .records, .lockWaits: .safeDefaults
        case .collatedIDs, .backupRecording, .folderMarks, .foldedLetters, .commitHolds, .copyMarks, .keptViews: .safeDefaults
        case .foldingAnalyzers, .exactIntegers, .libraryMarks, .analyzedIndexes, .searchFilters: .safeDefaults
        case .viewConditions: .safeDefaults
        case .seriesSummaries, .collectedSearches, .constraints, .labels, .replicaProjections: .safeDefaults
        }
    }

    /// The first feature that some edits need and a level lacks; nil if there is none.
    package static func missing(for edits: [SchemaEdit], at level: FeatureLevel) -> ClusterFeature? {
        level < .current ? edits.lazy.compactMap(needed(by:)).first : nil
    }

    private static func needed(by edit: SchemaEdit) -> ClusterFeature? {
        switch edit {
        case .putKeyspace(_, let replication, _): return replication.isAutomatic ? .automaticReplication : nil
        case .setting(let name, _): return NodeKeys.isEntry(name) ? .nodeKeys : nil
        case .putLabels: return .labels
        case .putTable(let table):
            if table.view?.conditions.contains(where: { $0.test.isNegated || $0.test.isOfElements }) == true {
                return .viewConditions
            }
            if table.hasConstraints { return .constraints }
            if !table.options.labels.isEmpty { return .labels }
            if table.indexes.contains(where: { $0.options[IndexSchema.foldedLettersOption] != nil }) { return .foldedLetters }
            if table.indexes.contains(where: \.isAnalyzed) { return .analyzedIndexes }
            if table.indexes.contains(where: { $0.options[IndexSchema.analysisOption] != nil }) { return .foldingAnalyzers }
            if table.indexes.contains(where: \.isSearchFilter) { return .searchFilters }
            if table.hasCopyMark { return .copyMarks }
            if table.options.isRecordedForBackups { return .backupRecording }
            return table.indexes.contains(where: \.isCollatedID) ? .collatedIDs : nil
        case .dropKeyspace, .dropTable, .putType, .dropType, .putRole, .dropRole: return nil
        }
    }
}

extension ClusterMetadata {
    package func isEnabled(_ feature: ClusterFeature) -> Bool { featureLevel >= feature.level }

    /// The nodes that must support a feature before it is used, whether they are up or down.
    package var members: [NodeRecord] { nodes.filter { $0.state != .left } }

    /// - Parameter supporters: the members that the proposer has checked; an older node may have registered since.
    mutating func raiseFeatureLevel(to level: FeatureLevel, supporters: [NodeID]) throws(MetadataRefusal) {
        guard level <= .current else { throw .tooMany("feature levels", limit: Int(FeatureLevel.current.rawValue)) }
        if let unchecked = members.first(where: { !supporters.contains($0.id) }) { throw .versionUnknown(unchecked.id) }
        featureLevel = max(featureLevel, level)
    }
}
