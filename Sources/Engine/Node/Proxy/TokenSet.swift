// SPDX-License-Identifier: Apache-2.0

package import Model

/// The tokens of one batch of writes, which `Set` would spend most of its time hashing again.
package struct TokenSet {
    /// Open addressing, at most half full.
    private var slots: [Token?]

    /// - Parameter capacity: the most tokens that will be inserted.
    package init(capacity: Int) {
        slots = [Token?](repeating: nil, count: 2 << (Int.bitWidth - capacity.leadingZeroBitCount))
    }

    package func contains(_ token: Token) -> Bool { slots[slot(of: token)] != nil }

    package mutating func insert(_ token: Token) { slots[slot(of: token)] = token }

    /// Inserts a partition of one of several tables, and returns whether it is new.
    mutating func insertIfNew(_ token: Token, of table: TableSchema) -> Bool {
        let mixed: Token = Token(token.value ^ Int64(truncatingIfNeeded: table.storageID.low ^ table.storageID.high))
        return exchange(&slots[slot(of: mixed)], with: mixed) == nil
    }

    private func slot(of token: Token) -> Int {
        var slot: Int = Int(truncatingIfNeeded: token.biased >> 8) & (slots.count - 1)
        while let other = slots[slot], other != token { slot = (slot + 1) & (slots.count - 1) }
        return slot
    }
}
