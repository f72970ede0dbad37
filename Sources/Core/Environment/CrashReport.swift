// SPDX-License-Identifier: Apache-2.0

internal import CUIO
import Glibc

/// Makes a crash print a raw stack trace and end the process at once.
///
/// Swift's own backtracer keeps the crashed process alive while it resolves symbols, which can take half a minute. Until then
/// clients wait on its ports, and its lock on the data folder keeps a new node from starting.
package enum CrashReport {
    /// Replaces Swift's handlers of fatal signals, unless `SWIFT_BACKTRACE` explicitly enables them.
    package static func install() {
        if let setting = getenv("SWIFT_BACKTRACE"), String(cString: setting).split(separator: ",").contains("enable=yes") { return }
        for number in [SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGQUIT, SIGSEGV, SIGTRAP] { tholos_report_crash_on(number) }
    }
}
