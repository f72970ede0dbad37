// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
package import Model
internal import Storage
import Synchronization

/// Fills new views with the rows that their tables have, on each shard for itself and a few at a time, and goes on where it
/// was after a restart.
///
/// What is written meanwhile reaches the views by itself, in any order with this: rows of views merge.
///
///     DATA/views: of each view the tokens whose rows it has got
package final class ViewBuilder: Sendable {
    /// How far a view is built on this node.
    package struct Progress: Sendable {
        package var isBuilt = false
        /// How many rows it has got since the node started.
        package var rowCount = 0
        /// Up to where, if not all.
        package var lastToken: Token?
        /// The share of the tokens that is done, from 0 to 1.
        package var ratio: Double = 0

        package init() {}
    }

    private struct Run: Hashable {
        let view: UUID
        let shard: Int
    }

    /// What one shard has to do for a view.
    private struct Work: Sendable {
        let run: Run
        let base: UUID
        /// The tokens that count as done in the end, and those of them whose rows are this node's, as far as they are left.
        let tokens: [TokenRange]
        var left: ArraySlice<TokenRange>
        var stepCount = 0
        /// Up to where the first range of `left` is noted as done.
        var passed: Token?
    }

    private struct State {
        /// By the storage ids of the views.
        var done: [UUID: [TokenRange]] = [:]
        var rowCounts: [UUID: Int] = [:]
        var running: Set<Run> = []
        var isStarted = false
        var isStopped = false
    }

    private static let formatVersion: UInt8 = 1
    private static let rowsPerStep = 100
    /// What is done is kept after so many steps.
    private static let stepsPerSave = 100
    private static let retryDelay: UInt64 = 1_000_000_000

    private let state: Mutex<State>
    private let file: CheckedFile
    /// One writes it at a time.
    private let writing = Mutex<Void>(())

    /// What can't be read is built anew, which changes nothing that is there.
    init(_ environment: Environment, dataDirectory: String) {
        file = CheckedFile("\(dataDirectory)/views", environment.fileSystem)
        var state = State()
        _ = file.read { (reader: inout ByteReader) throws(MalformedBytes) in state.done = try Self.decode(&reader) }
        self.state = Mutex(state)
    }

    package func progress(of view: TableSchema) -> Progress {
        state.withLock { state in
            let done = state.done[view.storageID] ?? []
            var progress = Progress()
            progress.isBuilt = TokenRange.subtract([.all], done).isEmpty
            progress.rowCount = state.rowCounts[view.storageID] ?? 0
            progress.lastToken = done.last?.last
            progress.ratio = done.reduce(0) { $0 + Double($1.last.biased - $1.first.biased) } / 0x1p64
            return progress
        }
    }

    /// Begins with what there is, and from now on with each view that is made.
    func start(_ node: Node) {
        state.withLock { $0.isStarted = true }
        look(node)
    }

    func stop() { state.withLock { $0.isStopped = true } }

    private var isStopped: Bool { state.withLock { $0.isStopped } }

    /// Begins with views that aren't built.
    func look(_ node: Node) {
        guard state.withLock({ $0.isStarted && !$0.isStopped }),
            node.materializedViews.tables(in: node.schema).contains(where: { !progress(of: $0).isBuilt })
        else { return }
        for shard in node.shards { shard.executor.execute { [self] in look(node, shard) } }
    }

    private func look(_ node: Node, _ shard: Shard) {
        for view in node.materializedViews.tables(in: shard.schema) {
            guard let base = view.view.flatMap({ shard.schema.table(id: $0.base) }) else { continue }
            let run = Run(view: view.storageID, shard: shard.index)
            let missing = state.withLock { state -> [TokenRange] in
                let done = state.done[view.storageID] ?? []
                let missing = TokenRange.subtract(shard.store.tokenRanges, done)
                return missing.isEmpty || !state.running.insert(run).inserted ? [] : missing
            }
            guard !missing.isEmpty else { continue }
            // What a node has of others' rows is out of date.
            let owned = node.coordinator.flatMap { $0.view.isAlone ? nil : $0.view.rangesWritten(of: view.keyspace) }
            // An interleaved shard passes all its ranges with one cursor.
            let spans = shard.store.spans.common(with: [TokenRange(missing[0].first, missing[missing.count - 1].last)])
            let left = owned.map { spans.common(with: $0) } ?? spans
            step(Work(run: run, base: base.storageID, tokens: missing, left: left[...]), from: nil, node, shard)
        }
    }

    /// Writes some rows to a view. On the shard's executor.
    private func step(_ work: Work, from key: [UInt8]?, _ node: Node, _ shard: Shard) {
        guard !isStopped else { return }
        guard let range = work.left.first else { return finish(work, node) }
        let again = { @Sendable [self] in
            shard.executor.schedule(after: Self.retryDelay) { [self] in step(work, from: key, node, shard) }
        }
        // What they bring is written to no view when it comes. So it has to be there before this goes through the rows.
        guard !shard.store.awaitsSSTables(of: work.base) else { return again() }
        // The same holds for a commit that began before the table had views.
        guard !shard.latches.coversAnyPartition(of: work.base) else { return again() }
        let bounds = KeyBounds(range)
        shard.store.read { () throws(StorageError) in
            try shard.store.rows(
                for: work.run.view,
                of: work.base,
                from: key ?? bounds.lower,
                to: bounds.upper,
                rowsMax: Self.rowsPerStep
            )
        } done: { [self] result in
            guard case .success(let found) = result else { return again() }
            // Gone: the view or its table was dropped or truncated.
            guard let found else { return state.withLock { _ = $0.running.remove(work.run) } }
            // Else a crash could take a row from the table that the view goes on showing, and nobody would know of it.
            shard.store.whenDurable { [self] error in
                guard error == nil else { return again() }
                node.write(found.update, from: shard) { [self] isWritten in
                    guard isWritten else { return again() }
                    let next = note(found.rowCount, found.last, work, range, node)
                    shard.executor.execute { [self] in step(next, from: found.last.map { $0 + [0] }, node, shard) }
                }
            }
        }
    }

    /// Takes note of rows that a view has got; returns what is left.
    private func note(_ rowCount: Int, _ last: [UInt8]?, _ work: Work, _ range: TokenRange, _ node: Node) -> Work {
        var next = work
        next.stepCount += 1
        var done: TokenRange? = range
        if let last {
            // Other partitions may have the last row's token.
            let token = last.withView { Key.token(of: $0) }
            done = range.first < token ? TokenRange(range.first, Token(token.value - 1)) : nil
        } else {
            next.left = next.left.dropFirst()
        }
        state.withLock { state in
            state.rowCounts[work.run.view, default: 0] += rowCount
            if let done {
                let passed = work.tokens.common(with: [TokenRange(next.passed ?? done.first, done.last)])
                for range in passed { state.done[work.run.view, default: []].unite(range) }
            }
        }
        next.passed = last == nil ? nil : done?.last ?? next.passed
        if next.stepCount % Self.stepsPerSave == 0 { save(node) }
        return next
    }

    private func finish(_ work: Work, _ node: Node) {
        state.withLock { state in
            state.running.remove(work.run)
            state.done[work.run.view] = TokenRange.joined(work.tokens + (state.done[work.run.view] ?? []))
        }
        save(node)
    }

    // MARK: The file

    /// What isn't kept is built once more after a restart.
    private func save(_ node: Node) {
        node.environment.background.execute { [self] in
            writing.withLock { _ in
                let schema = node.schema
                let done = state.withLock { state in
                    // Each time that a table is truncated, its views begin anew under other ids.
                    state.done = state.done.filter { schema.table(storageID: $0.key) != nil }
                    state.rowCounts = state.rowCounts.filter { schema.table(storageID: $0.key) != nil }
                    return state.done
                }
                _ = Self.encode(done).withView { file.write($0) }
            }
        }
    }

    private static func encode(_ done: [UUID: [TokenRange]]) -> [UInt8] {
        var contents = ByteWriter(capacity: 256)
        contents.append(formatVersion)
        contents.appendVarint(done.count)
        for (view, ranges) in done.sorted(by: { $0.key < $1.key }) {
            contents.appendUUID(view)
            contents.append(ranges: ranges)
        }
        return contents.array
    }

    private static func decode(_ reader: inout ByteReader) throws(MalformedBytes) -> [UUID: [TokenRange]] {
        guard try reader.readByte() == formatVersion else {
            throw MalformedBytes(offset: 0, expected: "a list of views in format \(formatVersion)")
        }
        var done: [UUID: [TokenRange]] = [:]
        for _ in 0..<(try reader.readCount(max: reader.remaining)) {
            let view = try reader.readUUID()
            done[view] = try reader.readRanges()
        }
        return done
    }
}
