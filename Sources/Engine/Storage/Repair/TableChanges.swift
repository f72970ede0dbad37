// SPDX-License-Identifier: Apache-2.0

package import Model

/// Which tokens of a table were written to since a repair has proven them to be the same on all replicas, so that the next
/// repair passes over the others. By *parts*: 4,096 of equal width make up all tokens.
///
/// Each repair that begins here has a turn, a number that grows; each write notes the present one for its part. So a part
/// is as it was proven if its last write was before the turn of the repair that has proven it. Nothing of this is on the
/// disk: after a start nothing is proven.
package struct TableChanges: Sendable {
    private struct Proven {
        let parts: Range<Int>
        let repair: UInt64
        let turn: UInt32
    }

    /// A part's tokens differ in so many low bits.
    private static let width: UInt64 = 52
    /// So many repairs may run at once.
    private static let begunMax = 256

    /// The first part that the shard has tokens of, and how many there are from there.
    private let first: Int
    private let count: Int
    /// By part, the turn at its last write; empty before the first write.
    private var writes: [UInt32] = []
    private var turn: UInt32 = 1
    /// Those that are over, since they have proven something or something was forgotten, stay for a while: what was sent of them
    /// twice may come later.
    private var begun: [(repair: UInt64, turn: UInt32, isOver: Bool, watermark: UInt64?)] = []
    /// In order and apart.
    private var proven: [Proven] = []

    /// - Parameter tokens: those of the shard, in order.
    package init(tokens: [TokenRange]) {
        let parts = tokens.flatMap { [Self.part(of: $0.first), Self.part(of: $0.last)] }
        first = parts.first ?? 0
        count = (parts.last ?? -1) + 1 - (parts.first ?? 0)
    }

    private static func part(of token: Token) -> Int { Int(token.biased >> width) }

    /// Notes a write.
    package mutating func note(_ token: Token) {
        if writes.isEmpty { writes = [UInt32](repeating: 0, count: count) }
        let index = Self.part(of: token) - first
        guard index >= 0, index < writes.count else { return forget() }
        writes[index] = turn
    }

    /// Rows have come or gone in another way than by writes: nothing is proven any more.
    package mutating func forget() {
        proven = []
        for index in begun.indices { begun[index].isOver = true }
    }

    /// A repair begins: what is written from now on it may have missed. It begins once: by a message that comes a second time,
    /// maybe after the comparison, what was written in between would count as compared.
    package mutating func begin(_ repair: UInt64) {
        guard !begun.contains(where: { $0.repair == repair }) else { return }
        turn += 1
        begun.append((repair, turn, false, nil))
        if begun.count > Self.begunMax { begun.remove(at: begun.firstIndex { $0.isOver } ?? 0) }
    }

    /// Whether a repair has begun here and may still prove something: nothing has been forgotten since.
    package func hasBegun(_ repair: UInt64) -> Bool { begun.contains { $0.repair == repair && !$0.isOver } }

    /// Notes the watermark of a repair that has begun (`RepairMarks`). As with `begin`, only the first call counts.
    package mutating func note(watermark: UInt64, of repair: UInt64) {
        guard let index = begun.firstIndex(where: { $0.repair == repair }), begun[index].watermark == nil else { return }
        begun[index].watermark = watermark
    }

    /// Nil unless the repair has one and may still prove something.
    package func watermark(of repair: UInt64) -> UInt64? { begun.first { $0.repair == repair && !$0.isOver }?.watermark }

    /// A repair that had begun here has proven ranges: all replicas had the same at some time since.
    package mutating func prove(_ ranges: [TokenRange], by repair: UInt64) {
        guard let index = begun.firstIndex(where: { $0.repair == repair && !$0.isOver }) else { return }
        begun[index].isOver = true
        let turn = begun[index].turn
        for parts in ranges.map({ Self.wholeParts(of: $0) }) where !parts.isEmpty {
            var next: [Proven] = []
            for old in proven {
                let before = old.parts.clamped(to: 0..<parts.lowerBound)
                let after = old.parts.clamped(to: parts.upperBound..<Int.max)
                for left in [before, after] where !left.isEmpty {
                    next.append(Proven(parts: left, repair: old.repair, turn: old.turn))
                }
            }
            let place = next.firstIndex { $0.parts.lowerBound >= parts.upperBound } ?? next.count
            next.insert(Proven(parts: parts, repair: repair, turn: turn), at: place)
            proven = next
        }
    }

    /// What hasn't changed in a range since it was proven, in order.
    package func unchanged(in range: TokenRange) -> [RepairedRange] {
        var found: [RepairedRange] = []
        let wanted = Self.wholeParts(of: range)
        for run in proven {
            var start: Int?
            let parts = run.parts.clamped(to: wanted)
            for part in parts {
                let isChanged = !writes.isEmpty && writes[part - first] >= run.turn
                if !isChanged, start == nil { start = part }
                if isChanged, let from = start {
                    found.append(RepairedRange(Self.tokens(of: from..<part), by: run.repair))
                    start = nil
                }
            }
            if let from = start {
                found.append(RepairedRange(Self.tokens(of: from..<parts.upperBound), by: run.repair))
            }
        }
        return found
    }

    /// The parts of which a range has all tokens.
    private static func wholeParts(of range: TokenRange) -> Range<Int> {
        let rest = (1 as UInt64) << width - 1
        let lower = part(of: range.first) + (range.first.biased & rest == 0 ? 0 : 1)
        let upper = part(of: range.last) + (range.last.biased & rest == rest ? 1 : 0)
        return lower..<max(lower, upper)
    }

    private static func tokens(of parts: Range<Int>) -> TokenRange {
        let last = UInt64(parts.upperBound - 1) << width | ((1 as UInt64) << width - 1)
        return TokenRange(Token(biased: UInt64(parts.lowerBound) << width), Token(biased: last))
    }
}
