// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery

/// Runs consecutive statements that find their documents by a query, with the results of running them one by one.
///
/// Each round takes the leading open statements that are independent (`Footprint`). They share their lookups' waits, one write of
/// pins, and one batch of the `DocumentWriter`.
final class StatementBatch {
    typealias Outcome = StatementRunner.Outcome

    static let countMax: Int = 256
    /// A statement with more matches runs alone.
    static let multiCountMax: Int = 64
    private static let concurrentLookupsMax: Int = 32
    /// A round ends once its lookups have examined so many documents, which costs far more than its syncs.
    private static let costMax: Int = 16_384

    private var statements: [PendingStatement]
    private let isOrdered: Bool
    private let writer: DocumentWriter
    private let operation: Operation
    /// Whether a statement has failed without a receipt, so that another attempt of it may succeed.
    private(set) var hasUnrecordedFailure: Bool = false
    /// The lookups and claims behind a contested filter are in vain, so short rounds follow it.
    private var roundSizeMax: Int = StatementBatch.countMax

    init(_ statements: [PendingStatement], isOrdered: Bool, on collection: Collection, _ operation: Operation) {
        (self.statements, self.isOrdered, self.operation) = (statements, isOrdered, operation)
        writer = DocumentWriter(collection, operation)
    }

    private var collection: Collection { writer.collection }

    /// Returns the outcomes of the leading statements: at least one, and if `isOrdered` at most one failure.
    func run() async throws(DocumentError) -> [Outcome] {
        while true {
            let due: ArraySlice<PendingStatement> = statements.prefix { !isOrdered || $0.outcome?.isFailure != true }
            let open: [PendingStatement] = due.filter { $0.outcome == nil }
            guard open.isEmpty else {
                try await runRound(open)
                continue
            }
            return statements.prefix(due.count + 1).compactMap(\.outcome)
        }
    }

    private func runRound(_ open: [PendingStatement]) async throws(DocumentError) {
        let first: PendingStatement = open[0]
        if first.lockWaitCount > 0 {
            // The holder of the lock may need the turn for large documents.
            if operation.hasTurn { operation.releaseMemory() }
            try await operation.backOff(attempt: first.lockWaitCount)
        } else if first.roundCount > 2 {
            try await operation.backOff(attempt: min(first.roundCount - 3, 3))
        }
        first.roundCount += 1
        let head: QueueHead = QueueHead(first, in: collection, operation)
        do throws(DocumentError) {
            try await runRound(open, head)
        } catch {
            await head.finish()
            throw error
        }
        await head.finish()
    }

    private func runRound(_ open: [PendingStatement], _ head: QueueHead) async throws(DocumentError) {
        let first: PendingStatement = open[0]
        var upserts = UpsertGuard(collection, operation)
        defer { upserts.release() }
        var round: [PendingStatement] = []
        do throws(DocumentError) {
            if let matches = try await matches(ofFirst: first, isLast: open.count == 1, head) {
                // The lookups behind a statement that still waits would be in vain.
                let size = first.lockWaitCount > 0 && matches.documents.isEmpty ? 1 : roundSizeMax
                let independent = try await choose(open.count > size ? Array(open[..<size]) : open, first: matches)
                let chosen = try await upserts.admit(independent)
                if chosen.count == 1, try await writeWithPin(first, matches) { return }
                let pinned = try await pin(chosen)
                round = try await upserts.claim(pinned, countUnmatched: countUnmatched)
                let isCut = chosen.count < independent.count || round.count < pinned.count
                roundSizeMax = min(Self.countMax, 2 * (isCut ? round.count : roundSizeMax) + 1)
            } else if first.isMulti {
                return first.record(total: try await MultiWrite(first.statement, writer, operation).run())
            } else {
                try await first.choose(Matches(), in: collection.namespace, operation)
                round = try await pin([first])
            }
            try await write(round)
            // The commit may not have reached a majority.
            upserts.release(isInDoubt: round.contains { $0.inserted != nil } && operation.writeConcernError != nil)
            try await end(round)
        } catch {
            upserts.release(isInDoubt: operation.hasWritten)
            // It is not known which of several changes were applied.
            guard !error.endsCommand, round.allSatisfy({ $0 === first || $0.changes.isEmpty }) else { throw error }
            first.outcome = first.outcome ?? .failure(error)
            hasUnrecordedFailure = true
            leaveOutStatements(behind: first)
        }
    }

    /// The collection may have been dropped, so the caller looks it up again for the statements that can wait.
    private func leaveOutStatements(behind first: PendingStatement) {
        while let last = statements.last, last !== first, last.outcome == nil { statements.removeLast() }
    }

    // MARK: Lookups

    /// Nil if the statement needs no lookup, or has too many matches, and so runs alone.
    private func matches(ofFirst first: PendingStatement, isLast: Bool, _ head: QueueHead) async throws(DocumentError) -> Matches? {
        guard first.failure == nil, !collection.isPlaceholder else { return Matches() }
        guard first.direct == nil, !first.isMulti else { return isLast ? nil : await lookUp([first])[0] }
        do throws(DocumentError) {
            return try await head.find()
        } catch {
            guard !error.endsCommand else { throw error }
            first.failure = error
            leaveOutStatements(behind: first)
            return nil
        }
    }

    /// Looks up matches ahead of their statements' turn; nil where that fails, or finds too much.
    private func lookUp(_ wave: ArraySlice<PendingStatement>) async -> [Matches?] {
        let (collection, ahead): (Collection, Operation) = (collection, Operation(readingAheadOf: operation))
        return await withTaskGroup(of: (Int, Matches?).self) { group in
            var found: [Matches?] = Array(repeating: Matches(), count: wave.count)
            for (index, pending) in wave.enumerated() where pending.failure == nil && !collection.isPlaceholder {
                group.addTask { [statement = pending.statement, isMulti = pending.isMulti] in
                    var query: Query = statement.selection
                    if !isMulti { query.limit = 1 }
                    var matches: Matches? = try? await Matches(query, in: collection, ahead) {
                        isMulti && ($0.documents.count > Self.multiCountMax || $0.isLarge || $0.cost > Self.costMax)
                    }
                    // Another client's update may have moved a document ahead of the scan.
                    var seen: Set<[UInt8]> = []
                    if isMulti { matches?.documents.removeAll { !seen.insert(DocumentRow.id(of: $0)).inserted } }
                    return (index, matches?.isComplete == true ? matches : nil)
                }
            }
            for await (index, matches) in group { found[index] = matches }
            return found
        }
    }

    private func countUnmatched(_ statements: [PendingStatement]) async -> Int {
        var count = 0
        var size = 1
        while count < statements.count {
            let wave = await lookUp(statements[count...].prefix(size))
            if let offset = wave.firstIndex(where: { $0?.documents.isEmpty != true }) { return count + offset }
            count += wave.count
            size = Self.waveSize(after: wave, total: count)
        }
        return count
    }

    /// Waves grow with the round, so at most half of the lookups are in vain.
    private static func waveSize(after wave: [Matches?], total: Int) -> Int {
        wave.allSatisfy { $0?.isCheap == true } ? min(total, concurrentLookupsMax) : 1
    }

    /// Lets the leading statements choose their changes, as long as they are independent.
    private func choose(_ open: [PendingStatement], first: Matches) async throws(DocumentError) -> [PendingStatement] {
        var footprint: Footprint = Footprint(collection, operation)
        var (wave, count, cost): ([Matches?], Int, Int) = ([first], 0, 0)
        choosing: while true {
            for matches in wave {
                guard let matches else { break choosing }
                let next: PendingStatement = open[count]
                try await next.choose(matches, in: collection.namespace, operation)
                guard open.count > 1, try await operation.run({ () throws(DocumentError) in try footprint.add(next, matches) })
                else {
                    break choosing
                }
                count += 1
                cost += matches.cost
                if isOrdered, next.changes.isEmpty, next.ending.isFailure { break choosing }
            }
            guard count < open.count, cost < Self.costMax else { break }
            let size = Self.waveSize(after: wave, total: count)
            // No pin tells that another attempt has applied a direct statement, so later ones are not looked up before it.
            let isDirect: Bool = open[count].direct != nil
            wave = await lookUp(open[count...].prefix(size).prefix { ($0.direct != nil) == isDirect })
        }
        return Array(open.prefix(max(count, 1)))
    }

    // MARK: Writes

    /// Writes a statement's pin and document with one sync. Returns false if it has written neither.
    private func writeWithPin(_ pending: PendingStatement, _ matches: Matches) async throws(DocumentError) -> Bool {
        // In a cluster, a guarded insert must first claim its filter.
        guard let pins = pending.pins, pending.changes.count == 1, !pending.statement.isDeletion, !matches.isLarge,
            pending.changes[0].lockedTable == nil || !operation.runtime.needsReceipts,
            writer.joint.isPromising, let pin = pins.firstPin(of: pending.changes[0].id, in: collection)
        else { return false }
        var change = pending.changes[0]
        change.attempt = pin.attempt
        guard let results = try await writer.joint.apply([change], found: [matches.documents.first], pin: pin.part) else {
            return false
        }
        (pending.outcome, pending.isApplied) = (.success(results[0]), true)
        return true
    }

    /// Pins the choices, and returns the statements that may go on.
    ///
    /// Those end before the first that another attempt has pinned, since it may have been applied between two lookups.
    private func pin(_ round: [PendingStatement]) async throws(DocumentError) -> [PendingStatement] {
        let choices: [(pins: Pins, id: [UInt8])] = round.compactMap { pending in
            pending.pins.map { ($0, pending.changes.first?.id ?? $0.noDocument) }
        }
        guard !choices.isEmpty else { return round }
        var outcomes: ArraySlice<Pins.Outcome> = try await Pins.pin(choices, in: collection, operation)[...]
        var end: Int = round.count
        for (index, pending) in round.enumerated() where pending.pins != nil {
            switch outcomes.removeFirst() {
            case .pinned(let attempt): if !pending.changes.isEmpty { pending.changes[0].attempt = attempt }
            case .repeated(let result): (pending.outcome, end) = (result, min(end, index))
            case .cleared: end = min(end, index)
            }
        }
        return Array(round[..<end])
    }

    private func write(_ round: [PendingStatement]) async throws(DocumentError) {
        let changes: [DocumentChange] = round.flatMap(\.changes)
        guard !changes.isEmpty else { return }
        // A statement on many documents ends at its first failure, also in an unordered command.
        let stopsAtFailure: Bool = isOrdered || round.contains { $0.changes.count > 1 }
        var rest: ArraySlice<DocumentWriter.Outcome> = try await writer.apply(
            changes,
            isOrdered: stopsAtFailure,
            areStatements: isOrdered && round.count > 1
        )[...]
        for pending in round where !pending.changes.isEmpty && !rest.isEmpty {
            var outcomes: [DocumentWriter.Outcome] = Array(rest.prefix(pending.changes.count))
            rest = rest.dropFirst(outcomes.count)
            if outcomes.count < pending.changes.count, outcomes.allSatisfy({ $0.error == nil }) {
                // The batch has ended within this statement.
                outcomes += try await writer.apply(Array(pending.changes[outcomes.count...]), isOrdered: true)
            }
            try pending.record(outcomes)
        }
    }

    /// Ends the statements without changes. Retryable ones leave a receipt.
    private func end(_ round: [PendingStatement]) async throws(DocumentError) {
        let due: [PendingStatement] = round.prefix { !isOrdered || $0.changes.isEmpty || $0.outcome?.isFailure == false }
            .filter(\.changes.isEmpty)
        let receipts: [RowUpdate<Outcome?>] = due.compactMap { $0.pins?.ending(with: $0.ending, in: collection) }
        guard !receipts.isEmpty else { return due.forEach { $0.outcome = $0.ending } }
        for (pending, outcome) in zip(due, try await operation.perform(receipts, obeysWriteConcern: true)) {
            pending.outcome = outcome
        }
    }
}
