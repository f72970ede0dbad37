// SPDX-License-Identifier: Apache-2.0

#if canImport(Glibc)
    import Glibc
#endif

/// A clock that can measure time across a suspend and across processes.
package protocol BootClock: Clock {
    /// Differs after each boot of the machine; nil if it is unknown.
    var bootID: String? { get }
    /// Includes the time in which the machine was suspended.
    func microsecondsSinceBoot() -> Int64
}

extension SystemClock: BootClock {
    package var bootID: String? {
        let descriptor = open("/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return nil }
        defer { close(descriptor) }
        let length = 36
        var text = [UInt8](repeating: 0, count: length)
        return read(descriptor, &text, length) == length ? String(decoding: text, as: UTF8.self) : nil
    }

    package func microsecondsSinceBoot() -> Int64 {
        var time = timespec()
        clock_gettime(CLOCK_BOOTTIME, &time)
        return Int64(time.tv_sec) * 1_000_000 + Int64(time.tv_nsec) / 1000
    }
}
