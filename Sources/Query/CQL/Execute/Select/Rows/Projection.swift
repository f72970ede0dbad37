// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Storage

/// Writes the selected values of a decoded row as the cells of a result.
struct Projection {
    private let selectors: [Selector]
    /// The selectors' slots if each is just a column; otherwise empty.
    private let slots: [Int]

    /// Copies `selectors`, so that shards count no references to a shared array.
    init(_ selectors: [Selector]) {
        var slots: [Int] = []
        slots.reserveCapacity(selectors.count)
        for index in selectors.indices { if case .column(let slot) = selectors[index] { slots.append(slot) } }
        // A column that is selected many times is metered as functions are.
        let isPlain: Bool = slots.count == selectors.count && !SelectPlan.computesRows(selectors, slotCount: (slots.max() ?? 0) + 1)
        self.slots = isPlain ? slots : []
        self.selectors = isPlain ? [] : selectors.map(\.self)
    }

    /// Appends the row that the evaluator's decoder holds.
    @inline(__always)
    func append(_ evaluator: inout SelectorEvaluator, to cells: inout ByteWriter) throws(CQLError) {
        guard !slots.isEmpty else { return try appendComputed(&evaluator, to: &cells) }
        for index in slots.indices {
            evaluator.decoder.appendValue(ofSlot: slots[index], to: &cells)
            try evaluator.checkSize(cells.count)
        }
    }

    /// Whether each selector is just a column.
    var isPlain: Bool { !slots.isEmpty }

    /// Appends some rows of a block, whose columns are the slots. Only if it `isPlain`.
    func append(_ rows: [Int], of block: BlockCells, to cells: inout ByteWriter) {
        let columns: [UnsafeBufferPointer<ByteView?>] = slots.map { block[$0] }
        for row in rows {
            for column in columns {
                let value: ByteView? = column[row]
                cells.appendBigEndian(Int32(truncatingIfNeeded: value?.count ?? -1))
                if let value { cells.append(value) }
            }
        }
    }

    @inline(never)
    private func appendComputed(_ evaluator: inout SelectorEvaluator, to cells: inout ByteWriter) throws(CQLError) {
        evaluator.takenBytes = 0
        for selector in selectors { try evaluator.append(selector, to: &cells) }
    }
}
