// SPDX-License-Identifier: Apache-2.0

import Cluster
import Model

/// Groups, resolvers and a plain writer on three partitions, over a compare-and-set that is atomic, but may time out and take effect
/// at once, later or never.
///
/// A group has one outcome, is applied in full or not at all, and overwrites no write that it has not read.
struct GroupWorld: ExplorableWorld {
    enum Bug: CaseIterable {
        /// The plain writer ignores locks.
        case writeThroughLock
        /// A part is locked whatever its version.
        case commitWithoutVersion
        /// A resolver that finds no outcome does not write "aborted".
        case abortWithoutReceipt
        /// A lock that has timed out counts as taken.
        case decideBeforeConfirmed
        /// The commit lock expires like a receipt.
        case outcomeInReceiptOnly
        /// A group is decided however old it is.
        case lateDecision
        /// The commit's timestamp ignores those of the locks.
        case commitBelowLock
    }

    enum Timeout: CaseIterable { case applied, delayed }

    enum Step {
        /// Runs one compare-and-set of a machine's round.
        case run(machine: Int, index: Int, Timeout?)
        case runDelayed(Int)
        /// Starts a resolver for the lock of a partition, or with nil for a commit that is retried through another node.
        case resolve(group: Int, partition: Int?)
        case writePlainly
        case expireReceipts
        case crashAll
    }

    private struct Partition: Hashable {
        var record: LockRecord?
        /// The timestamp of its last write. Its replicas' clocks are at that.
        var time: Int64 = 0
        var version: Int64 = 0
        /// The groups whose parts are applied here.
        var applied: [Int] = []
    }

    private struct Machine: Hashable {
        let group: Int
        let isCoordinator: Bool
        var state: GroupMachine
        var replies: [GroupReply?]
    }

    private struct Delayed: Hashable {
        let group: Int
        let step: GroupStep
    }

    private static let partitionCount: Int = 3
    /// The first partition's replicas have closed this time, and the others have not heard of it.
    private static let closedTime: Int64 = 100
    private static let table: UUID = UUID(high: 0, low: 0)

    private let bug: Bug?
    /// The partitions of each group. The first group is the older.
    private let groups: [[Int]]
    /// The data partitions, and then the home of each group.
    private var partitions: [Partition]
    /// The versions that each group has read; nil before its first step.
    private var versions: [[Int64]?]
    private var machines: [Machine] = []
    private var delayed: [Delayed] = []
    /// The outcome that each group's client has been told.
    private var reported: [GroupMachine.Outcome]
    private var hasPlainWrite: Bool
    private var haveReceiptsExpired: Bool = false
    private(set) var violation: String?

    init(groups: [[Int]], hasPlainWrite: Bool, bug: Bug? = nil) {
        (self.groups, self.hasPlainWrite, self.bug) = (groups, hasPlainWrite, bug)
        partitions = Array(repeating: Partition(), count: Self.partitionCount + groups.count)
        partitions[0].time = Self.closedTime
        versions = groups.map { _ in nil }
        reported = groups.map { _ in .unknown }
        for (group, parts) in groups.enumerated() {
            start(GroupMachine(committing: parts.map(Self.partition), failuresMax: 1, waitsMax: 1), group, isCoordinator: true)
        }
    }

    var isIdle: Bool { machines.isEmpty }

    var steps: [(step: Step, isFault: Bool)] {
        var steps: [(step: Step, isFault: Bool)] = delayed.indices.map { (.runDelayed($0), false) }
        for (number, machine) in machines.enumerated() {
            for index in machine.replies.indices where machine.replies[index] == nil {
                steps.append((.run(machine: number, index: index, nil), false))
                steps += Timeout.allCases.map { (.run(machine: number, index: index, $0), true) }
            }
        }
        for group in groups.indices where versions[group] != nil {
            let locked: [Int?] = groups[group].filter { holder(of: $0) == group }
            steps += (locked + [nil]).map { (.resolve(group: group, partition: $0), true) }
        }
        if hasPlainWrite, partitions[1].record == nil || bug == .writeThroughLock { steps.append((.writePlainly, false)) }
        if !haveReceiptsExpired { steps.append((.expireReceipts, true)) }
        if !isIdle { steps.append((.crashAll, true)) }
        return steps
    }

    mutating func take(_ step: Step) {
        switch step {
        case .run(let machine, let index, let timeout): run(machine, index, timeout)
        case .runDelayed(let index):
            let late: Delayed = delayed.remove(at: index)
            _ = perform(late.step, of: late.group)
        case .resolve(let group, let partition):
            start(
                GroupMachine(resolving: partition.map { [Self.partition($0)] } ?? [], failuresMax: 1),
                group,
                isCoordinator: false
            )
        case .writePlainly:
            hasPlainWrite = false
            partitions[1].time += 1
            partitions[1].version = partitions[1].time
        case .expireReceipts:
            haveReceiptsExpired = true
            for home in Self.partitionCount..<partitions.count where holder(of: home) == nil || bug == .outcomeInReceiptOnly {
                partitions[home].record = nil
            }
        case .crashAll: machines = []
        }
        for group in groups.indices where reported[group] == .aborted && appliedCount(of: group) > 0 {
            violate("group \(group) was reported as aborted and is applied")
        }
    }

    mutating func recover() {
        for index in partitions.indices {
            guard let group = holder(of: index) else { continue }
            take(.resolve(group: group, partition: index < Self.partitionCount ? index : nil))
            while let index = machines.first?.replies.firstIndex(of: nil) { take(.run(machine: 0, index: index, nil)) }
        }
        if partitions.indices.contains(where: { holder(of: $0) != nil }) { violate("a lock is left after recovery") }
        for group in groups.indices where ![0, groups[group].count].contains(appliedCount(of: group)) {
            violate("group \(group) is applied in part")
        }
    }

    private static func partition(_ index: Int) -> TablePartition { TablePartition(table, [UInt8(index)]) }

    private func holder(of partition: Int) -> Int? { partitions[partition].record?.group.map { Int($0.age) } }

    private func appliedCount(of group: Int) -> Int { partitions.count { $0.applied.contains(group) } }

    private mutating func violate(_ text: String) { violation = violation ?? text }

    private mutating func start(_ machine: GroupMachine, _ group: Int, isCoordinator: Bool) {
        machines.append(
            Machine(group: group, isCoordinator: isCoordinator, state: machine, replies: machine.steps.map { _ in nil })
        )
    }

    private mutating func run(_ number: Int, _ index: Int, _ timeout: Timeout?) {
        var machine: Machine = machines[number]
        let (group, step): (Int, GroupStep) = (machine.group, machine.state.steps[index])
        versions[group] = versions[group] ?? partitions.indices.map { groups[group].contains($0) ? partitions[$0].version : 0 }
        if timeout == .delayed { delayed.append(Delayed(group: group, step: step)) }
        let reply: GroupReply = timeout == .delayed ? .failed : perform(step, of: group)
        machine.replies[index] = timeout == nil ? reply : .failed
        if bug == .decideBeforeConfirmed, timeout != nil, case .lock = step {
            machine.replies[index] = .locked(time: Self.closedTime)
        }
        if !machine.replies.contains(nil) {
            machine.state.take(machine.replies.compactMap { $0 })
            machine.replies = machine.state.steps.map { _ in nil }
            // A commit must be retried while its receipt lives.
            if machine.isCoordinator || !haveReceiptsExpired { report(machine.state.outcome, of: group) }
        }
        if machine.replies.isEmpty { machines.remove(at: number) } else { machines[number] = machine }
    }

    private mutating func report(_ outcome: GroupMachine.Outcome, of group: Int) {
        guard outcome != .unknown else { return }
        if reported[group] != .unknown, reported[group] != outcome { violate("group \(group) has two outcomes") }
        if outcome != .aborted, appliedCount(of: group) < groups[group].count {
            violate("group \(group) is acknowledged too early")
        }
        reported[group] = outcome
    }

    private mutating func perform(_ step: GroupStep, of group: Int) -> GroupReply {
        let index: Int = step.partition.map { Int($0.key[0]) } ?? Self.partitionCount + group
        let timestamp: Int64 = partitions[index].time + 1
        let (effect, reply): GroupRules.Result = rule(step, of: group, in: index, timestamp: timestamp)
        switch effect {
        case .keep: return reply
        case .put(let record): partitions[index].record = record
        case .remove: partitions[index].record = nil
        case .apply(_, let time):
            if index == 0, time <= Self.closedTime { violate("group \(group) writes at a closed time") }
            if partitions[index].version != versions[group]?[index] {
                violate("group \(group) overwrites a write that it has not read")
            }
            partitions[index] = Partition(
                record: nil,
                time: max(time, timestamp),
                version: time,
                applied: partitions[index].applied + [group]
            )
        }
        partitions[index].time = max(partitions[index].time, timestamp)
        return reply
    }

    private func rule(_ step: GroupStep, of group: Int, in index: Int, timestamp: Int64) -> GroupRules.Result {
        let header: GroupHeader = GroupHeader(
            id: [UInt8(group)],
            homeKeyspace: "",
            coordinator: NodeID(Self.table),
            start: 0,
            age: Int64(group),
            epoch: 0
        )
        let found: LockRecord? = partitions[index].record
        switch step {
        case .lock:
            let holds: Bool = partitions[index].version == versions[group]?[index] || bug == .commitWithoutVersion
            return GroupRules.lock(header, mutation: [], holds: holds, found: found, timestamp: timestamp)
        case .decide(let floor):
            return GroupRules.decide(
                header,
                parts: groups[group].map(Self.partition),
                above: bug == .commitBelowLock ? 0 : floor,
                isLate: haveReceiptsExpired && bug != .lateDecision,
                found: found,
                timestamp: timestamp
            )
        case .recover: return bug == .abortWithoutReceipt && found == nil ? (.keep, .aborted) : GroupRules.recover(found: found)
        case .apply(_, let time): return GroupRules.apply(header.id, time: time, found: found)
        case .unlock: return GroupRules.unlock(header.id, found: found)
        case .finish: return GroupRules.finish(found: found)
        }
    }
}
