// SPDX-License-Identifier: Apache-2.0

/// Checks transactions that append unique elements to lists, and read whole lists, for snapshot isolation.
///
/// The final lists give the order of all appends. Each transaction has two events, its snapshot and its commit, and every dependency
/// orders two events. The history is valid if that graph has no cycle, which excludes Adya's G0, G1, G-single and G-nonadjacent, and
/// allows write skew. A snapshot must also follow every commit that was acknowledged before its transaction began.
package enum SnapshotIsolation {
    package enum Step: Hashable, Sendable {
        case append(Int64, to: Int)
        case read([Int64], from: Int)
    }

    package struct Transaction: Sendable {
        package var steps: [Step]
        /// When it began; nil for a plain write, which takes no snapshot.
        package var called: UInt64?
        /// When its commit was acknowledged.
        package var returned: UInt64?
        package var isAborted: Bool

        package init(_ steps: [Step], called: UInt64?, returned: UInt64?, isAborted: Bool = false) {
            self.steps = steps
            self.called = called
            self.returned = returned
            self.isAborted = isAborted
        }
    }

    /// The faults of a history, given the lists as they are after it.
    ///
    /// With `isSerial` it must be strictly serializable, which also excludes write skew.
    package static func faults(_ history: [Transaction], final lists: [Int: [Int64]], isSerial: Bool = false) -> [String] {
        var writers: [Int64: Int] = [:]
        var faults: [String] = []
        for (index, transaction) in history.enumerated() {
            var present: [Bool] = []
            for case .append(let element, let key) in transaction.steps {
                writers[element] = index
                present.append(lists[key]?.contains(element) == true)
            }
            if transaction.isAborted, present.contains(true) {
                faults.append("\(transaction.steps) was aborted and is applied")
            } else if present.contains(false), transaction.returned != nil || present.contains(true) {
                faults.append("\(transaction.steps) was committed and is not applied in full")
            }
        }
        for (key, list) in lists.sorted(by: { $0.key < $1.key }) {
            if Set(list).count < list.count || list.contains(where: { writers[$0] == nil }) {
                faults.append("list \(key) has an element twice, or one that nobody appended: \(list)")
            }
        }
        guard faults.isEmpty else { return faults }
        var graph = Graph(history)
        for (_, list) in lists.sorted(by: { $0.key < $1.key }) {
            let order = list.compactMap { writers[$0] }
            for (earlier, later) in zip(order, order.dropFirst()) where earlier != later {
                graph.order(commit: earlier, snapshot: later)
            }
        }
        for (index, transaction) in history.enumerated() {
            var own: [Int: [Int64]] = [:]
            for step in transaction.steps {
                switch step {
                case .append(let element, let key): own[key, default: []].append(element)
                case .read(let read, let key):
                    let (list, appended) = (lists[key] ?? [], own[key] ?? [])
                    let seen = read.dropLast(appended.count)
                    guard read == seen + appended, list.starts(with: seen) else {
                        faults.append("\(transaction.steps) read list \(key), which ends as \(list)")
                        continue
                    }
                    if let writer = seen.last.flatMap({ writers[$0] }) { graph.order(commit: writer, snapshot: index) }
                    if seen.count < list.count, let writer = writers[list[seen.count]] {
                        graph.order(snapshot: index, commit: writer)
                        if isSerial, writer != index { graph.order(commit: index, snapshot: writer) }
                    }
                }
            }
        }
        if let cycle = graph.cycle() {
            faults.append("a dependency cycle: \(cycle.map { "\(history[$0].steps)" }.joined(separator: ", "))")
        }
        return faults
    }

    /// Vertex 2i is the snapshot of transaction i, and 2i + 1 its commit. Later vertices are the times of acknowledgements.
    private struct Graph {
        private let eventCount: Int
        private var predecessors: [[Int]]

        init(_ history: [Transaction]) {
            eventCount = 2 * history.count
            predecessors = history.indices.flatMap { [[], [2 * $0]] }
            let acknowledged = history.indices.compactMap { index in history[index].returned.map { (time: $0, index: index) } }
                .sorted { $0.time < $1.time }
            for (rank, commit) in acknowledged.enumerated() {
                predecessors.append([2 * commit.index + 1] + (rank > 0 ? [eventCount + rank - 1] : []))
            }
            for (index, transaction) in history.enumerated() {
                guard let called = transaction.called, let rank = acknowledged.lastIndex(where: { $0.time < called }) else {
                    continue
                }
                predecessors[2 * index].append(eventCount + rank)
            }
        }

        mutating func order(commit earlier: Int, snapshot later: Int) { predecessors[2 * later].append(2 * earlier + 1) }

        mutating func order(snapshot earlier: Int, commit later: Int) { predecessors[2 * later + 1].append(2 * earlier) }

        /// The transactions on a cycle, if there is one.
        func cycle() -> [Int]? {
            var unvisited = predecessors
            var isOnPath = [Bool](repeating: false, count: predecessors.count)
            for root in predecessors.indices {
                var path = [root]
                while let vertex = path.last {
                    isOnPath[vertex] = true
                    guard let next = unvisited[vertex].popLast() else {
                        isOnPath[path.removeLast()] = false
                        continue
                    }
                    if isOnPath[next] { return Set(path.drop { $0 != next }.filter { $0 < eventCount }.map { $0 / 2 }).sorted() }
                    path.append(next)
                }
            }
            return nil
        }
    }
}
