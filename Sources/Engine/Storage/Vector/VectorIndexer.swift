// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model
internal import Synchronization

/// Keeps the segments and graphs of a table in step with its SSTables and indexes.
///
/// A table has one load and one graph build at a time in each shard, so that a new file does not wait for a long build.
/// Use it on the shard's executor.
struct VectorIndexer: Sendable {
    /// In nanoseconds.
    private static let tickInterval: UInt64 = 1_000_000_000
    private static let retryInterval: UInt64 = 60_000_000_000

    private let store: ShardStore
    private let table: TableStore
    private let state: TableVectors

    /// Call it whenever the table's SSTables or indexes have changed.
    static func update(_ table: TableStore, in store: ShardStore) {
        if table.vectors == nil, store.has(table), table.schema.indexes.contains(where: table.schema.isVectorIndex) {
            table.vectors = TableVectors(memory: store.files.vectorMemory, limit: store.options.vectorMemory)
        }
        if let state = table.vectors { VectorIndexer(store: store, table: table, state: state).update() }
    }

    private func update() {
        let indexes: [IndexSchema] = store.has(table) ? table.schema.indexes.filter(table.schema.isVectorIndex) : []
        state.readers = [:]
        var live: [FileVectors] = []
        for index in indexes {
            state.readers[index.id] = reader(of: index)
            if state.readers[index.id] != nil { live += table.sstables.map { state.entry(index, $0) } }
        }
        let kept: Set<ObjectIdentifier> = Set(live.map { ObjectIdentifier($0) })
        let gone = state.files.filter { !kept.contains(ObjectIdentifier($0.value)) }
        for (place, file) in gone.sorted(by: { ($0.key.file, $0.key.index) < ($1.key.file, $1.key.index) }) {
            state.files[place] = nil
            file.gone.set()
            if !file.isWorkedOn { removeGraph(of: file) }
        }
        if indexes.isEmpty { table.vectors = nil }
        guard store.log != nil, !store.isClosed else { return }
        // An earlier tick would race with the recovery, which does not run on the executor.
        if !exchange(&state.isTicking, with: true) { scheduleTick() }
        let now: UInt64 = store.environment.clock.monotonicNanoseconds()
        let room: Int = state.memoryLimit - state.memory.byteCount
        let ready: [FileVectors] = live.filter {
            !$0.isFinished && !$0.isWorkedOn && $0.retryTime <= now && $0.lackingBytes <= room
        }
        if !state.isLoading, let file = ready.first(where: { $0.own == nil }) { load(file) }
        // A graph of a file that is being compacted would soon be of no use.
        let unlinked: [FileVectors] = ready.filter { $0.own != nil }
        let next: FileVectors? = unlinked.first { !table.busy.contains($0.reader.fileNumber) } ?? unlinked.first
        if !state.isLinking, let next { link(next) }
    }

    private func reader(of index: IndexSchema) -> VectorReader? {
        VectorReader(index, of: table.schema, extractors: table.extractors)
    }

    private func graphPath(of file: FileVectors) -> String {
        TableFiles.graphPath(of: file.reader.path, index: file.index.id, shard: store.index)
    }

    private func removeGraph(of file: FileVectors) {
        let (path, fileSystem): (String, any FileSystem) = (graphPath(of: file), store.environment.fileSystem)
        store.backgroundJobs += 1
        store.environment.flushing.execute { [store] in
            try? fileSystem.remove(path)
            store.executor.execute { store.finishBackgroundJob() }
        }
    }

    // MARK: Jobs

    @Sendable private func reserve(_ byteCount: Int) -> VectorMemory.Reservation? {
        state.memory.reserve(byteCount, limit: state.memoryLimit)
    }

    private func load(_ file: FileVectors) {
        guard let reader = reader(of: file.index) else { return }
        let job: SegmentLoad = SegmentLoad(file.reader, tokens: store.tokenRanges, reader: reader, reserve: reserve)
        state.isLoading = true
        run(on: file, step: { job.step() }, ended: { state.isLoading = false })
    }

    private func link(_ file: FileVectors) {
        guard let segment = file.own else { return }
        let identity: UInt64 = file.reader.statistics.identity
        let job: GraphBuild = GraphBuild(
            segment,
            path: graphPath(of: file),
            identity: identity,
            files: store.files,
            reserve: reserve
        )
        state.isLinking = true
        run(on: file, step: { job.step() }, ended: { state.isLinking = false })
    }

    private func run(on file: FileVectors, step: @escaping @Sendable () -> VectorStep, ended: @escaping @Sendable () -> Void) {
        let task: BackgroundTask = store.makeTask(.indexBuild, on: table, sstables: 1, total: file.reader.count)
        store.files.tasks.begin(task)
        store.backgroundJobs += 1
        file.isWorkedOn = true
        runSteps(on: file, task, step) { result in
            store.executor.execute {
                file.isWorkedOn = false
                ended()
                if file.gone.isSet { removeGraph(of: file) } else if let result { take(result, for: file) }
                // This starts the next job, before tools see this one end.
                store.publishIndexes(table)
                store.files.tasks.end(task.id)
                store.finishBackgroundJob()
            }
        }
    }

    /// Ends with nil if the work is no longer wanted.
    private func runSteps(
        on file: FileVectors,
        _ task: BackgroundTask,
        _ step: @escaping @Sendable () -> VectorStep,
        done: @escaping @Sendable (VectorStep?) -> Void
    ) {
        // Searches that lack the graph would leave no time to a build of low priority.
        let pool: any Executor =
            state.isSearched.load(ordering: .relaxed) ? store.environment.catchingUp : store.environment.compacting
        pool.execute {
            guard !file.gone.isSet, !store.stopping.isSet else { return done(nil) }
            let result: VectorStep = step()
            guard case .progress(let share) = result else { return done(result) }
            store.files.tasks.advance(task.id, to: Int(min(share, 1) * Double(task.total)))
            runSteps(on: file, task, step, done: done)
        }
    }

    private func take(_ result: VectorStep, for file: FileVectors) {
        let name: String = "the vector index \(file.index.name) of \(table.schema.keyspace).\(table.schema.name)"
        file.lackingBytes = 0
        switch result {
        case .progress: break
        case .loaded(let segment):
            file.own = segment
            if file.isFinished || !file.standIns.contains(where: { $0.graph != nil }) { file.standIns = [] }
        case .linked(let graph):
            file.own?.graph = graph
            file.standIns = []
        case .noRoom where state.files.values.contains { !$0.standIns.isEmpty }:
            // The next attempt has their memory.
            for other in state.files.values { other.standIns = [] }
        case .noRoom(let byteCount):
            file.lackingBytes = byteCount
            guard !state.hasWarned else { return }
            state.hasWarned = true
            store.files.tasks.tell(
                "Shard \(store.index): \(name) needs \(byteCount >> 20 + 1) MiB more than is left of vector_index_memory"
                    + " (\(state.memoryLimit >> 20) MiB). Its searches stay correct but are slower; raise the setting"
            )
        case .failed(let reason):
            file.retryTime = store.environment.clock.monotonicNanoseconds() + Self.retryInterval
            store.files.tasks.tell("Shard \(store.index): the build of \(name) failed and will be retried: \(reason)")
        }
    }

    // MARK: Ticks

    private func scheduleTick() {
        guard store.options.compactsAutomatically else { return }
        store.executor.schedule(after: Self.tickInterval) {
            guard table.vectors === state, !store.isClosed else { return }
            if !store.has(table) || state.files.values.contains(where: { !$0.isFinished && !$0.isWorkedOn }) { update() }
            flushIfWorthIt()
            scheduleTick()
        }
    }

    /// Every search scans all vectors of a memtable.
    ///
    /// So one with many is flushed when writes pause, or one with very many when
    /// it is searched.
    private func flushIfWorthIt() {
        let byteCount: Int = table.active?.vectors?.byteCount ?? 0
        let isIdle: Bool = byteCount == state.lastMemtableBytes
        let isSearched: Bool = state.isSearched.exchange(false, ordering: .relaxed)
        state.lastMemtableBytes = byteCount
        let small: Int = 4 * VectorSegment.smallElementCount
        guard isIdle ? byteCount >= small : isSearched && byteCount >= 8 * small, table.flushing.isEmpty, store.log != nil,
            store.has(table)
        else { return }
        store.rotate(table)
        store.startFlush(table)
    }
}
