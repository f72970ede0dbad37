// SPDX-License-Identifier: Apache-2.0

internal import CUIO

/// The CPUs and file descriptors that this process may use.
package enum ProcessLimits {
    /// The most shards that a node can have.
    package static let shardCountMax: Int = 256

    /// The CPUs in the affinity mask, which reflects `taskset` and cpusets, or the cgroup's CPU quota if that is lower.
    package static var processorCount: Int { max(1, min(Int(tholos_allowed_processors()), ControlGroup().processorLimit ?? .max)) }

    /// The default number of shards: one per CPU.
    package static func shardCount(processors: Int = processorCount) -> Int { min(processors, shardCountMax) }

    /// The limit on open file descriptors, after raising the soft limit as far as the hard limit allows.
    package static var descriptorCount: Int { Int(tholos_raise_file_limit()) }
}
