// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Gives all rows of a partition the static values of its first row.
///
/// An import recognizes a static counter or list by its repetition. If one changed between two pages, it would be added twice.
final class PartitionStatics: @unchecked Sendable {  // Owner: the task that reads one token range.
    private let keyFields: [Int]
    private let staticFields: [Int]
    private var bytes: ByteWriter = ByteWriter()
    /// Where the first row's key and static fields are in `bytes`, in that order; nil is null.
    private var ranges: [Range<Int>?] = []

    init?(_ plan: TablePlan) {
        guard !plan.staticFields.isEmpty else { return nil }
        keyFields = plan.keyFields
        staticFields = plan.staticFields
    }

    /// The row's static fields are valid until the next call.
    func apply(to row: inout [ByteView?]) {
        guard isSamePartition(row) else {
            bytes.removeAll()
            ranges.removeAll(keepingCapacity: true)
            for field in keyFields { keep(row[field]) }
            for field in staticFields { keep(row[field]) }
            return
        }
        for (index, field) in staticFields.enumerated() { row[field] = kept(keyFields.count + index) }
    }

    private func isSamePartition(_ row: [ByteView?]) -> Bool {
        !ranges.isEmpty && keyFields.indices.allSatisfy { (row[keyFields[$0]] ?? .empty).equals(kept($0) ?? .empty) }
    }

    private func keep(_ value: ByteView?) {
        guard let value else { return ranges.append(nil) }
        ranges.append(bytes.count..<bytes.count + value.count)
        bytes.append(value)
    }

    private func kept(_ index: Int) -> ByteView? { ranges[index].map { bytes.view[$0] } }
}
