// SPDX-License-Identifier: Apache-2.0

internal import Bytes
import Glibc

/// The executor whose job the calling thread runs.
@usableFromInline
package enum CurrentExecutor {
    private static let key: pthread_key_t = {
        var key = pthread_key_t()
        let status = pthread_key_create(&key, nil)
        invariant(status == 0, "the system refused a thread-local value")
        return key
    }()

    /// Marks the address of an executor that has no thread. Between its jobs, the test that steps it may use its state.
    private static let steppedBit: UInt = 1

    private static var current: UInt { UInt(bitPattern: pthread_getspecific(key)) }

    /// Calls `body` as work of `executor`, or of none.
    package static func with<Result, Failure>(
        _ executor: AnyObject?,
        isStepped: Bool = false,
        _ body: () throws(Failure) -> Result
    ) throws(Failure) -> Result {
        let outer = pthread_getspecific(key)
        defer { pthread_setspecific(key, outer) }
        enter(executor, isStepped: isStepped)
        return try body()
    }

    /// Makes all that the calling thread does from now on the work of `executor`.
    package static func enter(_ executor: AnyObject?, isStepped: Bool = false) {
        let address = executor.map { UInt(bitPattern: ObjectIdentifier($0)) } ?? 0
        pthread_setspecific(key, UnsafeRawPointer(bitPattern: isStepped ? address | steppedBit : address))
    }

    static func isCurrent(_ executor: AnyObject) -> Bool { current & ~steppedBit == UInt(bitPattern: ObjectIdentifier(executor)) }

    /// Makes the current executor the owner if there is none, and stops the process if there is another.
    @usableFromInline
    static func claim(_ owner: inout UInt) {
        let current = current
        if owner == current || (current == 0 && owner & steppedBit != 0) { return }
        invariant(owner == 0, "the state of one executor was used from another")
        owner = current
    }
}
