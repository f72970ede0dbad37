// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Merges the rows in the promises, and repairs the replicas that lack some.
extension PaxosDriver {
    /// Merges what the replicas have read; false when that can't be.
    func merge(_ reads: [PaxosRead]) -> Bool {
        if let equal = try? merged(ifEqual: reads) {
            merged = equal
            return true
        }
        var answers: [[(id: NodeID, answer: ReadAnswer)]] = operation.reads.map { _ in [] }
        var current = view.local
        do throws(MalformedBytes) {
            for read in reads {
                current = read.replica
                let own = try read.answers()
                let isPart = operation.decide == nil && !own.isEmpty && own.count < operation.reads.count
                guard isPart || own.count == operation.reads.count else {
                    throw MalformedBytes(offset: 0, expected: "an answer to each read")
                }
                answers.removeLast(max(answers.count - own.count, 0))
                for (index, answer) in zip(answers.indices, own) {
                    try operation.reads[index].check(answer)
                    answers[index].append((read.replica, answer))
                }
            }
            merged = []
            for (request, answers) in zip(operation.reads, answers) {
                let data = answers.compactMap { id, answer in answer.data.map { (id: id, data: $0) } }
                var rows = try AnswerMerge.merge(
                    try lastLock(in: request, data).map { [(view.local, $0)] } ?? data,
                    ReplicaRead.Run(request).unlimited,
                    operation.table(of: request)
                )
                rows.usages = answers.compactMap { ReplicaUsage($0.answer, of: $0.id) }
                rows.noteOmissions(of: answers.lazy.map { $0.answer })
                merged.append(rows)
            }
            return true
        } catch {
            end()
            completion(.refused(.malformed(current, error)))
            return false
        }
    }

    /// The same where the own replica's answer stands for all, as it mostly does; otherwise nil.
    private func merged(ifEqual reads: [PaxosRead]) throws(MalformedBytes) -> [MergedAnswers]? {
        guard operation.decide != nil, let own = reads.first, own.replica == view.local, reads.allSatisfy({ $0.bytes == own.bytes })
        else { return nil }
        var merged: [MergedAnswers] = []
        merged.reserveCapacity(operation.reads.count)
        for (read, answer) in zip(operation.reads, try own.answers()) {
            guard answer.usage == nil, var data = answer.data else { return nil }
            if operation.onPromises != nil, let lock = try lastLock(in: read, [(own.replica, data)]) { data = lock }
            var rows = MergedAnswers(entries: .answer(data.mutation), horizon: data.horizon)
            rows.noteOmissions(of: CollectionOfOne(answer))
            merged.append(rows)
        }
        return merged
    }

    /// The lock that the last decision has written, if a read is of that.
    ///
    /// It holds until a later decision is seen: a repair may have spread a follow-up's deletion of the lock without its other rows.
    /// A later value in the row also ends it, since a node that was alone meanwhile has written without Paxos.
    private func lastLock(
        in read: ReadRequest,
        _ answers: [(id: NodeID, data: ReadAnswer.Data)]
    ) throws(MalformedBytes) -> ReadAnswer.Data? {
        guard case let table = operation.table(of: read), table.collection != nil, table.name == TrackedKeyspace.locksName else {
            return nil
        }
        guard let time = try Self.timeOfValue(for: read, in: proposer.lastDecision) else { return nil }
        for answer in answers {
            if let other = try Self.timeOfValue(for: read, in: answer.data.mutation), other > time { return nil }
        }
        return ReadAnswer.Data(
            horizon: nil,
            rowCount: 1,
            mutation: try MutationReader.entries(of: proposer.lastDecision, for: read.storageID)
        )
    }

    /// The timestamp of the value that a mutation gives to a row of `$locks`; nil if it gives none.
    private static func timeOfValue(for read: ReadRequest, in mutation: [UInt8]) throws(MalformedBytes) -> Int64? {
        var time: Int64?
        try MutationReader.forEachEntry(of: mutation) { (id, key, value) throws(MalformedBytes) in
            guard id == read.storageID, key.array == read.bounds.lower, try TrackedKeyspace.value(in: value) != nil else { return }
            var row: RowFragment = try RowFragment(value)
            time = try row.nextCell()?.timestamp
        }
        return time
    }

    /// Gives replicas what they lack of what a serial read has found, or of the rows that stand against a conditional write, and
    /// answers then: what is shown, later ones are to find, too, also where no conditional write has written it.
    func repair(_ reads: [PaxosRead], before outcome: PaxosOutcome) {
        let lacking = merged.contains { !$0.repairs.isEmpty } ? differing(reads) : []
        guard !lacking.isEmpty else { return completion(.finished(outcome, merged)) }
        let gate = Countdown<ReadRefusal>(lacking.count) { [merged, completion] refusal in
            completion(refusal.map { PaxosResult.refused($0) } ?? .finished(outcome, merged))
        }
        // Each may find that rows have moved.
        var again = restart
        if let restart {
            let once = Once<Void> { _ in restart() }
            again = { once.call(()) }
        }
        for (run, answers) in lacking { repair(run, answers, restart: again) { gate.finish($0) } }
    }

    /// The runs of keys of which replicas have given different answers, with these; but not if all that some lack is what a
    /// majority has by now.
    private func differing(_ reads: [PaxosRead]) -> [(run: ReadRequest, answers: [(id: NodeID, answer: ReadAnswer)])] {
        // A read may have ended before that.
        let caughtUp = operation.decide == nil ? [] : proposer.lastDecision
        // They were decoded before.
        let replicas = reads.compactMap { read in (try? read.answers()).map { (id: read.replica, answers: $0) } }
        var differing: [(run: ReadRequest, answers: [(id: NodeID, answer: ReadAnswer)])] = []
        for (index, run) in zip(merged.indices, operation.reads) where !merged[index].repairs.isEmpty {
            let answers = replicas.map { (id: $0.id, answer: $0.answers[index]) }
            if caughtUp.isEmpty || differ(answers, run, beside: caughtUp) { differing.append((run, answers)) }
        }
        return differing
    }

    /// Whether replicas differ in more than what a mutation has written.
    private func differ(
        _ answers: [(id: NodeID, answer: ReadAnswer)],
        _ run: ReadRequest,
        beside mutation: [UInt8]
    ) -> Bool {
        // The answers are of one table, and merging takes no notice of which table an entry is for.
        guard let mutation = try? MutationReader.entries(of: mutation, for: run.storageID) else { return true }
        var completed: [(id: NodeID, data: ReadAnswer.Data)] = []
        for (id, answer) in answers {
            guard var data = answer.data else { continue }
            data.mutation += mutation
            completed.append((id, data))
        }
        let merged = try? AnswerMerge.merge(completed, ReplicaRead.Run(run).unlimited, operation.table(of: run))
        return merged?.repairs.isEmpty != true
    }

    /// The same for one run of keys, of which replicas have given different answers.
    private func repair(
        _ run: ReadRequest,
        _ answers: [(id: NodeID, answer: ReadAnswer)],
        restart: (@Sendable () -> Void)?,
        done: @escaping @Sendable (ReadRefusal?) -> Void
    ) {
        let readers = route.participants.filter { replica in answers.contains { $0.id == replica.id } }
        // They stand in for those that can't write.
        let others = route.participants.filter { replica in !answers.contains { $0.id == replica.id } }
        let rule = ConsistencyRule(.all, ReplicationFactors(total: readers.count), localDataCenter: view.localDataCenter)
        var request = run.untrimmed
        request.timeout = UInt64(max(deadline - moment.now, 1))
        let statistics = coordinator.statistics[owner.index]
        let driver = ReadDriver(
            operation: ReadOperation(rule, candidates: readers + others, comparesDigests: false),
            request: request,
            table: operation.table(of: run),
            view: view,
            requests: requests,
            statistics: statistics,
            coordinator: coordinator,
            owner: owner,
            restart: restart,
            isForClient: true
        ) { result in
            if case .failure(let refusal) = result { done(refusal) } else { done(nil) }
        }
        let number = requests.add(timeout: request.timeout * 1000) { driver.hear($0) }
        driver.goOn(with: number, since: statistics.now, asked: [])
        for (id, answer) in answers { driver.take(answer, from: id) }
    }
}
