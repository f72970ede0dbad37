// SPDX-License-Identifier: Apache-2.0

internal import Bytes
import Glibc

/// The executor whose job the calling thread runs.
@usableFromInline
package enum CurrentExecutor {
    private static let key: pthread_key_t = makeKey()
    private static let borrowedKey: pthread_key_t = makeKey()

    private static func makeKey() -> pthread_key_t {
        var key = pthread_key_t()
        let status = pthread_key_create(&key, nil)
        invariant(status == 0, "the system refused a thread-local value")
        return key
    }

    /// Marks the address of an executor that has no thread. Between its jobs, the test that steps it may use its state.
    private static let steppedBit: UInt = 1

    private static var current: UInt { UInt(bitPattern: pthread_getspecific(key)) }

    /// Calls `body` as work of `executor`.
    package static func with(_ executor: AnyObject, isStepped: Bool = false, _ body: () -> Void) {
        let outer = pthread_getspecific(key)
        defer { pthread_setspecific(key, outer) }
        enter(executor, isStepped: isStepped)
        body()
    }

    /// Calls `body` as a turn of a sleeping executor. The thread's own executor runs nothing else meanwhile, so `body` may use both.
    package static func borrow(_ executor: AnyObject, _ body: () -> Void) {
        let outer = pthread_getspecific(borrowedKey)
        defer { pthread_setspecific(borrowedKey, outer) }
        pthread_setspecific(borrowedKey, Unmanaged.passUnretained(executor).toOpaque())
        body()
    }

    /// Lets a test use the state of stepped executors from within a job of another one.
    package static func betweenJobs<Result>(_ body: () -> Result) -> Result {
        let outer = pthread_getspecific(key)
        defer { pthread_setspecific(key, outer) }
        pthread_setspecific(key, nil)
        return body()
    }

    /// Makes all that the calling thread does from now on the work of `executor`.
    package static func enter(_ executor: AnyObject, isStepped: Bool = false) {
        let address = UInt(bitPattern: ObjectIdentifier(executor))
        pthread_setspecific(key, UnsafeRawPointer(bitPattern: isStepped ? address | steppedBit : address))
    }

    static func isCurrent(_ executor: AnyObject) -> Bool { current & ~steppedBit == UInt(bitPattern: ObjectIdentifier(executor)) }

    /// Makes the current executor the owner if there is none, and stops the process if there is another.
    @usableFromInline
    static func claim(_ owner: inout UInt) {
        let current = current
        if owner == current || (current == 0 && owner & steppedBit != 0) { return }
        let borrowed = UInt(bitPattern: pthread_getspecific(borrowedKey))
        // A borrowed turn does not tell which of its two executors a new property belongs to.
        if borrowed != 0, owner == borrowed || owner == 0 { return }
        invariant(owner == 0, "the state of one executor was used from another")
        owner = current
    }
}
