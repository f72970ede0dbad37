// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// The `window` of a window function: which documents around the current one it sees.
struct WindowBounds: Sendable {
    /// Distances from the current document; nil is unbounded.
    private var lower: Value?
    private var upper: Value?
    /// Whether distances are in the value of the sort field, not in documents.
    private var isRange = false
    private var unit: DateUnit?
    /// Whether a bound is "current", which in a range leaves out the documents that tie with the current one beyond it.
    private var isCurrent: (lower: Bool, upper: Bool) = (false, false)

    /// Whether documents leave the window as it moves.
    var slides: Bool { lower != nil }
    /// Whether each document sees its whole partition.
    var isWhole: Bool { lower == nil && upper == nil }

    init(_ given: Value?, sortBy: Document, _ parser: ExpressionParser) throws {
        func invalid(_ expected: String, _ code: ErrorCode = .failedToParse) -> DocumentError {
            DocumentError(code, "a window", needs: expected, got: given)
        }
        let parts = try Parameters(
            ["documents": nil, "range": nil, "unit": nil],
            notDocument: .failedToParse,
            unknown: .failedToParse
        )
        .read(given ?? [:], of: "a window")
        isRange = parts[1] != nil
        guard isRange ? parts[0] == nil : parts[2] == nil else {
            throw invalid("either documents, or a range and perhaps its unit")
        }
        guard let pair = parts[0] ?? parts[1] else { return }
        guard let ends = pair.asArray, ends.count == 2 else { throw invalid("two bounds") }
        guard parts[2]?.type ?? .string == .string else { throw invalid("a string as unit") }
        unit = try parts[2].map { try DateUnit($0, of: "a window") }
        let needsWhole = !isRange || unit != nil
        let distances = try ends.map { end -> Value? in
            if end.asString == "unbounded" { return nil }
            let distance = end.asString == "current" ? .int32(0) : end.type == .string ? nil : try parser.parse(end).constant
            guard needsWhole ? distance.asExactInt32 != nil : distance?.isNumber == true else {
                throw invalid("\"unbounded\", \"current\" or constant \(needsWhole ? "whole numbers" : "numbers") as bounds")
            }
            return distance
        }
        (lower, upper) = (distances[0], distances[1])
        isCurrent = (ends[0].asString == "current", ends[1].asString == "current")
        if let lower, let upper, lower.compare(upper) > 0 {
            throw invalid("a lower bound that is not above the upper one", 5_339_900)
        }
        if isRange {
            guard Array(sortBy).count == 1 else { throw invalid("a sortBy of one field", 5_339_902) }
            guard sortBy.first?.value.asClampedInt64 == 1 else { throw invalid("an ascending sortBy", 8_947_401) }
        } else if sortBy.isEmpty, lower != nil || upper != nil {
            throw invalid("a sortBy", 5_339_901)
        }
    }

    /// A function from a document's index to the indexes in its window.
    ///
    /// It is fast if it is called in ascending order.
    func ranges(in partition: WindowPartition) -> (Int) throws -> Range<Int> {
        let count = partition.count
        guard isRange else {
            let (lower, upper) = (lower.asExactInt32, upper.asExactInt32)
            return { index in
                let start = min(max(lower.map { index + $0 } ?? 0, 0), count)
                return start..<min(max(upper.map { index + $0 + 1 } ?? count, start), count)
            }
        }
        /// Moves `place` to the first document whose position compares with `bound` as `order` or greater.
        func seek(_ place: inout Int, _ bound: Value, order: Int) throws {
            while place < count, try position(at: place, in: partition).compare(bound).signum() < order { place += 1 }
            // Adding months can move a bound backward.
            while place > 0, try position(at: place - 1, in: partition).compare(bound).signum() >= order { place -= 1 }
        }
        var (start, end) = (0, upper == nil ? count : 0)
        return { index in
            let current = try position(at: index, in: partition)
            if isCurrent.lower { start = index } else if let lower { try seek(&start, shift(current, by: lower), order: 0) }
            if isCurrent.upper { end = index + 1 } else if let upper { try seek(&end, shift(current, by: upper), order: 1) }
            return start..<max(start, end)
        }
    }

    private func position(at index: Int, in partition: WindowPartition) throws -> Value {
        let position = try partition.position(at: index)
        guard let position, unit == nil ? position.isNumber : position.type == .date else {
            throw DocumentError(
                unit != nil ? 5_429_513 : position?.type == .date ? 5_429_413 : 5_429_414,
                "a range window",
                needs: unit == nil ? "numbers to sort by" : "dates to sort by",
                got: position
            )
        }
        return position
    }

    private func shift(_ position: Value, by distance: Value) -> Value {
        guard let unit, let time = position.asTime, let amount = distance.asExactInt64 else {
            return ArithmeticOperators.sum(position, distance)
        }
        return .date(unit.add(amount, to: time, in: .utc) ?? (amount < 0 ? .min : .max))
    }
}
