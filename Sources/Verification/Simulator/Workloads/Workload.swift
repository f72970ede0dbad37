// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model

/// Something that was not as it must be.
package struct Violation: Hashable, Sendable, CustomStringConvertible {
    /// The workload whose checker found it, or "start".
    package let workload: String
    package let sentence: String

    package var description: String { "\(workload): \(sentence)" }
}

/// Work for a cluster by several sessions, each of which does one thing after the other, and a checker that
/// knows what must be true of the answers.
protocol Workload: AnyObject {
    static var name: String { get }
    /// How many sessions work beside each other.
    var sessionCount: Int { get }
    /// How many times as long as others its sessions pause: what they do costs more.
    var pauseFactor: Int { get }
    /// The statements that make its tables, which are tried until they are done.
    var preparation: [String] { get }
    /// The commands that make its collections, which are tried until they are done. In some runs they come amid the faults.
    var setupCommands: [ClientRequest] { get }
    /// Does one thing and calls `done`.
    func step(_ session: Int, _ done: @escaping () -> Void)
    /// Near the end, when all is well again but that a node was stopped in good order: writes what that one misses, and
    /// calls `done` when it has an answer for everything.
    func work(without machine: Machine, _ done: @escaping () -> Void)
    /// When all is well again: reads what is left, and calls `done` when it has an answer for everything.
    func finish(_ done: @escaping () -> Void)
    /// What was found wrong, at any time.
    var violations: [Violation] { get }
    /// Histories that the checker could not decide about.
    var undecided: Int { get }
}

extension Workload {
    var pauseFactor: Int { 1 }

    var setupCommands: [ClientRequest] { [] }

    var undecided: Int { 0 }

    func work(without machine: Machine, _ done: @escaping () -> Void) { done() }

    func violation(_ sentence: String) -> Violation {
        Violation(workload: Self.name, sentence: sentence)
    }
}

/// What a workload is made with. Each has its own.
final class WorkloadContext {
    let world: World
    private let client: SimulatedClient
    private let nodeCount: Int
    /// How far the clocks of two nodes may be apart, in milliseconds.
    private let clockError: Int
    /// Whether one data center may decide alone: what only its replicas know of must not be lost with their disks.
    let mayDecideLocally: Bool
    /// Whether every node can read what it has at any time.
    let isAlwaysReadable: Bool
    /// The kinds that the run's schedule has.
    let faults: Set<FaultKind>
    /// Whether a node may lose durable records, which would break the promises of other workloads and of movements.
    let mayLoseLogTails: Bool
    /// The machines that belong to the cluster, or have yet to join or to leave it.
    var members: [Machine] { operations.members }
    /// What changes them.
    let operations: ClusterOperations
    var random: SplitMix64
    /// The kinds of work that the workload has finished in the current phase of the run.
    var reached: Set<Goal> = []
    /// Whether the workload must show now that it can reach its goals, even if it has used up its schema changes.
    var isCheckingProgress: Bool = false
    private var lastTimestamp: Int64 = 0
    /// Whether a workload may add write errors of its own to those of the schedule.
    let mayFailDisks: Bool

    init(
        _ world: World,
        _ client: SimulatedClient,
        _ operations: ClusterOperations,
        nodeCount: Int,
        _ schedule: FaultSchedule,
        isOnlyWorkload: Bool = false
    ) {
        mayLoseLogTails = isOnlyWorkload && nodeCount >= 3 && !operations.expectsLastingFault
            && schedule.faults.contains { $0.kind == .crash } && !schedule.faults.contains(where: \.kind.isOperation)
        mayFailDisks = isOnlyWorkload && !operations.expectsLastingFault && schedule.faults.contains { $0.kind == .writeErrors }
        clockError = schedule.clockError
        let mayLoseNode = operations.expectsLastingFault || schedule.faults.contains { [.replace, .emptyDisk].contains($0.kind) }
        mayDecideLocally = operations.dataCenterCount == 1 || !mayLoseNode
        isAlwaysReadable = !schedule.faults.contains { $0.kind == .readErrors || $0.kind == .bitFlips }
        faults = Set(schedule.faults.map(\.kind))
        self.operations = operations
        self.nodeCount = nodeCount
        self.world = world
        self.client = client
        random = world.makeRandom()
    }

    var now: UInt64 { world.now }

    /// Whether nothing is made to fail, so that every request should succeed.
    var isFaultless: Bool { faults.isEmpty && !operations.expectsLastingFault }

    var hasPartitions: Bool { faults.contains(.partition) }

    /// While it is the same, what a read at a quorum has shown holds for all later ones.
    struct Steadiness: Equatable {
        /// A process that ends forgets what wasn't on its disk yet, which reads show.
        let endCount: Int
        /// New owners of a range get what was acknowledged.
        let placementEpoch: UInt64
    }

    /// Nil while some nodes have yet to hear that ranges have other owners: of a write that failed they may show what the others
    /// don't.
    var steadiness: Steadiness? {
        let epochs = operations.placementEpochs
        return epochs.count > 1 ? nil : Steadiness(endCount: world.endCount, placementEpoch: epochs.first ?? 0)
    }

    /// Whether all clocks show about the same time, so that values expire, and deletions are purged, when clients expect it.
    var hasCloseClocks: Bool { clockError < 3000 }

    /// Whether clocks differ by less than the three hours for which receipts of document writes are kept.
    var keepsReceipts: Bool { !isCluster || clockError < 9_000_000 }

    /// Whether no clock jumps so far that the outcome of a commit expires while it is retried.
    var keepsOutcomes: Bool { clockError < 9_000_000 }

    /// Whether timestamps follow the order of requests.
    var hasExactClocks: Bool { clockError == 0 }

    /// Whether there are several nodes, and so replicas.
    var isCluster: Bool { nodeCount > 1 }

    /// A level that sees what was written at any other that it gives: where there are several data centers, not always the
    /// same.
    func quorum() -> Consistency {
        operations.dataCenterCount > 1 && !operations.expectsLastingFault && random.pick(0...3) == 0 ? .eachQuorum : .quorum
    }

    /// A grace period of deletions, in seconds: as short as `short` where there is one node. Where there are
    /// several, a replica may miss a deletion until it is repaired, and no run is longer than this.
    func grace(short: Int) -> Int { nodeCount > 1 ? 100_000 : short }

    /// A machine that any client may choose to talk to. As drivers do, it mostly avoids one that has failed for good.
    ///
    /// - Parameter isLocal: whether it has to stand in the data center of the first one.
    func coordinator(isLocal: Bool = false) -> Machine {
        var members = members.filter { $0.lastingFault == nil || random.chance(0.1) }
        // Sessions that all wait for a stopped coordinator would leave its record without a rival.
        if faults.contains(.interruption), members.contains(where: \.isHung), random.chance(0.9) {
            let awake: [Machine] = members.filter { !$0.isHung }
            if !awake.isEmpty { members = awake }
        }
        if isLocal {
            let center = operations.location(of: world.machines[0]).dataCenter
            let local = members.filter { operations.location(of: $0).dataCenter == center }
            if !local.isEmpty { members = local }
        }
        return members[random.pick(0...members.count - 1)]
    }

    /// When deletions may be purged, as options of a table: after `short` seconds where there is one node; when repairs have
    /// proven them where there are several, if the clocks allow it.
    func purging(short: Int) -> String {
        guard nodeCount > 1, hasCloseClocks else { return "gc_grace_seconds = \(grace(short: short))" }
        return "gc_grace_seconds = 10"
            + " AND tombstone_gc = {'mode': 'repair', 'propagation_delay_in_seconds': '15'}"
    }

    /// A timestamp above all that were given out before: the clients' clock is right.
    func timestamp() -> Int64 {
        lastTimestamp = max(lastTimestamp + 1, SimulatedClock.epoch + Int64(world.now / 1000))
        return lastTimestamp
    }

    /// Sends a request to any machine.
    func send(_ request: ClientRequest, _ completion: @escaping (RequestOutcome) -> Void) {
        send(request, to: coordinator(), completion)
    }

    func send(_ request: ClientRequest, to machine: Machine, timeout: UInt64? = nil, _ completion: @escaping (RequestOutcome) -> Void) {
        // An index build runs at the rate of compaction, which some seeds keep very low. A client that gives up only adds another build.
        let waitsForBuild: Bool = isCheckingProgress && request.command?.first?.name == "createIndexes"
        client.send(request, to: machine, timeout: waitsForBuild ? 30 * SimulatedTime.second : timeout) { [self] outcome in
            if let answer = outcome.answer, answer.reply?.isSuccess != false, let goal = Goal(request) { reached.insert(goal) }
            completion(outcome)
        }
    }

    /// Reads page after page, each from any machine. `completion` gets the rows of all, or nil if a page had no answer.
    func readPages(
        _ request: ClientRequest,
        after rows: [[[UInt8]?]] = [],
        _ completion: @escaping (Answer?) -> Void
    ) {
        send(request) { [self] outcome in
            guard let page = outcome.answer else { return completion(nil) }
            let all = rows + page.rows
            guard let state = page.pagingState else { return completion(Answer(columns: page.columns, rows: all)) }
            var next = request
            next.pagingState = state
            readPages(next, after: all, completion)
        }
    }

    /// Reads page after page, from the first one again until all are answered.
    func insistOnPages(_ request: ClientRequest, _ completion: @escaping (Answer) -> Void) {
        readPages(request) { [self] answer in
            if let answer { return completion(answer) }
            world.after(200 * SimulatedTime.millisecond) { [self] in insistOnPages(request, completion) }
        }
    }

    /// Repairs tables where there are replicas.
    func repair(_ tables: [String], _ done: @escaping () -> Void) {
        let members = isCluster ? members : []
        inSequence(members.count) { [operations] index, next in
            operations.repair(members[index], tables: tables, isFull: true) { _, _ in next() }
        } done: {
            done()
        }
    }

    /// Sends a request to any machine until it is answered.
    func insist(_ request: ClientRequest, _ completion: @escaping (Answer) -> Void) {
        insist(request, to: nil, completion)
    }

    /// Sends a request to `machine`, or any, until it is answered.
    func insist(
        _ request: ClientRequest,
        to machine: Machine?,
        _ completion: @escaping (Answer) -> Void
    ) {
        send(request, to: machine ?? coordinator()) { [self] outcome in
            if let answer = outcome.answer { return completion(answer) }
            world.after(200 * SimulatedTime.millisecond) { [self] in
                insist(request, to: machine, completion)
            }
        }
    }
}

/// Does things one after the other and then calls `done`.
func inSequence(
    _ count: Int,
    _ body: @escaping (Int, @escaping () -> Void) -> Void,
    done: @escaping () -> Void
) {
    func next(_ index: Int) {
        if index == count { return done() }
        body(index) { next(index + 1) }
    }
    next(0)
}
