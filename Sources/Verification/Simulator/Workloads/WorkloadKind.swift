// SPDX-License-Identifier: Apache-2.0

/// The workloads that there are.
package enum WorkloadKind: String, Sendable, CaseIterable {
    case conditional
    case writeOrder = "write-order"
    case list
    case register
    case set
    case queue
    case batch
    case schema
    case hints
    case counter
    case view
    case truncate
    case missedChange = "missed-change"
    case counterReset = "counter-reset"
    case document
    case unique
    case retry
    case indexBuild = "index-build"
    case lateAttempt = "late-attempt"
    case query
    case wholeAnswer = "whole-answer"
    case bulk
    case upsert
    case catalog
    case bank
    case append
    case stream
    case commitRetry = "commit-retry"
    case rename
    case capped
    case cqlAppend = "cql-append"
    case cdc
    case session
    case twoDatabases = "two-databases"
    case brokenLink = "broken-link"
    case badDisk = "bad-disk"
    case transfer
    case orderedBatch = "ordered-batch"
    case lease
    case rivalRepair = "rival-repair"
    case tableLoad = "table-load"
    case collectionLoad = "collection-load"
    case companion
    case search
    case page
    case nearest
    case series

    /// The workloads that turn on the history of the keyspace, which changes how every document in it is written.
    package static let transactional: [WorkloadKind] = [.bank, .append, .stream, .commitRetry, .rename, .capped, .cqlAppend, .cdc, .session]

    /// Whether it checks a promise that the previous feature level does not make.
    var needsCurrentLevel: Bool { self == .page }

    /// The work that it must finish again after the faults.
    var goals: [Goal] {
        switch self {
        case .batch, .hints, .retry, .lateAttempt, .bulk, .upsert, .orderedBatch, .rivalRepair: [.write]
        case .conditional, .list, .register, .set, .counter, .view, .document, .unique, .query, .capped, .cdc: [.read, .write]
        case .schema, .indexBuild, .catalog, .collectionLoad: [.write, .schemaChange]
        case .truncate: [.read, .write, .schemaChange]
        case .missedChange, .brokenLink, .badDisk, .transfer: [.write]
        case .counterReset, .twoDatabases, .lease, .tableLoad, .companion, .search, .nearest, .series: [.read, .write]
        case .commitRetry: [.transaction]
        case .writeOrder, .queue, .wholeAnswer, .page: [.read, .write]
        case .append: [.write, .transaction]
        case .bank, .cqlAppend: [.read, .write, .transaction]
        case .session: [.write, .event]
        case .stream: [.write, .transaction, .event]
        case .rename: [.write, .transaction, .event, .schemaChange]
        }
    }

    func make(_ context: WorkloadContext) -> any Workload {
        switch self {
        case .conditional: ConditionalWorkload(context)
        case .list: ListWorkload(context)
        case .register: RegisterWorkload(context)
        case .set: SetWorkload(context)
        case .queue: QueueWorkload(context)
        case .batch: BatchWorkload(context)
        case .schema: SchemaWorkload(context)
        case .hints: HintWorkload(context)
        case .counter: CounterWorkload(context)
        case .view: ViewWorkload(context)
        case .truncate: TruncationWorkload(context)
        case .missedChange: MissedChangeWorkload(context)
        case .counterReset: CounterResetWorkload(context)
        case .document: DocumentWorkload(context)
        case .unique: UniqueIndexWorkload(context)
        case .retry: RetryWorkload(context)
        case .indexBuild: IndexBuildWorkload(context)
        case .lateAttempt: LateAttemptWorkload(context)
        case .query: QueryWorkload(context)
        case .wholeAnswer: WholeAnswerWorkload(context)
        case .bulk: BulkWorkload(context)
        case .upsert: UpsertWorkload(context)
        case .catalog: CatalogWorkload(context)
        case .bank: BankWorkload(context)
        case .append: AppendWorkload(context)
        case .stream: StreamWorkload(context)
        case .commitRetry: CommitRetryWorkload(context)
        case .rename: RenameWorkload(context)
        case .capped: CappedWorkload(context)
        case .cqlAppend: CQLAppendWorkload(context)
        case .cdc, .writeOrder: WriteOrderWorkload(context, kind: self)
        case .session: SessionWorkload(context)
        case .twoDatabases: TwoDatabasesWorkload(context)
        case .brokenLink: BrokenLinkWorkload(context)
        case .badDisk: BadDiskWorkload(context)
        case .transfer: TransferWorkload(context)
        case .orderedBatch: OrderedBatchWorkload(context)
        case .lease: LeaseWorkload(context)
        case .rivalRepair: RivalRepairWorkload(context)
        case .tableLoad: TableLoadWorkload(context)
        case .collectionLoad: CollectionLoadWorkload(context)
        case .companion: CompanionWorkload(context)
        case .search: SearchWorkload(context)
        case .page: PageWorkload(context)
        case .nearest: NearestWorkload(context)
        case .series: SeriesWorkload(context)
        }
    }
}
