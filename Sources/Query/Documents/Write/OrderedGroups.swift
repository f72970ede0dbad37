// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node
internal import Synchronization

/// Applies the leading changes of an ordered batch in a cluster, up to the first that does not simply succeed.
///
/// Replicas cannot stop at a failure on other replicas. So the changes are committed as a group, which locks their documents and holds
/// only if all are still as they were planned. Their events share the group's timestamp, and have their places in it as their order.
/// Where it returns no verdict, the caller writes the first change alone, which is slower but always makes progress.
final class OrderedGroups {
    private typealias Step = (update: ChangeUpdate, plan: PlannedChange)

    /// The first step whose condition was found not to hold, on any shard.
    private final class Staleness: Sendable {
        let first: Atomic<Int> = Atomic(.max)
    }

    /// A shorter batch is not worth the cost that locks add to all writes of a database.
    static let startCountMin: Int = 16
    /// Fewer changes take no more rounds one by one.
    private static let countMin: Int = 3
    /// Up to this, a group prepares its home with its locks, and its steps are short enough not to time out on busy replicas.
    private static let countMax: Int = 128
    /// One compare-and-set reads the receipts of all changes of a document.
    private static let countPerDocumentMax: Int = 64
    private static let pauseMax: Int = 64

    private let operation: Operation
    /// It stays the same from group to group, so that a batch which keeps losing becomes the oldest.
    private let age: Int64
    /// How many changes go alone before the next group, and how many will after its loss. Rivals would make each group a waste.
    private var pause: Int = 0
    private var nextPause: Int = 1
    private var hasLost: Bool = false
    /// Whether another attempt of the command has ended the last change, and so probably the next ones.
    private var isReplaying: Bool = false

    init(_ operation: Operation) {
        self.operation = operation
        age = operation.node.wallTime
    }

    /// Whether a rival has outdated some of the plans with which the next group would be made.
    var wantsNewPlans: Bool { hasLost && pause == 0 && !isReplaying }

    func noteRepetition() { isReplaying = operation.retry != nil }

    /// Returns a verdict for each change that has ended. It is `decided` or `repeated`.
    func run(_ updates: ArraySlice<ChangeUpdate>, in collection: Collection) async throws(DocumentError) -> [ChangeUpdate.Verdict] {
        // Its compare-and-set may have an unknown outcome, which only a repetition settles.
        guard updates.first?.wasSent == false else { return [] }
        if isReplaying { return await replay(updates) }
        guard pause == 0 else {
            pause -= 1
            return []
        }
        hasLost = false
        guard collection.history != nil || operation.catalog.hasOnlyLocks(collection) else { return [] }
        var steps: [Step] = Self.steps(of: updates, in: collection)
        while steps.count >= Self.countMin {
            let staleness: Staleness = Staleness()
            if try await commit(steps, in: collection, staleness) {
                if !hasLost { nextPause = 1 }
                return steps.map { .decided($0.plan) }
            }
            hasLost = true
            let first: Int = staleness.first.load(ordering: .relaxed)
            steps.removeSubrange((first < steps.count ? first : 0)...)
        }
        if hasLost { (pause, nextPause) = (nextPause - 1, min(2 * nextPause, Self.pauseMax)) }
        return []
    }

    /// The successes that the receipts of the leading changes report. Looking for them writes nothing, so it needs no order.
    private func replay(_ updates: ArraySlice<ChangeUpdate>) async -> [ChangeUpdate.Verdict] {
        var verdicts: [ChangeUpdate.Verdict] = []
        for result in await operation.gatedProxy.compareAndSet(
            boxed: updates.map(\.receiptLookup),
            options: operation.updateOptions
        ) {
            guard case .success(let found) = result, case .repeated(.success(let earlier)) = ChangeUpdate.verdict(of: found) else {
                break
            }
            if let error = found.unconfirmed { operation.note(unconfirmed: error) }
            verdicts.append(.repeated(.success(earlier)))
        }
        isReplaying = verdicts.count == updates.count
        return verdicts
    }

    /// The leading changes that succeed if their documents stay as they were read.
    private static func steps(of updates: ArraySlice<ChangeUpdate>, in collection: Collection) -> [Step] {
        // Only in records of version 2 can several changes of a document share a timestamp.
        let repeatsMax: Int = collection.history?.keepsDeltas == false ? 0 : countPerDocumentMax - 1
        var repeats: [[UInt8]: Int] = [:]
        var steps: [Step] = []
        var size: Int = 0
        for update in updates.prefix(countMax) {
            size += update.size
            guard let plan = update.isRepeat ? update.prediction?.plan : update.plan, !update.needsClaims, update.duplicate == nil,
                !update.change.isTentative || plan.result.count > 0, size <= StorageProxy.orderedSizeMax
            else { break }
            if update.isRepeat {
                repeats[update.key, default: 0] += 1
                guard repeats[update.key, default: 0] <= repeatsMax else { break }
            }
            steps.append((update, plan))
        }
        return steps
    }

    /// Returns false if nothing was or will be written.
    private func commit(_ steps: [Step], in collection: Collection, _ staleness: Staleness) async throws(DocumentError) -> Bool {
        try operation.checkDeadline()
        let (id, database): ([UInt8], String) = (operation.catalog.newID().bytes, collection.table.keyspace)
        let parts: [GroupPart] = parts(of: steps, group: id, staleness)
        let (options, isDeletion): (UpdateOptions, Bool) = (operation.updateOptions, steps.allSatisfy(\.update.change.isDeletion))
        var outcome: GroupOutcome =
            await operation.proxy.commit(parts, id: id, homeKeyspace: database, age: age, isDeletion: isDeletion, options: options)
        if case .unknown(let error) = outcome {
            operation.noteWrite(to: collection)
            outcome = await operation.proxy.outcome(of: id, homeKeyspace: database)
            if case .committed = outcome, options.commit == .all { operation.note(unconfirmed: error) }
        }
        switch outcome {
        case .aborted: return false
        case .unknown(let error): throw DocumentError(.hostUnreachable, error.description)
        case .committed(let time):
            operation.noteWrite(to: collection)
            // Clients wait for the event at a write's time.
            if steps.contains(where: { $0.plan.revision != nil }) { operation.noteTime(time) }
            return true
        }
    }

    /// One part for each document, with the records and receipts of all its changes, and the document as the last leaves it.
    private func parts(of steps: [Step], group id: [UInt8], _ staleness: Staleness) -> [GroupPart] {
        var documents: [[Int]] = []
        var places: [[UInt8]: Int]? = steps.contains(where: \.update.isRepeat) ? [:] : nil
        for (index, step) in steps.enumerated() {
            if let place = places?[step.update.key] {
                documents[place].append(index)
            } else {
                places?[step.update.key] = documents.count
                documents.append([index])
            }
        }
        let now: Int64 = operation.node.wallTime
        return documents.map { indices in
            let last: Int? = indices.last { !steps[$0].plan.keepsDocument }
            var (rows, mutation): ([RowKey], [UInt8]) = ([steps[indices[0]].update.rows[0]], [])
            for index in indices {
                let (update, plan): Step = steps[index]
                rows += update.rows.dropFirst()
                // A client's insert has its receipt already. With the group's timestamp, a copy could replace that of a later insert.
                let origin = update.origin.flatMap { $0.attempt.id.number == Attempt.internalNumber ? $0 : nil }
                mutation +=
                    update.mutation(plan, DocumentRow(origin: origin), now, group: (id, index), isSuperseded: index != last) ?? []
            }
            return GroupPart(rows: rows, mutation: mutation) { fragments in
                guard let index = Self.firstStale(among: indices, of: steps, fragments) else { return true }
                staleness.first.min(index, ordering: .relaxed)
                return false
            }
        }
    }

    /// The first of a document's changes whose plan a compare-and-set would not apply.
    ///
    /// - Parameter fragments: the document, and then the receipts of the changes that have an attempt.
    private static func firstStale(among indices: [Int], of steps: [Step], _ fragments: [[UInt8]?]) -> Int? {
        let first: Step = steps[indices[0]]
        let version: Int64? = first.update.plan?.version
        guard let stored = try? DocumentRow(fragments[0], knownVersion: version) else { return indices[0] }
        let isCurrent: Bool =
            first.update.prediction.map { $0.document == stored.document && $0.document?.recordID == stored.document?.recordID }
            ?? (stored.version == version)
        guard isCurrent else { return indices[0] }
        var receipts: ArraySlice<[UInt8]?> = fragments.dropFirst()
        return indices.first { index in
            let update: ChangeUpdate = steps[index].update
            let row: DocumentRow = update.prediction.map { DocumentRow(unversioned: $0.document) } ?? stored
            guard let receipt = try? DocumentRow(update.rows.count == 1 ? nil : receipts.removeFirst()),
                case .decided? = try? update.evaluate(row, receipt: receipt.document)
            else { return true }
            return false
        }
    }
}
