// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node

/// The changes of one batch on their way to their outcomes. Each round claims and writes those that are still *open*.
///
/// Invariants:
/// 1. Each update has one place in `outcomes`, and an outcome never changes.
/// 2. Only changes that have neither ended nor been sent are cut off, so nothing that was or may be written goes unreported.
struct ChangeBatch {
    typealias Outcome = DocumentWriter.Outcome

    private(set) var updates: [ChangeUpdate]
    private(set) var outcomes: [Outcome?]
    private var collection: Collection
    private let operation: Operation

    init(_ updates: consuming [ChangeUpdate], in collection: Collection, _ operation: Operation) {
        outcomes = Array(repeating: nil, count: updates.count)
        self.updates = updates
        self.collection = collection
        self.operation = operation
    }

    /// The place of the first open change; nil if all have ended.
    var firstOpen: Int? { outcomes.firstIndex { $0 == nil } }
    var isAllOpen: Bool { outcomes.allSatisfy { $0 == nil } }
    var leadingOutcomes: [Outcome] { outcomes.prefix { $0 != nil }.compactMap { $0 } }
    private var claims: Claims { Claims(collection: collection, operation: operation) }

    mutating func end(_ index: Int, with outcome: Outcome) {
        invariant(outcomes[index] == nil, "invariant 1: an outcome never changes")
        outcomes[index] = outcome
    }

    /// Leaves the changes from a place on to a later batch.
    mutating func cut(at end: Int) {
        invariant(end > 0, "a batch keeps its first change")
        assert(canCut(at: end), "invariant 2: what is cut off has not been sent")
        updates.removeSubrange(end...)
        outcomes.removeSubrange(end...)
    }

    private func canCut(at end: Int) -> Bool { (end..<updates.count).allSatisfy { outcomes[$0] == nil && !updates[$0].wasSent } }

    /// Forgets all plans, since the collection has another definition now.
    mutating func restart(in collection: Collection) {
        self.collection = collection
        updates = updates.map { ChangeUpdate($0.change, in: collection, operation, isRepeat: $0.isRepeat) }
    }

    /// Makes the plans that take too long for a shard.
    @inline(__always)
    mutating func planOffShard() async throws(DocumentError) {
        for index in updates.indices where updates[index].needsPlan {
            try await ChangePlanner(collection: collection, operation: operation).planOffShard(&updates[index])
        }
    }

    /// Takes the claims that planned changes need.
    @inline(__always)
    mutating func claim(isOrdered: Bool) async throws(DocumentError) {
        var requests: [Claims.Request] = []
        var owners: [Int] = []
        var terms: Set<Claim> = []
        for (index, update) in updates.enumerated() where outcomes[index] == nil {
            // Of two that want one term, the second waits for the next round.
            guard let plan = update.plan, update.needsClaims, terms.isDisjoint(with: plan.gained) else { continue }
            if updates.count > 1 { terms.formUnion(plan.gained) }
            requests += plan.gained.map { Claims.Request(claim: $0, owner: update.change.id, version: plan.version) }
            owners += repeatElement(index, count: plan.gained.count)
        }
        for index in collection.uniqueIndexes where index.awaitsRebuild && requests.contains(where: { $0.claim.index === index }) {
            try await operation.waitForRebuild(of: index, in: collection)
        }
        guard !requests.isEmpty else { return }
        var errors = try await claims.take(requests)
        let unclaimed: [Claim: Document] = try await claims.findUnclaimed(requests.map { ($0.claim, $0.owner) })
        for (position, request) in requests.enumerated() where !unclaimed.isEmpty && errors[position] == nil {
            errors[position] = unclaimed[request.claim].map { claims.duplicate(request.claim, keyValue: $0) }
        }
        for index in owners { updates[index].claimState = .taken }
        for case (let index, let error?) in zip(owners, errors) where index < updates.count && updates[index].duplicate == nil {
            updates[index].claimState = .refused(error)
            // Changes that were sent already must keep their place.
            if isOrdered, canCut(at: index + 1) { cut(at: index + 1) }
        }
    }

    /// Takes the verdicts of the changes from a place on.
    mutating func take(_ verdicts: [ChangeUpdate.Verdict], from first: Int) {
        var lost: [Claims.Request] = []
        for (index, verdict) in zip(first..., verdicts) { take(verdict, at: index, lost: &lost) }
        if !lost.isEmpty { claims.release(lost) }
    }

    /// The change stays open if it needs another round.
    @inline(__always)
    private mutating func take(_ verdict: ChangeUpdate.Verdict, at index: Int, lost: inout [Claims.Request]) {
        switch verdict {
        case .decided(let plan):
            for claim in plan.lost {
                lost.append(Claims.Request(claim: claim, owner: updates[index].change.id, version: plan.version))
            }
            end(index, with: .done(plan.result))
        case .needsClaims(let plan): updates[index].plan = plan
        case .needsPlan: updates[index].needsPlan = true
        case .repeated(let result): end(index, with: .repeated(result))
        case .stopped: end(index, with: .stopped)
        case .failed(let error): end(index, with: .failed(error))
        }
    }

    /// Runs the compare-and-sets that have no outcome yet, or only one of them.
    ///
    /// Those that are worth repeating stay without one.
    @inline(__always)
    mutating func write(_ options: UpdateOptions, only: Int? = nil) async throws(DocumentError) {
        let open = only.map { [$0] } ?? updates.indices.filter { outcomes[$0] == nil }
        var stale: ProxyError?
        var lost: [Claims.Request] = []
        defer { if !lost.isEmpty { claims.release(lost) } }
        let results = await operation.gatedProxy.compareAndSet(boxed: open.map { updates[$0].compareAndSet }, options: options)
        if results.contains(where: { $0.mayHaveWritten }) { operation.noteWrite(to: collection) }
        var refusedSize: Int = 0
        for (index, result) in zip(open, results) {
            updates[index].wasSent = true
            switch result {
            case .failure(.largeRow(let size)):
                refusedSize = max(refusedSize, size)
                updates[index].needsPlan = updates[index].plan == nil && size > ChangeUpdate.decidedSizeMax
            case .failure(let error):
                updates[index].failures += 1
                try error.checkRepeatable(failures: updates[index].failures, hasAttempt: updates[index].change.attempt != nil)
                if error.isOfOldSchema { stale = error }
            case .success(let update):
                if let error = update.unconfirmed { operation.note(unconfirmed: error) }
                if let time = ChangeUpdate.eventTime(of: update) { operation.noteTime(time) }
                take(ChangeUpdate.verdict(of: update), at: index, lost: &lost)
            }
        }
        if let stale { throw DocumentError(.queryPlanKilled, stale.description) }
        if refusedSize > 0 { try await operation.waitForTurn(size: refusedSize) }
    }
}

extension Result<UpdateResult<StorageProxy.Boxed>, ProxyError> {
    var mayHaveWritten: Bool {
        switch self {
        case .success(let update): update.isApplied
        case .failure(let error): error.mayHaveWritten
        }
    }
}
