// SPDX-License-Identifier: Apache-2.0

/// What long answers to clients take of a node's memory, from their first rows until they are sent.
///
/// One connection may have a thousand of them in work, and there are thousands of connections: a limit for each answer is none
/// for all. Any thread may use it.
package final class AnswerSpace: Sendable {
    /// What has fewer bytes isn't counted, unless its client reads slowly, and what grows is counted anew after so many more: short
    /// answers cost nothing here.
    package static let step = 64 << 10

    /// So many bytes of one answer count in the budget. The rest counts in `overflow`, so that other requests can go on.
    package let ordinaryMax: Int
    /// Memory beyond the budget, for the rare request that needs more than its share.
    package let overflow: MemoryBudget
    private let sizeMax: Int
    private let budget: MemoryBudget

    package init(
        sizeMax: Int,
        budget: MemoryBudget = MemoryBudget(size: .max),
        ordinaryMax: Int = .max,
        overflow: MemoryBudget = MemoryBudget(size: 0)
    ) {
        self.sizeMax = sizeMax
        self.budget = budget
        self.ordinaryMax = ordinaryMax
        self.overflow = overflow
    }

    /// The same space, with `MemoryBudget.forRequest` of its budgets.
    package func forRequest(_ budget: MemoryBudget) -> AnswerSpace {
        AnswerSpace(sizeMax: sizeMax, budget: budget, ordinaryMax: ordinaryMax, overflow: overflow.forRequest())
    }

    package func take(_ byteCount: Int) { resize(from: 0, to: byteCount) }
    package func giveBack(_ byteCount: Int) { resize(from: byteCount, to: 0) }

    /// Counts an answer anew, even beyond the limits.
    package func resize(from old: Int, to new: Int) {
        let ordinary: Int = min(new, ordinaryMax) - min(old, ordinaryMax)
        budget.take(ordinary, for: .responses)
        if ordinary != new - old { overflow.take(new - old - ordinary, for: .responses) }
    }

    /// Whether answers take all that they may, and `reserve` bytes more.
    package func isFull(reserve: Int = 0) -> Bool { budget.used(by: .responses) - reserve >= sizeMax }
}
