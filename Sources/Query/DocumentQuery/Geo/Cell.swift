// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// A square of a quadtree, numbered as S2 numbers the cells of the globe.
///
/// The id has three bits for one of the roots, two bits for each level, and then a 1. So the ids of a cell's descendants lie in
/// one range around its own.
struct Cell: Hashable {
    enum Overlap { case outside, partly, inside }

    static let leafLevel: Int = 30
    /// The six faces of the globe.
    ///
    /// A plane has only the first.
    static let roots: [Cell] = (0..<6).map { Cell(id: $0 << 61 | 1 << 60) }
    /// Coverings end at cells of about 1 m.
    private static let finestLevel: Int = 23

    let id: UInt64

    var level: Int { Self.leafLevel - id.trailingZeroBitCount / 2 }
    /// What an index stores.
    var value: Value { .int64(Int64(bitPattern: id)) }
    private var lowestBit: UInt64 { id & (0 &- id) }
    private var children: [Cell] { (0..<4).map { Cell(id: id - lowestBit + (2 * $0 + 1) * (lowestBit >> 2)) } }
    private var parent: Cell? { level == 0 ? nil : Cell(id: id & (0 &- lowestBit << 2) | lowestBit << 2) }

    /// At most `limit` cells that together hold a region: the largest are split first, while there is room.
    ///
    /// Stored terms come from it, so its result must not change. That is why it does not use S2's own coverer.
    static func covering(from roots: some Sequence<Cell>, limit: Int, _ overlap: (Cell) -> Overlap) -> [Cell] {
        func relevant(_ cells: some Sequence<Cell>) -> [(cell: Cell, overlap: Overlap)] {
            cells.map { ($0, overlap($0)) }.filter { $0.1 != .outside }
        }
        var (queue, result) = (relevant(roots)[...], [Cell]())
        while let (cell, overlap) = queue.popFirst() {
            if overlap == .partly, cell.level < finestLevel, case let children = relevant(cell.children),
                result.count + queue.count + children.count <= limit
            {
                queue += children
            } else {
                result.append(cell)
            }
        }
        return result
    }

    /// The ids of all cells that overlap these.
    ///
    /// - Parameter includesAncestors: false if only leaves are stored.
    static func bounds(of cells: [Cell], includesAncestors: Bool) -> ValueBounds {
        let descendants = cells.map { cell in
            let ends = [cell.id - (cell.lowestBit - 1), cell.id + (cell.lowestBit - 1)].map {
                ValueInterval(point: Cell(id: $0).value)
            }
            return ValueInterval(lower: ends[0].lower, upper: ends[1].upper)
        }
        let ancestors = includesAncestors ? Set(cells.flatMap { sequence(first: $0, next: \.parent).dropFirst() }) : []
        return ValueBounds(descendants + ancestors.map { ValueInterval(point: $0.value) })
    }
}
