// SPDX-License-Identifier: Apache-2.0

/// What long answers to clients take of a node's memory, from their first rows until they are sent.
///
/// One connection may have a thousand of them in work, and there are thousands of connections: a limit for each answer is none
/// for all. Any thread may use it.
package final class AnswerSpace: Sendable {
    /// What has fewer bytes isn't counted, unless its client reads slowly, and what grows is counted anew after so many more: short
    /// answers cost nothing here.
    package static let step = 64 << 10

    private let sizeMax: Int
    private let budget: MemoryBudget

    package init(sizeMax: Int, budget: MemoryBudget = MemoryBudget(size: .max)) { (self.sizeMax, self.budget) = (sizeMax, budget) }

    package func take(_ byteCount: Int) { budget.take(byteCount, for: .responses) }
    package func giveBack(_ byteCount: Int) { budget.release(byteCount, for: .responses) }

    /// Whether answers take all that they may, and `reserve` bytes more.
    package func isFull(reserve: Int = 0) -> Bool { budget.used(by: .responses) - reserve >= sizeMax }
}
