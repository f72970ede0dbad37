// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery
internal import Model
internal import Node

/// Applies the leading changes of an ordered batch as one record, up to the first that does not simply succeed.
///
/// Each is judged on the rows that its latch protects, before any is written. So no rival can fail one after a later one is applied.
struct OrderedCommit {
    /// One change, with what its shard has found.
    private final class Step: @unchecked Sendable {  // Owner: the step of the commit that runs.
        let update: ChangeUpdate
        /// The last earlier change of the same document.
        let previous: Step?
        var hasNext: Bool = false
        private(set) var verdict: ChangeUpdate.Verdict?
        /// The stored row, without its document.
        private var stored: DocumentRow = DocumentRow(unversioned: nil)
        /// For the next step: the row as this one leaves it.
        private var after: DocumentRow?
        private let seed: Int64
        /// The timestamp that its event was planned with; nil if it has none.
        private(set) var eventTime: Int64?

        init(_ update: ChangeUpdate, after previous: Step?, seed: Int64) {
            self.update = update
            self.previous = previous
            self.seed = seed
            previous?.hasNext = true
        }

        func holds(_ fragments: [[UInt8]?]) -> Bool {
            (verdict, after, eventTime) = (nil, nil, nil)
            guard let stored = try? DocumentRow(fragments[0], knownVersion: hasNext ? nil : update.plan?.version),
                let receipt = try? DocumentRow(fragments.count == 1 ? nil : fragments[1]),
                let row = previous == nil ? stored : previous?.after,
                let found = try? update.evaluate(row, receipt: receipt.document, seed: previous == nil ? nil : seed)
            else { return false }
            switch found {
            case .decided(let plan):
                // Claims name a version, which a row within the commit lacks. A tentative change without a match is no end yet.
                guard previous == nil || update.plan == nil && plan.lost.isEmpty,
                    !update.change.isTentative || plan.result.count > 0
                else { return false }
                if hasNext { after = plan.keepsDocument ? row : DocumentRow(unversioned: plan.document(after: nil)) }
            case .repeated(.success): if hasNext { after = row }
            case .repeated(.failure), .needsClaims, .needsPlan, .stopped, .failed: return false
            }
            self.stored = stored.withoutDocument
            verdict = found
            return true
        }

        func mutation(at timestamp: Int64) -> [UInt8] {
            guard case .decided(let plan) = verdict else { return [] }
            if plan.revision != nil { eventTime = timestamp }
            return update.mutation(plan, stored, timestamp) ?? []
        }
    }

    /// The bytes at which a commit ends, since another sync costs little beside them.
    private static let sizeMax: Int = 2 << 20

    let collection: Collection
    let operation: Operation

    /// Returns a verdict for each change that has ended. It is `decided` or `repeated`.
    func run(_ updates: ArraySlice<ChangeUpdate>) async throws(DocumentError) -> [ChangeUpdate.Verdict] {
        // A compare-and-set may have an unknown outcome, which only its repetition settles.
        guard operation.proxy.writesTogether, !operation.runtime.needsReceipts || updates.first?.failures == 0 else { return [] }
        let steps: [Step] = steps(of: updates)
        guard steps.count > 1 else { return [] }
        let parts: [GroupPart] = steps.map { step in
            GroupPart(
                rows: step.update.rows,
                size: step.update.size,
                holds: { step.holds($0) },
                mutation: { step.mutation(at: $0) }
            )
        }
        var options: UpdateOptions = operation.updateOptions
        options.isOrdered = collection.history != nil || steps.contains(where: \.hasNext)
        let (count, shift, unconfirmed): (Int, Int64, ProxyError?)
        do throws(ProxyError) {
            let isDeletion: Bool = steps.allSatisfy(\.update.change.isDeletion)
            (count, shift, unconfirmed) = try await operation.proxy.writeLeading(parts, isDeletion: isDeletion, options: options)
        } catch {
            operation.noteWrite(to: collection)
            try operation.checkRepeatable(record: error, hasAttempt: steps[0].update.change.attempt != nil)
            return []
        }
        let verdicts: [ChangeUpdate.Verdict] = steps.prefix(count).compactMap(\.verdict)
        invariant(verdicts.count == count, "each change that is written was judged")
        if count > 0 { operation.noteWrite(to: collection) }
        if let time = steps.prefix(count).compactMap(\.eventTime).last { operation.noteTime(time + shift) }
        if let unconfirmed { operation.note(unconfirmed: unconfirmed) }
        return verdicts
    }

    private func steps(of updates: ArraySlice<ChangeUpdate>) -> [Step] {
        var steps: [Step] = []
        steps.reserveCapacity(updates.count)
        var latest: [[UInt8]: Step]? = updates.contains(where: \.isRepeat) ? [:] : nil
        var size: Int = 0
        let now: Int64 = operation.node.wallTime
        for update in updates {
            size += update.size
            guard size <= Self.sizeMax else { break }
            let step: Step = Step(update, after: latest?[update.key], seed: now + Int64(steps.count))
            latest?[update.key] = step
            steps.append(step)
        }
        return steps
    }
}
