// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model
internal import Storage

extension TableFiles {
    fileprivate var expiryRecord: SmallFile { SmallFile(path: "\(root)/expiry-clock", fileSystem: environment.fileSystem) }

    /// Takes over the last process's doubts about the clock. Simulated machines have no boot clock.
    func resumeExpiry() {
        guard environment.clock is any BootClock, environment.fileSystem is POSIXFileSystem else { return }
        if let record = try? expiryRecord.read() { environment.expiryClock.resume(from: String(decoding: record, as: UTF8.self)) }
        setAsideFiles.enable(Snapshots(self))
    }
}

/// Stores the `ExpiryClock`, and deletes `SetAsideFiles` or puts them back.
extension Node {
    private static let roundsPerRecord: Int = 600

    /// Runs a round each second until the node is closed.
    func watchExpiry(round: Int = 0) {
        guard files.setAsideFiles.isEnabled, !isClosed else { return }
        let trusted = environment.expiryClock.finalSeconds
        if round.isMultiple(of: Self.roundsPerRecord) {
            // After a failure the older record stays, which only delays deletions.
            whileOpen { try? files.expiryRecord.write(Array(environment.expiryClock.record.utf8)) }
        }
        let now = environment.clock.secondsSinceEpoch()
        let dueTimes = files.setAsideFiles.dueTimes.filter { $0 > now || $0 <= trusted }
        guard !dueTimes.isEmpty else { return watchExpiry(round: round + 1, afterSeconds: 1) }
        Task(executorPreference: environment.reading) { [self] in
            do {
                for due in dueTimes { try await settleFiles(dueAt: due, putsBack: due > now) }
                watchExpiry(round: round + 1, afterSeconds: 1)
            } catch {
                tasks.tell("Cannot put back or delete expired SSTables that were set aside; will retry in a minute: \(error)")
                watchExpiry(round: round + 1, afterSeconds: 60)
            }
        }
    }

    private func watchExpiry(round: Int, afterSeconds seconds: UInt64) {
        environment.reading.schedule(after: seconds * 1_000_000_000) { [weak self] in self?.watchExpiry(round: round) }
    }

    private func settleFiles(dueAt due: Int64, putsBack: Bool) async throws {
        // Each pass lists again, since a compaction may just be adding one.
        while !isClosed, let facts = try snapshots.list().last(where: { $0.dueTime == due }) {
            if putsBack, case let contents = try snapshots.contents(of: facts),
                let table = schema.table(storageID: contents.table.storageID)
            {
                let result: Result<Int, RestoreError> = await completion { putBack(contents, into: table, done: $0) }
                let count = try result.get()
                tasks.tell("The clock was ahead. SSTables of \(table.qualifiedName) that had expired by it are back: \(count)")
            }
            _ = try snapshots.clear { $0.folder == facts.folder }
        }
        files.setAsideFiles.forget(due)
    }
}
