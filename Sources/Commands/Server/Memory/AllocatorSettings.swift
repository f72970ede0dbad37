// SPDX-License-Identifier: Apache-2.0

import Foundation

/// Settings of glibc's malloc that it reads only when a process starts.
package enum AllocatorSettings {
    private static let variable: String = "GLIBC_TUNABLES"
    /// By default a thread caches seven free blocks of each size, fewer than a shard's concurrent requests release.
    ///
    /// These take at most 4 MiB for each thread.
    private static let settings: String = "glibc.malloc.tcache_count=128"

    /// Whether the operator has set the number of malloc's arenas.
    static var limitsArenas: Bool {
        getenv("MALLOC_ARENA_MAX") != nil || getenv(variable).map { String(cString: $0).contains("arena_max") } ?? false
    }

    /// Restarts the program in this process with the settings, unless the operator has chosen some.
    ///
    /// Call it first thing.
    package static func apply() {
        // A program with file capabilities loses the variable at each start.
        let marker: String = "THOLOS_ALLOCATOR_SET"
        guard getenv(variable) == nil, getenv(marker) == nil,
            let program = try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")
        else { return }
        // If the dynamic loader was run as a command, the path is the loader's, and its options are lost.
        guard !URL(fileURLWithPath: program).lastPathComponent.hasPrefix("ld-") else { return }
        setenv(marker, "1", 1)
        setenv(variable, settings, 1)
        // By its own path, since the process is named after it. If this fails, the node runs with the defaults.
        execv(program, CommandLine.unsafeArgv)
    }
}
