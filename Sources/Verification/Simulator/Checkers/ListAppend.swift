// SPDX-License-Identifier: Apache-2.0

/// A list that is only appended to, on conditions, and read as a whole: what a row under conditional writes and serial
/// reads is.
///
/// Whether its history is linearizable needs no search: the longest read shows the order of all appends, and what any
/// other operation has found says between which two of them it was. What is left is whether this order fits the times.
/// Kingsbury and Alvaro do the same for transactions ("Elle: inferring isolation anomalies from experimental
/// observations", 2020).
package enum ListAppend {
    package enum Condition: Hashable, Sendable {
        /// IF NOT EXISTS.
        case isEmpty
        /// IF EXISTS.
        case hasElements
        /// IF n = …, which is the last element.
        case endsWith(Int64)

        /// Whether it holds where `last` is the last element.
        fileprivate func holds(after last: Int64?) -> Bool {
            switch self {
            case .isEmpty: last == nil
            case .hasElements: last != nil
            case .endsWith(let element): last == element
            }
        }
    }

    package enum Input: Hashable, Sendable {
        case read
        /// No other operation appends the same element.
        case append(Int64, Condition)
    }

    package enum Output: Hashable, Sendable {
        /// What was read.
        case elements([Int64])
        case appended
        /// Not appended, since this is the last element; nil for an empty list.
        case refused(Int64?)
    }

    package typealias Operation = HistoryOperation<Input, Output>

    /// What is wrong with a history that ends with a read after all else; nothing if it is linearizable.
    package static func faults(_ history: [Operation]) -> [String] {
        let reads = history.compactMap(elements)
        let list = reads.max { $0.count < $1.count } ?? []
        if let other = reads.first(where: { !list.starts(with: $0) }) {
            return ["one read gave \(other), another \(list), which doesn't begin so"]
        }
        let places = Dictionary(zip(list, list.indices)) { first, _ in first }
        guard places.count == list.count else { return ["an element is there more than once: \(list)"] }
        let known = Set(history.compactMap(appended))
        var faults = list.filter { !known.contains($0) }.map { "\($0) is there, and was refused or never appended" }
        for operation in history where !fits(operation, list, places) {
            faults.append("\(operation) doesn't fit its condition in \(list)")
        }
        if let fault = disorder(history, places) { faults.append("\(fault), in \(list)") }
        return faults
    }

    /// What a read gave; nil if it is no read, or had no answer.
    private static func elements(_ operation: Operation) -> [Int64]? {
        guard case .elements(let elements)? = operation.output else { return nil }
        return elements
    }

    /// The element that an operation has appended, or may have.
    private static func appended(_ operation: Operation) -> Int64? {
        guard case .append(let element, _) = operation.input else { return nil }
        if case .refused? = operation.output { return nil }
        return element
    }

    /// Whether an append was done exactly if its condition held where it was.
    private static func fits(_ operation: Operation, _ list: [Int64], _ places: [Int64: Int]) -> Bool {
        guard case .append(let element, let condition) = operation.input else { return true }
        if case .refused(let last)? = operation.output { return !condition.holds(after: last) }
        guard let place = places[element] else { return true }
        return condition.holds(after: place == 0 ? nil : list[place - 1])
    }

    // MARK: Order

    private struct Step {
        let rank: Int
        let operation: Operation
    }

    /// An operation's place among all: twice the number of elements that it has found, and one more for an append.
    ///
    /// Nil for what may never have happened. What has happened and left no trace comes last: then the read at the end
    /// is out of order.
    private static func rank(_ operation: Operation, _ places: [Int64: Int]) -> Int? {
        switch operation.output {
        case .elements(let elements)?: return 2 * elements.count
        case .refused(let last)?:
            guard let last else { return 0 }
            return places[last].map { 2 * $0 + 2 } ?? Int.max
        case .appended?, nil:
            if let element = appended(operation), let place = places[element] { return 2 * place + 1 }
            return operation.output == nil ? nil : Int.max
        }
    }

    /// Names two operations that come the other way round than they were done; nil if there are none.
    private static func disorder(_ history: [Operation], _ places: [Int64: Int]) -> String? {
        let steps = history.compactMap { operation in
            rank(operation, places).map { Step(rank: $0, operation: operation) }
        }
        let answered = steps.compactMap { step in step.operation.returned.map { (time: $0, step: step) } }
        let ended = answered.sorted { $0.time < $1.time }
        var next = 0
        // Of those that have ended, the one that comes after all others.
        var last: Step?
        for step in steps.sorted(by: { $0.operation.called < $1.operation.called }) {
            while next < ended.count, ended[next].time < step.operation.called {
                if ended[next].step.rank > last?.rank ?? -1 { last = ended[next].step }
                next += 1
            }
            if let last, last.rank > step.rank { return "\(step.operation) comes before \(last.operation)" }
        }
        return nil
    }
}
