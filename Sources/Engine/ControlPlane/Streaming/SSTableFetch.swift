// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Takes over the SSTables that another node has of some tokens of a table.
///
///     offer ── pieces, one after the other ── each file sound ── all live in one step
///
/// Of a damaged file, what can be read is written anew here. For the tokens of which it has lost something no file becomes live:
/// it may have had the deletions of what is in others.
///
/// What one node has may lack what others have acknowledged: whoever uses this compares afterwards.
final class SSTableFetch: @unchecked Sendable {  // Owner: `owner`; a background job while a piece is written.
    struct Job: Sendable {
        let table: TableSchema
        /// Whose replicas have the rows.
        let keyspace: String
        let part: CopyPlan.Part
    }

    /// What has come of it.
    struct Outcome: Sendable {
        /// The tokens for which the files are live here.
        let copied: [TokenRange]
        /// The names of the files that are damaged on the other node.
        let damaged: [String]
        /// What stands against it; then none is live.
        let failure: String?
    }

    private static let pieceSize = 512 << 10
    private static let retryDelay: UInt64 = 500_000_000
    private static let triesMax = 5
    /// How often the other node hears that its files are still wanted, in nanoseconds: else it keeps them for a minute.
    private static let reminderDelay: UInt64 = 20_000_000_000

    private let job: Job
    private let coordinator: Coordinator
    private let owner: Shard
    private let isCancelled: @Sendable () -> Bool
    /// Told how many bytes there will be, and have come.
    private let progress: @Sendable (_ expected: Int, _ received: Int) -> Void
    private let done: @Sendable (Outcome) -> Void
    private var request: UInt64 = 0
    private var offer = StreamOffer(session: 0, files: [])
    private var received: [ReceivedSSTable] = []
    private var incoming: IncomingSSTable?
    /// The place of the next file in the offer, and how much of it has come.
    private var place = 0
    private var offset = 0
    /// The tokens of which damaged files have lost something, and their names.
    private var lost: [TokenRange] = []
    private var damaged: [String] = []
    /// When the last piece was asked for.
    private var askedAt: UInt64 = 0
    private var isOver = false

    /// - Parameter done: called when the files are live, or none will be.
    init(
        _ job: Job,
        _ coordinator: Coordinator,
        isCancelled: @escaping @Sendable () -> Bool,
        progress: @escaping @Sendable (_ expected: Int, _ received: Int) -> Void,
        done: @escaping @Sendable (Outcome) -> Void
    ) {
        self.job = job
        self.coordinator = coordinator
        owner = coordinator.node.shards[0]
        self.isCancelled = isCancelled
        self.progress = progress
        self.done = done
    }

    private var node: NodeContext { coordinator.node }

    func start() {
        node.onEachShard({ [job] shard, finish in
            shard.store.awaitSSTables(of: job.table.storageID)
            finish(nil)
        }, done: { [self] _ in
            owner.run { [self] _ in
                // Made since this was planned. Those that are made from now on wait for the SSTables (`ViewBuilder`).
                guard !node.schema.hasViews(of: job.table) else { return end("the table has gained materialized views") }
                let timeout = coordinator.options.rangeTimeout / 1000
                let wish = StreamRequest.offer(
                    table: job.table.storageID,
                    ranges: job.part.ranges,
                    timeout: timeout
                )
                ask(wish) { [self] in take(offer: $0) }
            }
        })
    }

    /// Asks the other node, some times if need be.
    private func ask(_ wish: StreamRequest, tries: Int = 1, _ then: @escaping @Sendable ([UInt8]) -> Void) {
        guard !isCancelled() else { return end("it was aborted") }
        // Otherwise each of the remaining tables would wait for all its attempts.
        guard offer.session != 0 || coordinator.peers.isAlive(job.part.source) else { return end("it is down") }
        let view = coordinator.view
        let requests = coordinator.messenger.pending[owner.index]
        let again = { @Sendable [self] (failure: RequestFailure) in
            requests.remove(request)
            guard tries < Self.triesMax else { return giveUp(failure) }
            owner.executor.schedule(after: Self.retryDelay) { [self] in ask(wish, tries: tries + 1, then) }
        }
        request = requests.add(timeout: coordinator.options.rangeTimeout) { [self] event in
            switch event {
            case .slow, .unreachable: break
            case .timeout: again(RequestFailure(.timeout, "it doesn't answer"))
            case .answer(let message, let address):
                guard view.node(at: address) == job.part.source else { return }
                guard message.kind == .streamAnswer else { return again(RequestFailure(answer: message)) }
                requests.remove(request)
                then(message.body)
            }
        }
        let message = InternodeMessage(.stream, request: request, epoch: view.epoch, body: wish.bytes)
        coordinator.messenger.send(message, to: job.part.source, view)
    }

    /// Ends after a request has failed some times, or goes on with the next file if the other node can't read this one.
    private func giveUp(_ failure: RequestFailure) {
        guard failure.reason == .corruption, place < offer.files.count else { return end(failure.text) }
        node.environment.background.execute { [self] in
            incoming?.abandon()
            incoming = nil
            offset = 0
            leaveOut(offer.files[place].ranges, of: offer.files[place])
            owner.run { [self] _ in goOn() }
        }
    }

    /// Takes note of a damaged file, and of the tokens of which it has lost something.
    private func leaveOut(_ ranges: [TokenRange], of file: StreamOffer.File) {
        damaged.append(FilePath.name(of: node.files.path(file.number, job.table)))
        for range in ranges { lost = TokenRange.union(lost, range) }
    }

    /// Some tokens without those that are left out.
    private func left(of ranges: [TokenRange]) -> [TokenRange] { TokenRange.subtract(ranges, lost) }

    private func take(offer body: [UInt8]) {
        do throws(MalformedBytes) {
            offer = try StreamOffer(decoding: body)
        } catch {
            return end("its list of files can't be decoded: \(error)")
        }
        let size = offer.files.reduce(0) { $0 + $1.size }
        progress(size, 0)
        guard size <= room else { return end("the files have \(size) bytes, and the disk has room for \(max(room, 0))") }
        for file in offer.files where file.size == 0 { leaveOut(file.ranges, of: file) }
        if !offer.files.isEmpty { remindLater() }
        goOn()
    }

    /// How many bytes the disk has for files.
    private var room: Int {
        let free = (try? node.environment.fileSystem.freeSpace(node.files.root)) ?? 0
        return free - node.options.store.diskReserve
    }

    /// Tells the other node now and then that its files are still wanted: when a large one has come, all of it is read, which
    /// may take minutes, and nothing is asked for meanwhile.
    private func remindLater() {
        owner.executor.schedule(after: Self.reminderDelay) { [self] in
            guard !isOver else { return }
            let timeout = coordinator.options.rangeTimeout / 1000
            // Nobody waits for the answer.
            send(.read(session: offer.session, file: 0, offset: 0, count: 1, timeout: timeout))
            remindLater()
        }
    }

    private func send(_ wish: StreamRequest) {
        let view = coordinator.view
        coordinator.messenger.send(InternodeMessage(.stream, epoch: view.epoch, body: wish.bytes), to: job.part.source, view)
    }

    /// Asks for the next piece.
    private func goOn() {
        while place < offer.files.count, left(of: offer.files[place].ranges).isEmpty { place += 1 }
        guard place < offer.files.count else { return publish() }
        let file = offer.files[place]
        let count = min(Self.pieceSize, file.size - offset)
        let wish = StreamRequest.read(
            session: offer.session,
            file: place,
            offset: offset,
            count: count,
            timeout: coordinator.options.rangeTimeout / 1000
        )
        askedAt = node.environment.clock.monotonicNanoseconds()
        ask(wish) { [self] bytes in
            guard bytes.count == count else { return end("\(bytes.count) bytes came for \(count)") }
            node.environment.compacting.execute { [self] in write(bytes, of: file) }
        }
    }

    /// In the background.
    private func write(_ bytes: [UInt8], of file: StreamOffer.File) {
        do throws(StorageError) {
            if self.incoming == nil { self.incoming = try IncomingSSTable(node.files, job.table) }
            guard let incoming = self.incoming else { return }
            try incoming.append(bytes)
            offset += bytes.count
            if offset == file.size {
                let arrived = try incoming.finish(for: file.ranges, isDamaged: file.isDamaged, room: room) {
                    !self.isCancelled()
                }
                if let sstable = arrived.sstable { received.append(sstable) }
                if arrived.isDamaged { leaveOut(arrived.lost, of: file) }
                self.incoming = nil
                offset = 0
                place += 1
            }
        } catch {
            return owner.run { [self] _ in end("\(error)") }
        }
        progress(0, bytes.count)
        owner.executor.schedule(after: pause(after: bytes.count)) { [self] in goOn() }
    }

    /// How long the next piece has to wait for the sake of others. Time in which nothing came, as while a large file was
    /// checked, isn't made up for: the next ones would come without any bound.
    private func pause(after byteCount: Int) -> UInt64 {
        let limit = coordinator.options.streamThroughput
        guard limit > 0 else { return 0 }
        let due = askedAt + UInt64(Double(byteCount) / Double(limit) * 1e9)
        let now = node.environment.clock.monotonicNanoseconds()
        return due > now ? due - now : 0
    }

    private func publish() {
        guard node.schema.table(storageID: job.table.storageID) != nil else { return end("the table is gone") }
        node.environment.background.execute { [self] in
            let live = received.compactMap { $0.live(without: lost) }
            node.files.discard(received.filter { sstable in !live.contains { $0.number == sstable.number } })
            received = live
            do throws(StorageError) {
                try node.files.publish(received, of: job.table)
                owner.run { [self] _ in end(nil) }
            } catch {
                // They may be live after a restart.
                received = []
                owner.run { [self] _ in end("\(error)") }
            }
        }
    }

    private func end(_ failure: String?) {
        isOver = true
        let live = failure == nil ? received : []
        let copied = failure == nil ? left(of: job.part.ranges) : []
        if failure != nil {
            node.environment.background.execute { [self] in
                incoming?.abandon()
                node.files.discard(received)
            }
        }
        if offer.session != 0 { send(.end(session: offer.session)) }
        node.onEachShard({ [job] shard, finish in
            shard.store.take(live, of: job.table)
            finish(nil)
        }, done: { [done, damaged] _ in done(Outcome(copied: copied, damaged: damaged, failure: failure)) })
    }
}
