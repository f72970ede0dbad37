// SPDX-License-Identifier: Apache-2.0

/// ScyllaDB's table option `per_partition_rate_limit`: operations per second on one partition, 0 for no limit.
package struct PartitionRateLimit: Hashable, Sendable {
    package static let optionName: String = "per_partition_rate_limit"
    package static let readsName: String = "max_reads_per_second"
    package static let writesName: String = "max_writes_per_second"

    package struct Invalid: Error {
        package let message: String
    }

    package private(set) var reads: Int32 = 0
    package private(set) var writes: Int32 = 0

    package init() {}

    /// Parses the option's map.
    ///
    /// A rate that is left out has no limit.
    package init(_ map: TableOptions.Map) throws(Invalid) {
        for (name, text) in map.sorted(by: { $0.key < $1.key }) {
            guard name == Self.readsName || name == Self.writesName else {
                throw Invalid(message: "\(Self.optionName): expected '\(Self.readsName)' or '\(Self.writesName)', got '\(name)'")
            }
            guard let rate = Int32(text), rate > 0 else {
                let expected: String = "a whole number from 1 to \(Int32.max)"
                throw Invalid(message: "\(Self.optionName): \(name) must be \(expected), got '\(text)'; leave it out for no limit")
            }
            if name == Self.readsName { reads = rate } else { writes = rate }
        }
    }

    package var isEmpty: Bool { reads == 0 && writes == 0 }

    package var map: TableOptions.Map {
        [Self.readsName: reads, Self.writesName: writes].filter { $0.value > 0 }.mapValues { String($0) }
    }
}
