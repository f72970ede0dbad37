// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import ToolSupport

/// Compares the token ranges of one table in parallel, and reports the rows that still differ when they are read again.
struct TableVerification {
    private typealias Step = (comparison: RowComparison, end: Int64, findings: RowComparison.Findings)

    /// The milliseconds before each further read of a row. Together they outlast the tolerance for its expiry.
    private static let pauses: [UInt64] = [0, 100, 300, 600, 1100]

    var savesState: Bool = true
    var repair: TableRepair?
    private let table: ComparedTable
    /// Names the table and its definition in a file of keys.
    private let fingerprint: Int64
    private let job: CassandraVerification
    private var state: VerificationState
    private var ranges: TokenRanges
    private var limiter: RateLimiter
    private var suspects: [ComparedTable.RowKey] = []
    private var sourceKeys: SourceKeys
    /// What the scan has seen of the source so far, or what the file of keys tells of an earlier scan.
    private var survey: SourceSurvey?
    /// Starts small, because Cassandra does not limit the bytes of a page.
    private var pageSize: Int = 8
    /// Falls when a page is refused, and recovers slowly, since tombstones may fill only a part of the table.
    private var pageSizeMax: Int = 5000
    private var byteCount: Int = 0
    /// The end of the furthest range that is compared.
    private var reachedToken: Int64
    /// Whether each of the latest partitions of `--keys` was small enough to be compared whole.
    private var checkedPartitions: [ComparedTable.RowKey: Bool] = [:]

    /// A repair waits twice for each batch of rows, so it takes fewer and larger ones.
    private var checkpointSeconds: Double { repair == nil ? 2 : 20 }
    private var suspectCountMax: Int { repair == nil ? 100 : 4096 }

    /// Nil unless they are to be saved.
    private var busyCounters: BusyCounters? {
        guard table.hasCounters, job.savedKeys != nil, job.expectsWrites else { return nil }
        return BusyCounters(of: table, in: job.target)
    }

    init(_ table: ComparedTable, fingerprint: Int64, from state: VerificationState, _ job: CassandraVerification) {
        self.table = table
        self.fingerprint = fingerprint
        self.job = job
        sourceKeys = SourceKeys(of: table, job)
        reachedToken = state.token
        self.state = state
        ranges = TokenRanges(state.token ... .max)
        limiter = RateLimiter(rowsPerSecond: job.options.writes.rate, environment: job.migration.environment)
    }

    /// Compares all rows or the listed ones, and returns the state in which the next table begins.
    mutating func run(only listed: ListedKeys?) async throws -> VerificationState {
        let isResumed = state.token != .min
        if !isResumed { try job.savedKeys?.begin(table.name) }
        if let listed { try await compare(listed) } else { try await compareAll() }
        try job.savedKeys?.endTable(fingerprint: fingerprint, survey: isResumed ? nil : survey)
        if let count = repair?.repairedCount, count > 0 {
            job.migration.say("\(table.name): repaired \(Migration.count(count, "row"))")
        }
        state.finishedTableCount += 1
        try checkpoint(at: .min)
        return state
    }

    private mutating func compareAll() async throws {
        survey = SourceSurvey()
        while let start = ranges.start {
            let busy = busyCounters
            try await scan(until: job.migration.seconds + checkpointSeconds)
            let saved = try await settleSuspects()
            guard ranges.start != start else { continue }
            try await busy?.forEachPage(in: start...(ranges.start.map { $0 - 1 } ?? .max)) { [self] in
                try save(busy: $0, except: saved)
            }
            if let next = ranges.start { try checkpoint(at: next) }
        }
    }

    private mutating func compare(_ listed: ListedKeys) async throws {
        survey = listed.survey
        sourceKeys.searchesTable = false
        var keys = listed
        while var batch = try keys.nextBatch(of: table, atMost: suspectCountMax) {
            try sourceKeys.note(batch)
            if table.spreadsDifferences { batch = try await comparePartitions(of: batch) }
            state.rowCount += batch.count
            suspects = table.withStaticKeys(batch)
            let (checked, busy) = (suspects, busyCounters)
            let saved = try await settleSuspects(areUnread: true)
            if let busy { try save(busy: await job.pace.map(checked, busy.keyIfBusy).compactMap(\.self), except: saved) }
            job.migration.show("compared \(Migration.count(state.rowCount, "row")), now \(table.name)")
        }
    }

    /// Returns the keys whose partitions are too large for that.
    private mutating func comparePartitions(of keys: [ComparedTable.RowKey]) async throws -> [ComparedTable.RowKey] {
        let named = Set(keys.map(table.partitionKey))
        // The keys of a partition are close together in the file.
        if checkedPartitions.count > 4096 { checkedPartitions = checkedPartitions.filter { named.contains($0.key) } }
        var seen = Set(checkedPartitions.keys)
        let partitions = keys.map(table.partitionKey).filter { seen.insert($0).inserted }
        for start in stride(from: 0, to: partitions.count, by: job.options.batchesInFlight) {
            let group = Array(partitions[start...].prefix(job.options.batchesInFlight))
            let checks = try await job.pace.map(group) { [table, source = job.source, target = job.target] in
                try await PartitionCheck($0, of: table, source, target)
            }
            for (partition, check) in zip(group, checks) {
                checkedPartitions[partition] = check.isComplete
                await limiter.wait(for: check.rowCount)
                guard check.isComplete else { continue }
                state.rowCount += check.rowCount
                try await add(suspects: check.suspects)
            }
        }
        _ = try await settleSuspects()
        let unchecked = keys.filter { checkedPartitions[table.partitionKey(of: $0)] == false }
        if !unchecked.isEmpty {
            job.migration.remark(
                "warning: \(table.name): in partitions of more than \(Migration.count(PartitionCheck.rowCountMax, "row")), only the "
                    + "saved rows are compared. If a condition on one row decides the writes to others, leave out --keys"
            )
        }
        return unchecked
    }

    /// Saves one key of each partition that has differed, since the difference may have spread before it ended.
    private func save(settled keys: [ComparedTable.RowKey], except saved: [ComparedTable.RowKey]) throws {
        guard table.spreadsDifferences, job.expectsWrites, let file = job.savedKeys else { return }
        var seen = Set(saved.map(table.partitionKey))
        try file.add(keys.filter { seen.insert(table.partitionKey(of: $0)).inserted }, of: table)
    }

    private func save(busy keys: [ComparedTable.RowKey], except saved: Set<ComparedTable.RowKey>) throws {
        let others = keys.filter { !saved.contains($0) }
        guard !others.isEmpty else { return }
        job.migration.remark("\(table.name): also saving the keys of busy counters, which may be equal only by chance")
        try job.savedKeys?.add(others, of: table)
    }

    private mutating func checkpoint(at token: Int64) throws {
        state.token = token
        guard savesState else { return }
        state.keyByteCount = try job.savedKeys?.sync() ?? 0
        do { try state.save(job.report) } catch { job.migration.remark("warning: this run cannot be resumed: \(error)") }
    }

    /// Begins ranges until the deadline, and finishes them all, which a checkpoint needs.
    private mutating func scan(until deadline: Double) async throws {
        try await withThrowingTaskGroup(of: Step.self) { group in
            var openCount = 0
            while true {
                while openCount < job.options.batchesInFlight, job.migration.seconds < deadline, let range = ranges.next() {
                    let comparison = RowComparison(table.statement(for: range), of: table, job.source, job.target)
                    group.addTask(operation: nextStep(of: comparison, end: range.upperBound))
                    openCount += 1
                }
                guard let step = try await group.next() else { return }
                try await record(step)
                if step.comparison.isAtEnd {
                    openCount -= 1
                } else {
                    group.addTask(operation: nextStep(of: step.comparison, end: step.end))
                }
            }
        }
    }

    private func nextStep(of comparison: RowComparison, end: Int64) -> @Sendable () async throws -> Step {
        // Ten pages a second keep the load even.
        let size = max(1, min(pageSize, pageSizeMax, (job.options.writes.rate ?? .max) / 10))
        let findsLatestWrite = repair != nil || job.savedKeys != nil
        return {
            var comparison = comparison
            let findings = try await comparison.step(pageSize: size, findsLatestWrite: findsLatestWrite)
            return (comparison, end, findings)
        }
    }

    private mutating func record(_ step: Step) async throws {
        let count = step.findings.rowCount + step.findings.extraRowCount
        state.rowCount += step.findings.rowCount
        survey?.add(step.findings)
        byteCount += step.findings.byteCount / 2
        pageSizeMax = step.findings.shrunkPageSize ?? min(5000, pageSizeMax + 1 + pageSizeMax / 64)
        pageSize = step.findings.pageSize(after: pageSize, atMost: pageSizeMax)
        if step.comparison.isAtEnd {
            ranges.observe(byteCount: byteCount, upTo: step.end)
            reachedToken = max(reachedToken, step.end)
        }
        let warning = "warning: CQL does not tell the write times and expiry of rows that have only a key: \(table.name)"
        if step.findings.hasRowWithoutValues, !state.warnings.contains(warning) {
            state.warnings.append(warning)
            job.migration.say(warning)
        }
        try await add(suspects: step.findings.suspects)
        let percent = Int(TokenRanges(.min ... .max).share(upTo: reachedToken) * 100)
        job.migration.show("compared \(Migration.count(state.rowCount, "row")), now \(table.name) at \(percent) %")
        await limiter.wait(for: count)
    }

    private mutating func add(suspects keys: [ComparedTable.RowKey]) async throws {
        for key in keys {
            suspects.append(key)
            if suspects.count == suspectCountMax { _ = try await settleSuspects() }
        }
    }

    /// Repairs or confirms the suspects. It reports, saves and returns those that still differ.
    private mutating func settleSuspects(areUnread: Bool = false) async throws -> Set<ComparedTable.RowKey> {
        let keys = try await sourceKeys.resolve(suspects)
        suspects = []
        let left = try await repair?.mend(keys, survey)
        let differing = if let left { left } else { try await confirm(keys, areUnread: areUnread) }
        for (key, text) in differing { job.report.note(table.name, "\(table.text(of: key)) \(text)") }
        try job.savedKeys?.add(differing.map(\.key), of: table)
        if !areUnread { try save(settled: keys, except: differing.map(\.key)) }
        return Set(differing.map(\.key))
    }

    /// Reads only the differing rows again, since a large partition may never be without a write in flight or an expiring row.
    private func confirm(_ keys: [ComparedTable.RowKey], areUnread: Bool) async throws -> [ComparedTable.Difference] {
        var differing = keys.map { (key: $0, text: "") }
        // Once a table is known to differ, single reads of what may be most of its rows would only load the source.
        let pauses = job.report.onlyCounts(table.name) ? (areUnread ? [0] : []) : Self.pauses
        for pause in pauses where !differing.isEmpty {
            await job.migration.environment.background.pause(nanoseconds: pause * 1_000_000)
            differing = try await job.differences(at: differing.map(\.key), of: table)
        }
        return differing
    }
}

extension CassandraVerification {
    func differences(at keys: [ComparedTable.RowKey], of table: ComparedTable) async throws -> [ComparedTable.Difference] {
        try await pace.map(keys) { [source, target] key in
            try await RowComparison.difference(at: key, of: table, source, target).map { (key, $0) }
        }.compactMap(\.self)
    }
}
