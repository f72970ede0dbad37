// SPDX-License-Identifier: Apache-2.0

internal import Bytes
import Glibc

/// Meters the computation that the calling thread does for a request.
///
/// Code whose time or memory a client controls calls `charge` and `hold`. When either returns false, it must end at once with any
/// error: the `MeteredRequest` that runs it knows the reason, and discards the outcome. Outside a request both return true.
@usableFromInline
package enum Work {
    /// Why a computation was ended.
    enum Stop {
        /// It is too long or too large for a shard.
        case tooCostly
        case deadline
        case memory(needed: Int)
    }

    /// One run of a computation, on the stack of its thread.
    struct Scope {
        /// Nil within `limit`.
        let request: (any MeteredRequest)?
        /// Nil on a shard.
        let reservation: MemoryReservation?
        /// When its time on a shard ends, or off a shard its turn; 0 before the first check.
        var end: UInt64 = 0
        /// When it next asks whether others wait for the shard; 0 before the first check.
        var quantumEnd: UInt64 = 0
        /// The units until the next check.
        var credit: Int = Work.checkInterval
        var held: Int = 0
        var stop: Stop?
    }

    /// How many nanoseconds a request computes on a shard before it continues off it.
    package static let slice: UInt64 = 2_000_000
    /// How many nanoseconds long work keeps a shard while short work waits.
    package static let quantum: UInt64 = 200_000
    /// The clock is read after this many units.
    private static let checkInterval: Int = 1024
    /// A single step of more units is not even begun on a shard.
    private static let stepMax: Int = 1 << 17
    /// A computation may hold this many bytes without a reservation.
    private static let freeSize: Int = 2 << 20

    private static let key: pthread_key_t = makeKey()
    private static let longKey: pthread_key_t = makeKey()
    private static let homeKey: pthread_key_t = makeKey()

    private static func makeKey() -> pthread_key_t {
        var key: pthread_key_t = pthread_key_t()
        invariant(pthread_key_create(&key, nil) == 0, "the system refused a thread-local value")
        return key
    }

    /// The shard whose long commands the thread runs; 0 on all other threads.
    package static var homeShard: Int {
        get { Int(bitPattern: pthread_getspecific(homeKey)) }
        set { pthread_setspecific(homeKey, UnsafeRawPointer(bitPattern: newValue)) }
    }

    /// Whether the thread does long work: it has a low priority, or is a shard in a step or in a job of a long request.
    package static var isLong: Bool {
        get { pthread_getspecific(longKey) != nil }
        set { pthread_setspecific(longKey, UnsafeRawPointer(bitPattern: newValue ? 1 : 0)) }
    }

    private static var current: UnsafeMutablePointer<Scope>? { pthread_getspecific(key)?.assumingMemoryBound(to: Scope.self) }

    /// Whether the thread is within a request's computation.
    static var isMetered: Bool { current != nil }

    /// Whether a computation is metered and may not take long, since it holds a shard.
    package static var isOnShard: Bool { current.map { $0.pointee.reservation == nil } ?? false }

    /// Counts work that is about to be done, in units of roughly 10 ns: one comparison, one element, or 32 bytes copied.
    ///
    /// Counting too much costs only a look at the clock.
    package static func charge(_ units: Int) -> Bool {
        guard let scope = current else { return true }
        scope.pointee.credit -= min(units, 1 << 40)
        return scope.pointee.credit >= 0 || check(&scope.pointee, units: units)
    }

    /// Call it before a step that cannot be interrupted and may take more than a millisecond.
    package static func leaveShard() -> Bool { charge(stepMax + 1) }

    /// The bytes of intermediate values that the computation holds.
    package static var held: Int { current?.pointee.held ?? 0 }

    /// Sets `held`: before memory is allocated, and again when it is free.
    @discardableResult
    package static func hold(_ size: Int) -> Bool {
        guard let scope = current else { return true }
        scope.pointee.held = size
        guard size > freeSize, scope.pointee.request != nil else { return true }
        guard let reservation = scope.pointee.reservation else { return end(&scope.pointee, .tooCostly) }
        let needed: Int = size - freeSize
        return needed <= reservation.size || reservation.resize(to: min(needed, .max - freeSize) + freeSize)
            || reservation.resize(to: needed) || end(&scope.pointee, .memory(needed: needed))
    }

    /// Runs what must not be stopped, such as filling a cache that other requests use.
    package static func unmetered<Output, Failure>(_ body: () throws(Failure) -> Output) throws(Failure) -> Output {
        let scope: UnsafeMutableRawPointer? = pthread_getspecific(key)
        pthread_setspecific(key, nil)
        defer { pthread_setspecific(key, scope) }
        return try body()
    }

    /// Within `limit`, the units that are left; nil if the thread is not metered.
    package static var credit: Int? { current?.pointee.credit }

    /// Runs a computation that can neither yield nor leave its shard; nil if it charges more than `units`.
    @inlinable
    package static func limit<Output, Failure>(to units: Int, _ body: () throws(Failure) -> Output) throws(Failure) -> Output? {
        var result: Result<Output, Failure>?
        let isComplete: Bool = completes(within: units) {
            do throws(Failure) { result = .success(try body()) } catch { result = .failure(error) }
        }
        return isComplete ? try result?.get() : nil
    }

    /// The part of `limit` that is not generic. Unspecialized, that would look up metadata for each row.
    @usableFromInline
    static func completes(within units: Int, _ body: () -> Void) -> Bool {
        guard !isMetered else {
            body()
            return true
        }
        var scope: Scope = Scope(request: nil, reservation: nil, credit: units)
        run(&scope, body)
        return scope.stop == nil
    }

    private static func check(_ scope: inout Scope, units: Int) -> Bool {
        guard scope.stop == nil else { return false }
        guard let request = scope.request else { return end(&scope, .tooCostly) }
        if scope.reservation == nil {
            let now: UInt64 = request.pool.clock.monotonicNanoseconds()
            if scope.end == 0 { scope.end = now + slice - min(UInt64(request.addShardTime(0)), slice) }
            guard units <= stepMax, now < scope.end else { return end(&scope, .tooCostly) }
            if scope.quantumEnd == 0 { scope.quantumEnd = now + quantum }
            if now >= scope.quantumEnd, request.isAwaited(after: &scope.quantumEnd) { return end(&scope, .tooCostly) }
        } else {
            request.pool.giveWay(after: &scope.end)
            if (try? request.checkDeadline()) == nil { return end(&scope, .deadline) }
        }
        scope.credit = checkInterval
        return true
    }

    private static func end(_ scope: inout Scope, _ stop: Stop) -> Bool {
        // Each later charge fails too, in case this failure is caught.
        (scope.stop, scope.credit) = (scope.stop ?? stop, -1)
        return false
    }

    /// Not inlined, since an `async` caller may change threads.
    @inline(never)
    static func run(_ scope: inout Scope, _ body: () -> Void) {
        withUnsafeMutablePointer(to: &scope) { scope in
            pthread_setspecific(key, scope)
            body()
            pthread_setspecific(key, nil)
        }
    }
}
