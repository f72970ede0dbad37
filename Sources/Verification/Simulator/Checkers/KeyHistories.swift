// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// The histories of independent keys, of which a few are worked on at a time.
struct KeyHistories<Model: SequentialModel> {
    typealias Operation = HistoryOperation<Model.Input, Model.Output>

    /// A longer history is too hard to check, so a new key takes the place of one that has as many operations.
    private static var operationsMax: Int { 50 }

    private var histories: [[Operation]]
    private var active: [(key: Int, begun: Int)]

    init(activeCount: Int) {
        histories = Array(repeating: [], count: activeCount)
        active = (0..<activeCount).map { ($0, 0) }
    }

    /// Keys are numbered from 0.
    var keyCount: Int { histories.count }

    /// Chooses the key of the next operation.
    mutating func draw(_ random: inout SplitMix64) -> Int {
        let place = random.pick(0...active.count - 1)
        let key = active[place].key
        active[place].begun += 1
        if active[place].begun == Self.operationsMax {
            active[place] = (histories.count, 0)
            histories.append([])
        }
        return key
    }

    mutating func add(_ operation: Operation, to key: Int) { histories[key].append(operation) }

    /// A sentence for each history that is not linearizable, and how many could not be decided.
    func check() -> (faults: [String], undecided: Int) {
        let verdicts = histories.map { Linearizability.check(Model.self, $0) }
        let faults = histories.indices.filter { verdicts[$0] == .violated }.map { key in
            let lines = histories[key].sorted { $0.called < $1.called }.map { "\n    \($0)" }
            return "the history of key \(key) is not linearizable:" + lines.joined()
        }
        return (faults, verdicts.count { $0 == .undecided })
    }
}
