// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Writes several partitions of collections in a cluster as one record (docs/internals/records.md). It is `LocalCommit` with replicas.
///
///     read and test --> plan the rows --> vote, decide and apply (`RecordDriver`)
///           ^                                   |
///           '------ later rows, fewer parts, other voters
///
/// 1. Each attempt has a new id, and a new one begins only when the last can never be applied.
/// 2. A record's timestamps are above all rows that it has read, whatever the clocks say.
/// 3. A part that leaves its first row as it is vouches for what it has read. So it ends only once all its voters have those rows.
final class RecordCommit {
    /// After so many refusals, a commit that may leave parts out gives up. Its caller then writes them one by one, and takes turns.
    private static let refusalsMax: Int = 3
    private static let partsPerStep: Int = 64
    private static let withdrawalPatience: UInt64 = 1_000_000_000

    private let source: any RecordSource
    private let kind: CommitKind
    private let options: UpdateOptions
    private let proxy: StorageProxy
    private let coordinator: Coordinator
    private let start: (monotonic: UInt64, wall: Int64)
    /// The parts that it still tries to write, in ascending order.
    private var open: [Int]
    private var returned: RecordReading.ReturnedRows = [:]
    /// The parts whose conditions have failed on rows that a majority has seen.
    private var checked: Set<Int> = []
    private var failures: [ReplicaFailure] = []
    private var refusalCount: Int = 0
    /// When it last gave up an attempt that nobody had refused, on the monotonic clock.
    private var withdrawalTime: UInt64?
    /// Whether a voter has lately refused a distant coordinator the only part.
    private(set) var isContended: Bool = false

    init(_ source: any RecordSource, as kind: CommitKind, options: UpdateOptions, _ proxy: StorageProxy, _ coordinator: Coordinator)
    {
        self.source = source
        self.kind = kind
        self.options = options
        self.proxy = proxy
        self.coordinator = coordinator
        let clock: any Clock = proxy.node.environment.clock
        start = (clock.monotonicNanoseconds(), clock.microsecondsSinceEpoch())
        open = Array(0..<source.count)
    }

    private var node: Node { proxy.node }
    private var now: UInt64 { node.environment.clock.monotonicNanoseconds() }

    private var isAllOrNothing: Bool {
        switch kind {
        case .transaction, .whole: true
        case .leading, .each: false
        }
    }

    func run() async -> CommitEnding {
        let end: UInt64 = min(
            start.monotonic + 5 * coordinator.options.casTimeout + UInt64(source.count) * 1_000_000,
            proxy.deadline
        )
        var attempt: Int = 0
        while now < end {
            let failureCount: Int = failures.count
            do throws(ProxyError) {
                if let ending = try await tryOnce() { return ending }
            } catch {
                return .failed(error)
            }
            attempt += 1
            // The first other voter is tried at once.
            if failures.count > max(failureCount, 1) || attempt > 2 * Self.refusalsMax { await proxy.backOff(attempt: attempt) }
        }
        guard let last = failures.last, last.failure.reason != .timeout, now < proxy.deadline else {
            return .failed(.paxos(.timeout(received: 0, required: 1, contended: refusalCount)))
        }
        return .failed(.paxos(.failure(received: 0, required: 1, failures: [last])))
    }

    /// Nil if another attempt should follow.
    private func tryOnce() async throws(ProxyError) -> CommitEnding? {
        var places: RecordPlaces = RecordPlaces(coordinator.view)
        guard !places.view.isAlone else { return .declined }
        let readings: [RecordReading] = try await read(open, &places)
        let unmet: [RecordReading.Part] = readings.flatMap { $0.parts.filter { !$0.holds } }.sorted { $0.position < $1.position }
        if let first = unmet.first {
            if open.count == 1 || isAllOrNothing, let refusal = unmet.lazy.compactMap(\.refusal).first { throw refusal }
            // This node's rows may be old, or missing. A batch that stops too early is only slower.
            let doubtful: [Int] = unmet.filter {
                $0.refusal == nil && !checked.contains($0.position) && (isAllOrNothing || !$0.isOwned)
            }.map(\.position)
            if doubtful.first == first.position { return try await check(Set(doubtful), readings, places) }
            guard leaveOut(unmet.map(\.position)) else { return .conflict }
        }
        let time: Int64 = firstTimestamp(above: readings.lazy.flatMap(\.parts).reduce(0) { max($0, $1.latest) })
        let isOpen: [Bool] =
            open.count == source.count ? [] : open.reduce(into: Array(repeating: false, count: source.count)) { $0[$1] = true }
        let shares: RecordShares = try await plan(readings, places, at: time) { isOpen.isEmpty || isOpen[$0] }
        let report: RecordDriver.Report = try await drive(shares, readings, places, at: time)
        switch report.outcome {
        case .aborted: return try await react(to: report)
        case .unknown where node.environment.planted.contains(.abortAfterProposal): return nil
        case .unknown: return .unknown(.paxos(.unknown(received: report.progress.received, required: report.progress.required)))
        case .committed(let decision, let isConfirmed):
            let (received, required): (Int, Int) = report.progress
            guard await repair(report.behind, shares) else {
                return shares.writes ? .unknown(.paxos(.unknown(received: received, required: required))) : nil
            }
            let last: Int = open[open.count - 1]
            var written: CommitEnding.Written = CommitEnding.Written(
                count: last + 1,
                time: timestamp(at: last, from: time) + decision.shift
            )
            written.skipped = open.count == last + 1 ? [] : (0..<last).filter { !isOpen[$0] }
            written.shift = decision.shift
            if !isConfirmed { written.unconfirmed = .paxos(.appliedUnconfirmed(received: received, required: required)) }
            return .committed(written)
        }
    }

    // MARK: Plans

    private func read(
        _ positions: [Int],
        _ places: inout RecordPlaces,
        keepsRows: Bool = false
    ) async throws(ProxyError) -> [RecordReading] {
        let shares: [ShardShare] = node.shares(byTokensOf: positions) { source.latch(at: $0).token }
        var readings: [RecordReading] = []
        for share in shares {
            let reading: RecordReading = RecordReading(
                source,
                returned,
                on: share.shard,
                proxy,
                fencesIndexes: options.fencesIndexes,
                keepsRows: keepsRows
            )
            reading.parts.reserveCapacity(share.indices.count)
            for position in share.indices {
                guard let place = places.place(of: source.latch(at: position).token, in: source.table(at: position).keyspace) else {
                    throw .tableDropped
                }
                reading.parts.append(RecordReading.Part(position: position, place: place, isOwned: places.places[place].isOwned))
            }
            readings.append(reading)
        }
        guard !source.needsAbsence else {
            for reading in readings { reading.assumeAbsence() }
            return readings
        }
        let failure: ProxyError? = await completion { [readings] done in
            let read: Countdown<ProxyError> = Countdown(shares.count, done: done)
            shares.visit { share in readings.first { $0.shard === share.shard }?.start { read.finish($0) } }
        }
        if let failure { throw failure }
        return readings
    }

    private func firstTimestamp(above latest: Int64) -> Int64 {
        let present: Int64 = node.clock.limiting(node.writeClock.next())
        return max(isTracked ? max(node.clock.now() + 1, present) : present, min(latest, .max - 2 - Int64(source.count)) + 1)
    }

    private func timestamp(at position: Int, from first: Int64) -> Int64 { options.isOrdered ? first + Int64(position) : first }

    /// The tables that it latches.
    private lazy var tables: [TableSchema] = (0..<source.count).reduce(into: []) { tables, position in
        let table: TableSchema = source.table(at: position)
        if table !== tables.last, !tables.contains(where: { $0.storageID == table.storageID }) { tables.append(table) }
    }

    private lazy var isTracked: Bool = {
        let schema: Schema = node.schema
        return tables.contains {
            $0.name != TableSchema.receiptsName && schema.table($0.keyspace, TrackedKeyspace.locksName) != nil
        }
    }()

    /// Collects the tests and the rows of some parts.
    ///
    /// - Parameter time: nil for a check, which has no rows.
    private func plan(
        _ readings: [RecordReading],
        _ places: RecordPlaces,
        at time: Int64?,
        includes: (Int) -> Bool
    ) async throws(ProxyError) -> RecordShares {
        var shares: RecordShares = RecordShares()
        var stepCount: Int = 0
        for reading in readings {
            for (place, replicas) in places.places.lazy.map(\.replicas).enumerated() {
                var rest: ArraySlice<RecordReading.Part> = reading.parts.filter { $0.place == place && includes($0.position) }[...]
                while !rest.isEmpty {
                    if stepCount >= Self.partsPerStep { await Task.yield() }
                    let parts: ArraySlice<RecordReading.Part> = rest.prefix(
                        source.turnLength(of: rest.prefix(Self.partsPerStep).map(\.position)[...])
                    )
                    stepCount = stepCount % Self.partsPerStep + parts.count
                    rest = rest[parts.endIndex...]
                    var piece: RecordShares.Piece = RecordShares.Piece(replicas: replicas, positions: parts.map(\.position))
                    piece.tests.reserveCapacity(parts.reduce(0) { $0 + $1.range.count })
                    for part in parts { piece.tests += reading.tests.view[part.range].buffer }
                    if let time { piece.mutation = source.mutation(of: piece.positions[...]) { timestamp(at: $0, from: time) } }
                    // The coordinator's entry in the log has the rows twice if it decides alone.
                    let limit: Int = StoreOptions.documentMutationSizeMax / 2
                    guard piece.mutation.count <= limit else { throw .write(.tooLarge(size: piece.mutation.count, limit: limit)) }
                    shares.add(piece)
                    if !source.needsAbsence, !shares.keepsRows { shares.keepsRows = keepsRows(piece) }
                }
            }
        }
        return shares
    }

    private func keepsRows(_ piece: RecordShares.Piece) -> Bool {
        var written: [Latches.Name] = []
        try? MutationReader.forEachEntry(of: piece.mutation) { table, key, _ in
            written.append(Latches.Name(table: table, token: Key.token(of: key)))
        }
        return !piece.positions.allSatisfy { written.contains(source.latch(at: $0)) }
    }

    // MARK: Attempts

    private func drive(
        _ shares: RecordShares,
        _ readings: [RecordReading],
        _ places: RecordPlaces,
        at time: Int64
    ) async throws(ProxyError) -> RecordDriver.Report {
        let view: ClusterView = places.view
        let used: [RecordPlaces.Place] = places.places.filter { place in shares.pieces.contains { $0.replicas == place.replicas } }
        let groups: [[NodeID]] = used.flatMap(\.groups)
        guard let voters = coordinator.voters(of: groups, in: view, failed: failures, isDeletion: kind.isDeletion || !shares.writes)
        else {
            throw shortage(in: groups)
        }
        // Its replicas decide, and a coordinator that votes must be one of them.
        let isVoter: Bool = voters.contains(view.local)
        let candidates: [RecordReading] = readings.filter { $0.shard.executor.isCurrent } + readings
        var home: RecordReading.Part = readings[0].parts[0]
        for reading in candidates {
            let part: RecordReading.Part? = reading.parts.first { part in
                let place: RecordPlaces.Place = places.places[part.place]
                return used.contains { $0.groups == place.groups } && (!isVoter || place.groups.joined().contains(view.local))
            }
            guard let part else { continue }
            home = part
            break
        }
        let header: RecordHeader = header(
            home: home.position,
            deciders: places.places[home.place].groups,
            voters: voters,
            readings,
            at: time
        )
        var terms: RecordDriver.Terms = RecordDriver.Terms(
            deadline: proxy.deadline,
            commitTimeout: options.commitTimeout,
            start: start,
            groups: groups
        )
        if !shares.writes { terms.options.insert(.isCheck) }
        if shares.keepsRows { terms.options.insert(.keepsRows) }
        if kind.isDeletion { terms.options.insert(.isDeletion) }
        if source.needsAbsence { terms.options.insert(.omitsRows) }
        terms.isTracked = isTracked
        terms.lastTime = shares.pieces.reduce(time) { max($0, TrackedKeyspace.latestTimestamp(in: $1.mutation, of: tables[0])) }
        let replicas: RecordMachine.Quorum = RecordMachine.Quorum(groups)
        let machine: RecordMachine = RecordMachine(
            committing: header,
            on: replicas,
            isCheck: !shares.writes,
            needsAll: options.commit == .all
        )
        let report: RecordDriver.Report = await RecordDriver(machine, header, shares, terms, view, coordinator).run()
        isContended = isContended || report.isContended
        return report
    }

    private func header(
        home: Int,
        deciders: [[NodeID]],
        voters: [NodeID],
        _ readings: [RecordReading],
        at time: Int64
    ) -> RecordHeader {
        var priorTimes: [Int64] = Array(repeating: 0, count: tables.count)
        for part in readings.lazy.flatMap(\.parts) where part.latest > 0 {
            let id: UUID = source.table(at: part.position).storageID
            if let index = tables.firstIndex(where: { $0.storageID == id }) {
                priorTimes[index] = max(priorTimes[index], part.latest)
            }
        }
        let isTransaction: Bool = if case .transaction = kind { true } else { false }
        return RecordHeader(
            unique: UUID(random: node.environment.random.next(), node.environment.random.next()),
            home: row(at: home).key.withView { Key.partition(of: $0).array },
            coordinator: coordinator.local,
            time: time,
            age: kind.age,
            isTransaction: isTransaction,
            deciders: deciders,
            voters: voters,
            tables: tables.map(\.storageID),
            priorTimes: priorTimes
        )
    }

    /// Why some group has no majority that can vote.
    private func shortage(in groups: [[NodeID]]) -> ProxyError {
        func isUp(_ id: NodeID) -> Bool { id == coordinator.local || coordinator.peers.isReachable(id) }
        if let group = groups.first(where: { $0.count(where: isUp) <= $0.count / 2 }) {
            return .paxos(.unavailable(required: group.count / 2 + 1, alive: group.count(where: isUp)))
        }
        let lasting: [ReplicaFailure] = failures.filter(\.failure.isLasting)
        let group: [NodeID] = groups.first { $0.contains { id in lasting.contains { $0.id == id } } } ?? groups[0]
        let fitCount: Int = group.count { id in isUp(id) && !lasting.contains { $0.id == id } }
        return .paxos(.failure(received: min(fitCount, group.count / 2), required: group.count / 2 + 1, failures: lasting))
    }

    /// Asks a majority whether it has later rows for the parts whose conditions have failed.
    private func check(
        _ positions: Set<Int>,
        _ readings: [RecordReading],
        _ places: RecordPlaces
    ) async throws(ProxyError) -> CommitEnding? {
        let shares: RecordShares = try await plan(readings, places, at: nil, includes: positions.contains)
        let report: RecordDriver.Report = try await drive(shares, readings, places, at: 0)
        guard report.outcome == .aborted else {
            checked.formUnion(positions)
            return isAllOrNothing ? .conflict : nil
        }
        return try await react(to: report, isCheck: true)
    }

    /// Prepares the next attempt after one that was aborted, or else returns the ending.
    private func react(to report: RecordDriver.Report, isCheck: Bool = false) async throws(ProxyError) -> CommitEnding? {
        for failure in report.failures {
            if failure.failure.reason == .staleSchema { throw .staleSchema }
            if failure.failure.reason == .incompatibleSchema { throw .tableDropped }
            if failure.failure.reason != .staleEpoch { failures.append(failure) }
        }
        if let (message, address) = report.news {
            await completion { done in coordinator.messenger.retry(message, from: address, owner: node.homeShard) { done(()) } }
        }
        var lost: [Int] = []
        var unsettled: [Int] = []
        for refusal in report.refusals {
            switch refusal.cause {
            case .olderLatch, .youngerLatch: lost.append(refusal.part)
            case .unsettled: unsettled.append(refusal.part)
            case .laterRows:
                if source.needsAbsence { lost.append(refusal.part) }
                try keep(refusal.rows, at: refusal.part)
            }
        }
        if !unsettled.isEmpty { try await proxy.settlePaxos(at: Set(unsettled).sorted().map(row)) }
        if report.refusals.isEmpty, !isCheck { withdrawalTime = now }
        guard unsettled.count < report.refusals.count else { return nil }
        guard !mayMeetOwnLatches(report) else {
            await proxy.backOff(attempt: .max)
            return nil
        }
        if case .transaction = kind, !isCheck, report.refusals.contains(where: { $0.cause == .olderLatch }) { return .conflict }
        // A large commit learns of later rows a part at a time.
        if !isAllOrNothing, !isCheck { refusalCount += 1 }
        return refusalCount <= Self.refusalsMax && (lost.isEmpty || leaveOut(lost)) ? nil : .busy
    }

    /// A slow voter keeps the latches of a withdrawn attempt until its disk has answered.
    private func mayMeetOwnLatches(_ report: RecordDriver.Report) -> Bool {
        withdrawalTime.map { now < $0 + Self.withdrawalPatience } == true
            && report.refusals.allSatisfy { $0.cause == .youngerLatch }
    }

    private func row(at position: Int) -> RowKey {
        var scratch: ByteWriter = ByteWriter(capacity: 0)
        var key: [UInt8] = []
        source.forEachRow(at: position, scratch: &scratch) { if key.isEmpty { key = $1.array } }
        return RowKey(source.table(at: position), key)
    }

    private func keep(_ rows: [[UInt8]], at position: Int) throws(ProxyError) {
        guard !rows.isEmpty else { return }
        guard let known = returned[position], known.count == rows.count else { return returned[position] = rows }
        do throws(StorageError) {
            returned[position] = try zip(rows, known).map { (row, old) throws(StorageError) in
                try old.withView { (old) throws(StorageError) in try RecordReading.merge(row, old, of: source.table(at: position)) }
            }
        } catch {
            throw .storage(error)
        }
    }

    /// Goes on without some parts, as the kind allows. Returns false if nothing is left to write.
    private func leaveOut(_ positions: [Int]) -> Bool {
        switch kind {
        case .transaction, .whole: return false
        case .leading: open.removeAll { [first = positions.min() ?? .max] in $0 >= first }
        case .each: open.removeAll(where: Set(positions).contains)
        }
        return !open.isEmpty
    }

    /// Gives voters the rows that they lack of the parts which have not replaced them (invariant 3). Returns whether they have them.
    private func repair(_ behind: [(voter: NodeID, positions: [Int])], _ shares: RecordShares) async -> Bool {
        guard !behind.isEmpty, !node.environment.planted.contains(.skipReadRepair) else { return true }
        var written: Set<TablePartition> = []
        for piece in shares.pieces {
            try? MutationReader.forEachEntry(of: piece.mutation) { table, key, _ in written.insert(TablePartition(table, key.array))
            }
        }
        for (voter, positions) in behind {
            let kept: [Int] = positions.filter { position in
                let row: RowKey = row(at: position)
                return !written.contains(TablePartition(row.table.storageID, row.key))
            }
            guard !kept.isEmpty else { continue }
            var places: RecordPlaces = RecordPlaces(coordinator.view)
            guard let readings = try? await read(kept, &places, keepsRows: true),
                readings.allSatisfy({ $0.parts.allSatisfy { $0.refusal == nil } })
            else { return false }
            let mutation: [UInt8] = readings.flatMap { reading in reading.parts.flatMap { reading.copies[$0.position] ?? [] } }
            let count: Int = await completion { done in
                coordinator.deliver(mutation, to: [voter], owner: node.homeShard) { count, _ in done(count) }
            }
            guard count == 1 else { return false }
        }
        return true
    }
}
