// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import NIOCore

extension Channel {
    /// How many written bytes the system has not taken yet. On the channel's loop.
    var unsentByteCount: Int { (try? syncOptions?.getOption(.bufferedWritableBytes)) ?? 0 }

    /// Closes the channel, but not the connection: another channel can go on with its socket. A channel is bound to its loop, a
    /// socket isn't. On the channel's loop.
    ///
    /// - Returns: the socket; nil if the system has no room for a copy of it. The connection is closed then, too.
    func takeSocket() -> CInt? {
        let copy = try? pipeline.syncOperations.withUnsafeTransportIfAvailable(of: NIOBSDSocket.Handle.self) { dup($0) }
        close(promise: nil)
        guard let copy, copy >= 0 else { return nil }
        return copy
    }
}
