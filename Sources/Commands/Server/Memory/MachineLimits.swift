// SPDX-License-Identifier: Apache-2.0

internal import Environment
import Foundation

/// The memory and disk space that this process can get.
struct MachineLimits {
    /// The lower of `ulimit -v` and `ulimit -d`, in bytes; nil without either.
    let addressSpace: Int?
    /// The machine's memory, or less under a cgroup or address-space limit, in bytes.
    let memory: Int

    init() {
        addressSpace = [RLIMIT_AS, RLIMIT_DATA].compactMap { resource -> Int? in
            var limit: rlimit = rlimit()
            return getrlimit(__rlimit_resource_t(resource.rawValue), &limit) == 0 ? Int(exactly: limit.rlim_cur) : nil
        }.min()
        let physical: Int = Int(clamping: ProcessInfo.processInfo.physicalMemory)
        // Stacks, malloc and memtables reserve several times the address space that they use.
        memory = min(physical, ControlGroup().memoryLimit ?? .max, (addressSpace ?? .max) / 4)
    }

    /// The bytes in use on the file system of `path`, as `df` counts them: without the blocks that are reserved for root.
    static func diskUsed(at path: String) -> Int? {
        var status = statvfs()
        guard statvfs(path, &status) == 0, status.f_blocks > status.f_bfree else { return nil }
        return Int(clamping: (status.f_blocks - status.f_bfree) &* status.f_frsize)
    }

    /// The size of the file system on which `path` is or will be created; nil if it reports none, as ramfs does.
    static func diskSize(at path: String) -> Int? {
        var status: statvfs = statvfs()
        guard statvfs(path, &status) == 0 else {
            return path == "." || path == "/" ? nil : diskSize(at: FilePath.parent(of: path) ?? ".")
        }
        let (size, overflow) = Int(clamping: status.f_blocks).multipliedReportingOverflow(by: Int(clamping: status.f_frsize))
        return size == 0 || overflow ? nil : size
    }
}
