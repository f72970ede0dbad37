// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model

/// Lists under conditional appends and serial reads, as in Jepsen's list-append: what was acknowledged is there once,
/// what was refused isn't, and all reads show one order, which fits the times.
final class ListWorkload: Workload {
    static let name = "list"

    private struct List {
        var history: [ListAppend.Operation] = []
        /// The last element, as somebody has seen it.
        var last: Int64?
    }

    let sessionCount = 3
    private(set) var violations: [Violation] = []
    private let context: WorkloadContext
    private var random: SplitMix64
    /// By key. All sessions work on the last one.
    private var lists = [List()]
    private var lastElement: Int64 = 0

    /// Each read gives the whole list, so after so many operations the next is begun.
    private static let operationsMax = 100

    init(_ context: WorkloadContext) {
        self.context = context
        random = context.world.makeRandom()
    }

    let preparation = [
        "CREATE TABLE IF NOT EXISTS simulation.lists (k int PRIMARY KEY, l list<int>, n int)"
    ]

    func step(_ session: Int, _ done: @escaping () -> Void) {
        if lists[lists.count - 1].history.count >= Self.operationsMax { lists.append(List()) }
        let key = lists.count - 1
        let input = draw(after: lists[key].last)
        context.send(request(input, key)) { [self, called = context.now] outcome in
            note(input, outcome, on: key, called: called)
            done()
        }
    }

    private func draw(after last: Int64?) -> ListAppend.Input {
        let choice = random.pick(0...9)
        if choice < 3 { return .read }
        lastElement += 1
        guard let last else { return .append(lastElement, .isEmpty) }
        return .append(lastElement, choice < 6 ? .hasElements : .endsWith(last))
    }

    private func request(_ input: ListAppend.Input, _ key: Int) -> ClientRequest {
        guard case .append(let element, let condition) = input else { return read(key) }
        switch condition {
        case .isEmpty:
            let values: ClientStatement = "(\(key), [\(element)], \(element))"
            return ClientRequest("INSERT INTO simulation.lists (k, l, n) VALUES \(values) IF NOT EXISTS")
        case .hasElements: return update(key, appending: element, "IF EXISTS")
        case .endsWith(let last): return update(key, appending: element, "IF n = \(last)")
        }
    }

    /// As one statement, or as a batch of two, one of which has the condition for both.
    private func update(_ key: Int, appending element: Int64, _ condition: ClientStatement) -> ClientRequest {
        guard random.pick(0...2) == 0 else {
            return ClientRequest(
                "UPDATE simulation.lists SET l = l + [\(element)], n = \(element) WHERE k = \(key) \(condition)"
            )
        }
        let statements: [ClientStatement] = [
            "UPDATE simulation.lists SET l = l + [\(element)] WHERE k = \(key) \(condition)",
            "UPDATE simulation.lists SET n = \(element) WHERE k = \(key)",
        ]
        return ClientRequest(batch: statements, timestamp: nil)
    }

    private func read(_ key: Int) -> ClientRequest {
        ClientRequest("SELECT l, n FROM simulation.lists WHERE k = \(key)", consistency: .serial)
    }

    private func note(
        _ input: ListAppend.Input,
        _ outcome: RequestOutcome,
        on key: Int,
        called: UInt64
    ) {
        switch outcome {
        // Nothing has happened. If its element is there in the end, nobody has appended it.
        case .refused: break
        case .unknown:
            guard input != .read else { return }
            lists[key].history.append(ListAppend.Operation(input, nil, called: called, returned: nil))
        case .answer(let answer):
            let output = output(of: input, answer, key)
            lists[key].history.append(
                ListAppend.Operation(input, output, called: called, returned: context.now)
            )
        }
    }

    private func output(of input: ListAppend.Input, _ answer: Answer, _ key: Int) -> ListAppend.Output {
        let last = answer.integer(0, "n")
        guard case .append(let element, _) = input else {
            let elements = answer.integers(0, "l")
            // Both are always written together.
            if elements.last != last {
                violations.append(violation("list \(key) was read in halves: \(elements) with n = \(last ?? 0)"))
            }
            lists[key].last = last
            return .elements(elements)
        }
        let isAppended = answer.isApplied == true
        lists[key].last = isAppended ? element : last
        return isAppended ? .appended : .refused(last)
    }

    func finish(_ done: @escaping () -> Void) {
        inSequence(lists.count) { [self] key, next in
            let called = context.now
            context.insist(read(key)) { [self] answer in
                // The tries before this one don't matter, since a read changes nothing.
                note(.read, .answer(answer), on: key, called: called)
                next()
            }
        } done: { [self] in
            for (key, list) in lists.enumerated() {
                violations += ListAppend.faults(list.history).map { violation("list \(key): \($0)") }
            }
            done()
        }
    }
}
