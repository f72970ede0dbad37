// SPDX-License-Identifier: Apache-2.0

#if canImport(Glibc)
import Glibc
#endif

/// What people and other programs read: standard output and error, or what takes their place.
package enum StandardOutput {
    /// Writes all bytes, and waits for a pipe that is full. When its reader is gone the process ends, as by `SIGPIPE`,
    /// unless `ignoresClosedPipe` is set.
    ///
    /// - Returns: why not all could be written, as on a full disk; nil if all is.
    package static func write(_ bytes: [UInt8], to descriptor: Int32, ignoresClosedPipe: Bool = false) -> String? {
        var start = 0
        while start < bytes.count {
            let count = bytes[start...].withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
            if count >= 0 {
                start += count
                continue
            }
            switch errno {
            case EINTR: continue
            case EPIPE where ignoresClosedPipe: return nil
            case EPIPE: exit(141)
            case EAGAIN:
                // The other end has made the pipe non-blocking, and reads slowly.
                var waiting = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
                _ = poll(&waiting, 1, -1)
            default: return String(cString: strerror(errno))
            }
        }
        return nil
    }
}
