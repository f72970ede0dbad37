// SPDX-License-Identifier: Apache-2.0

import Bytes
import Glibc
import Transport

private typealias EventWait = @convention(c) (Int32, UnsafeMutableRawPointer?, Int32, Int32) -> Int32

private let systemEventWait: EventWait = {
    // The handle is RTLD_NEXT, which Swift does not import.
    guard let address = dlsym(UnsafeMutableRawPointer(bitPattern: -1), "epoll_wait") else {
        invariantFailure("the C library has no epoll_wait")
    }
    return unsafeBitCast(address, to: EventWait.self)
}()

/// Wraps the C library's `epoll_wait`, since `IdleLock` must know when an event loop sleeps, and NIO has no hook for that.
///
/// It is in this target so that programs that use Tholos as a library are left alone. Without it, no shard is ever idle.
@_cdecl("epoll_wait")
package func waitForEvents(_ descriptor: Int32, _ events: UnsafeMutableRawPointer?, _ capacity: Int32, _ timeout: Int32) -> Int32 {
    // A loop that only polls has jobs to run.
    guard timeout != 0 else { return systemEventWait(descriptor, events, capacity, timeout) }
    return IdleLock.whileSleeping { systemEventWait(descriptor, events, capacity, timeout) }
}
