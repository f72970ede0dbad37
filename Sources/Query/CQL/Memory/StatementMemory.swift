// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Environment
internal import Node
import Synchronization

/// Draws the memory of CQL requests from the node's budget.
///
/// A request that finds no room fails before it has changed anything, with an error for which `retry` runs it again.
/// Any thread may use it.
final class StatementMemory: Sendable {
    /// Less than this many bytes are not counted, so that small requests pay nothing and are never refused.
    static let countedMin: Int = 8 << 10
    /// A reservation of at most this many bytes may overdraw its share by an eighth, so that large ones cannot starve it.
    private static let overdraftMax: Int = 256 << 10

    let budget: MemoryBudget
    let answerSpace: AnswerSpace
    /// Results may exceed `answer_space` by this many bytes, which is the most that one of them counts for.
    private let answerMax: Int
    /// `QueryLimits.memoryWaitMax` as it is now.
    let waitTime: Atomic<UInt64>
    private var waitMax: UInt64 { waitTime.load(ordering: .relaxed) }
    private let clock: any Clock

    init(_ node: Node, _ limits: QueryLimits) {
        (budget, answerSpace, clock) = (node.memory, node.answerSpace, node.environment.clock)
        answerMax = min(limits.answerBytesMax, answerSpace.ordinaryMax)
        waitTime = Atomic(limits.memoryWaitMax)
    }

    /// The same memory for one request, whose error is final if all that it holds cannot fit together.
    init(forRequest memory: StatementMemory) {
        budget = memory.budget.forRequest()
        answerSpace = memory.answerSpace.forRequest(budget)
        clock = memory.clock
        answerMax = memory.answerMax
        waitTime = Atomic(memory.waitMax)
    }

    // MARK: Reservations

    /// Reserves `size` bytes; nil if they are too few to count.
    func reserve(_ size: Int, for kind: MemoryBudget.Kind) throws(CQLError) -> MemoryReservation? {
        var reservation: MemoryReservation?
        try resize(&reservation, to: size, for: kind)
        return reservation
    }

    func resize(_ reservation: inout MemoryReservation?, to size: Int, for kind: MemoryBudget.Kind) throws(CQLError) {
        guard size >= Self.countedMin else { return }
        let own: MemoryReservation = reservation ?? MemoryReservation(budget, kind)
        reservation = own
        if own.resize(to: size) { return }
        guard size <= Self.overdraftMax, budget.used(by: kind) < budget.limit(of: kind) / 8 * 9 else {
            throw CQLError(own.shortage(of: size))
        }
        own.force(to: size)
    }

    /// Reserves `size` bytes of rows that a transaction reads or writes. When their share is full, they take from the overflow.
    func reserve(rows size: Int) throws(CQLError) -> MemoryReservation? {
        do throws(CQLError) {
            return try reserve(size, for: .documents)
        } catch {
            let reservation: MemoryReservation = MemoryReservation(answerSpace.overflow, .documents)
            guard reservation.resize(to: size) else { throw error.isOutOfMemory ? error : CQLError(reservation.shortage(of: size)) }
            return reservation
        }
    }

    // MARK: Results

    /// Whether pages should end early.
    var isShortOfAnswerSpace: Bool { answerSpace.isFull() || isExhausted }

    /// Whether other kinds have taken what is left of the budget.
    private var isExhausted: Bool {
        budget.available(for: .responses) == 0 && budget.used(by: .responses) < budget.limit(of: .responses)
    }

    /// Whether there is room for a result of `size` bytes, of which `counted` are in the answer space already.
    func hasRoom(forResult size: Int, counted: Int = 0) -> Bool {
        guard size >= Self.countedMin else { return true }
        let size: Int = min(size, answerMax)
        // Short results have some more room, which long ones cannot take.
        let reserve: Int = size < AnswerSpace.step ? answerMax + answerMax / 4 : answerMax
        return !answerSpace.isFull(reserve: reserve - (size - counted)) && (size < 1 << 20 || !isExhausted)
    }

    func requireRoom(forResult size: Int, counted: Int = 0) throws(CQLError) {
        guard !hasRoom(forResult: size, counted: counted) else { return }
        // The request's own plans and sorts may have exhausted the budget.
        if case let limit = budget.shortage(of: size, for: .responses).limit, limit < budget.limit(of: .responses),
            limit <= counted
        {
            throw CQLError(budget.shortage(of: size, for: .responses, held: counted))
        }
        throw .outOfMemory(
            "the request needs \(size) bytes for its result, and results that are being built or that clients have not read take "
                + "\(budget.used(by: .responses)); try again with fewer or smaller pages at once, or raise the setting memory or "
                + CQLError.answerSpaceSetting
        )
    }

    /// Reserves the part of a result of `size` bytes that the answer space does not count.
    func resize(overflow reservation: inout MemoryReservation?, forResult size: Int) throws(CQLError) {
        guard case let excess = size - answerSpace.ordinaryMax, excess > 0 else { return }
        let own: MemoryReservation = reservation ?? MemoryReservation(answerSpace.overflow, .responses)
        reservation = own
        guard excess <= own.size || own.resize(to: excess) else { throw CQLError(own.shortage(of: excess)) }
    }

    /// The outcome of a read for one more client, who needs a copy of its rows.
    func sharing(_ outcome: StatementOutcome) -> StatementOutcome {
        guard case .success(.rows(let rows)) = outcome.result else { return outcome }
        do throws(CQLError) {
            var overflow: MemoryReservation?
            try resize(overflow: &overflow, forResult: rows.byteCount)
            try requireRoom(forResult: rows.byteCount)
            return outcome
        } catch {
            return StatementOutcome(.failure(error), kind: outcome.kind)
        }
    }

    // MARK: Waiting

    /// Runs `attempt` after a pause if a request has failed for lack of memory; false if the error is final.
    ///
    /// `start` is the time of the request's first such failure, and nil until then.
    func retry(
        after error: CQLError,
        since start: inout UInt64?,
        on executor: any Executor,
        _ attempt: @escaping @Sendable () -> Void
    ) -> Bool {
        guard error.isOutOfMemory else { return false }
        let now: UInt64 = clock.monotonicNanoseconds()
        let first: UInt64 = start ?? now
        start = first
        guard now - first < waitMax else { return false }
        pause(since: first, isForResult: error.message.hasSuffix(CQLError.answerSpaceSetting), on: executor, attempt)
        return true
    }

    private func pause(since start: UInt64, isForResult: Bool, on executor: any Executor, _ attempt: @escaping @Sendable () -> Void)
    {
        // Pauses grow, since thousands of requests may wait.
        executor.schedule(after: min(max((clock.monotonicNanoseconds() - start) / 4, 2_000_000), 250_000_000)) { [self] in
            // A read costs too much to repeat it in vain.
            guard isForResult, answerSpace.isFull(), clock.monotonicNanoseconds() - start < waitMax,
                !hasRoom(forResult: answerMax / 4)
            else { return executor.yield(to: attempt) }
            pause(since: start, isForResult: true, on: executor, attempt)
        }
    }
}

extension CQLError {
    fileprivate static let answerSpaceSetting: String = "answer_space"
    private static let outOfMemoryPrefix: String = "out of memory: "

    /// A refusal of a request that has changed nothing, and may succeed later.
    fileprivate static func outOfMemory(_ text: String) -> CQLError { CQLError(.overloaded, outOfMemoryPrefix + text) }

    /// Drivers do not repeat a request that can never fit.
    init(_ shortage: MemoryShortage) {
        self = shortage.isTemporary ? .outOfMemory(shortage.description) : .invalid(shortage.description)
    }

    var isOutOfMemory: Bool { kind == .overloaded && message.hasPrefix(Self.outOfMemoryPrefix) }
}

extension QueryLimits {
    /// The limits, lowered to what the node's memory allows.
    func fitted(to node: Node) -> QueryLimits {
        var limits: QueryLimits = self
        let responses: Int = max(node.memory.limit(of: .responses), 2 * node.options.answerSpaceMax)
        limits.pageBytesMax = min(pageBytesMax, responses / 16)
        limits.answerBytesMax = min(answerBytesMax, node.answerSpace.ordinaryMax + node.answerSpace.overflow.size)
        limits.preparedSizeMax = min(preparedSizeMax, node.memory.limit(of: .preparedStatements))
        limits.keyBytesMax = min(keyBytesMax, node.memory.limit(of: .plans) / 8)
        limits.namedBytesMax = min(namedBytesMax, max(node.memory.limit(of: .plans) / 2, node.options.store.mutationSizeMax))
        return limits
    }
}
