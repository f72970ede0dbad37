// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
import Glibc
internal import ToolSupport

/// Keeps two runs of `--append` apart, which would give their rows the same numbers, or miss each other's keys.
///
/// The lock is a note in the table's schema, which has no conditional change. So two runs that start together may both write it.
/// Each checks before and after it writes rows that the note is still its own, and so one of them fails.
///
/// With a key that a user chose, runs with different keys may overlap, and a stopped one holds no numbers.
/// So there a run waits for its turn, and the lock is a lease that its holder renews.
struct AppendLock: Sendable {
    private static let tick: UInt64 = 50_000_000
    /// Both are in nanoseconds.
    private static let renewalInterval: UInt64 = 15_000_000_000
    private static let leaseDuration: UInt64 = 45_000_000_000
    /// How many stopped runs a table remembers whose leases were taken over.
    private static let overtakenMax: Int = 16

    private enum Kind { case lasting, lease }

    /// It stands for the machine, the state file and the reject file, so that the same command takes over from a killed run.
    private let owner: String
    private let note: String
    private let job: ImportJob

    /// Runs `body` with a job that holds the lock, if it needs one. An embedded database has only one writer.
    static func holding(
        for job: ImportJob,
        _ body: (ImportJob) async throws(ImportError) -> ImportJob.Summary
    ) async throws(ImportError) -> ImportJob.Summary {
        let options = job.options
        guard options.appends, !options.isDocuments, !options.dryRun, job.target is RemoteImportTarget,
            case let lock = AppendLock(job), let kind = try await lock.take()
        else { return try await body(job) }
        var holder = job
        holder.notes[.append] = lock.note
        do throws(ImportError) {
            let summary = try await lock.renewing(kind == .lease) { () async throws(ImportError) in try await body(holder) }
            try await check(holder, otherwise: "the two may have replaced each other's rows; compare the count with the files'")
            await lock.release()
            return summary
        } catch {
            // A run that can be resumed still needs its numbers.
            if (try? job.environment.fileSystem.kind(options.state)) == nil { await lock.release() }
            throw error
        }
    }

    /// Throws if the job has lost its lock.
    static func check(_ job: ImportJob, otherwise consequence: String = "this one has added no rows") async throws(ImportError) {
        guard let note = job.notes[.append], try await StoredTable(job)?.isLocked(by: note) != true else { return }
        throw .failure("another import has taken over \(job.options.table), so \(consequence)")
    }

    private init(_ job: ImportJob) {
        var host = [CChar](repeating: 0, count: 256)
        _ = gethostname(&host, host.count - 1)
        let paths = "\(InputStore.resolved(".")) \(job.options.state) \(job.options.rejects)"
        let place = host.map { UInt8(truncatingIfNeeded: $0) } + Array(paths.utf8)
        owner = String(place.withView { Checksum.xxh3($0) }, radix: 16) + " "
        note = owner + String(job.environment.random.next(), radix: 16)
        self.job = job
    }

    /// Returns nil if the import goes on without it.
    private func take() async throws(ImportError) -> Kind? {
        let isNumbered = job.options.rowNumber != nil
        // A new table is created with the note.
        guard let stored = try await StoredTable(job) else { return isNumbered || job.options.isKeyGuessed ? .lasting : .lease }
        // Increments replace nothing.
        if !isNumbered, stored.origin == .user { return stored.table.hasCounters ? nil : try await takeLease() }
        if let other = stored.extensions[.append], !other.hasPrefix(owner), !isResumed(into: stored) {
            throw .usage(
                "another --append to \(job.options.table) is running or was stopped, so nothing was written. Let it finish first. "
                    + "If it never will: \(statement(setting: nil, in: stored.extensions))"
            )
        }
        return try await write(beside: stored.extensions) ? .lasting : nil
    }

    private func isResumed(into stored: StoredTable) -> Bool { job.savedState?.table == stored.table.identity }

    /// Waits until no other run has the lease, or one has stopped renewing it.
    private func takeLease() async throws(ImportError) -> Kind? {
        let clock = job.environment.clock
        var seen: (note: String, at: UInt64)?
        var wasOvertaken = false
        while case let start = clock.monotonicNanoseconds(), let stored = try await StoredTable(job) {
            if stored.isLocked(by: note) {
                guard wasOvertaken, isResumed(into: stored) else { return .lease }
                // The other run has not compared its keys with those that this one had yet to write.
                throw .usage(
                    "another --append to \(job.options.table) has run since this one stopped, so nothing was written. The remaining "
                        + "records would replace any of its rows with the same key; to accept that, run the same command again"
                )
            }
            var overtaken: [String] = stored.extensions[.overtaken]?.split(separator: " ").map { String($0) + " " } ?? []
            if overtaken.contains(owner) { wasOvertaken = true }
            overtaken.removeAll { $0 == owner }
            if job.interruption.isRequested { throw .interrupted("stopped") }
            if let other = stored.extensions[.append], !other.hasPrefix(owner) {
                if seen == nil { job.output.warn("waiting for another --append to \(job.options.table)") }
                if seen?.note != other { seen = (other, start) }
                guard let seen, start - seen.at > Self.leaseDuration else {
                    await job.environment.background.pause(
                        nanoseconds: Self.tick + job.environment.random.next() % (20 * Self.tick)
                    )
                    continue
                }
                job.output.warn("the other --append has stopped; if you resume it, its records replace rows with the same key")
                overtaken.append(String(other.prefix { $0 != " " }) + " ")
            }
            var extensions = stored.extensions
            extensions[.overtaken] = overtaken.isEmpty ? nil : overtaken.suffix(Self.overtakenMax).joined()
            guard try await write(beside: extensions) else { return nil }
            // A run that has found the lock free at the same time needs about as long to write its own note.
            await job.environment.background.pause(nanoseconds: 4 * Self.tick + 2 * (clock.monotonicNanoseconds() - start))
        }
        return nil
    }

    /// Returns false if the note cannot be written.
    private func write(beside extensions: TableExtensions) async throws(ImportError) -> Bool {
        do { try await job.execute(statement(setting: note, in: extensions)) } catch {
            job.output.warn("cannot lock \(job.options.table), so run no other --append meanwhile: \(error)")
            // After a timeout, the note may be there all the same.
            return try await StoredTable(job)?.isLocked(by: note) == true
        }
        return true
    }

    /// Runs `body`, and for a lease changes the note now and then, which shows other runs that this one is alive.
    private func renewing(
        _ isLease: Bool,
        _ body: () async throws(ImportError) -> ImportJob.Summary
    ) async throws(ImportError) -> ImportJob.Summary {
        guard isLease else { return try await body() }
        let renewals = Task {
            var waited: UInt64 = 0
            while !Task.isCancelled {
                await job.environment.background.pause(nanoseconds: Self.tick)
                waited += Self.tick
                guard waited % Self.renewalInterval == 0, let stored = try? await StoredTable(job), stored.isLocked(by: note)
                else { continue }
                // If failures cost the lease, the last check says so.
                try? await job.execute(statement(setting: "\(note) \(waited / Self.renewalInterval)", in: stored.extensions))
            }
        }
        let result: Result<ImportJob.Summary, ImportError>
        do { result = .success(try await body()) } catch { result = .failure(error) }
        renewals.cancel()
        await renewals.value
        return try result.get()
    }

    private func release() async {
        do throws(ImportError) {
            guard let stored = try await StoredTable(job), stored.isLocked(by: note) else { return }
            try await job.execute(statement(setting: nil, in: stored.extensions))
        } catch {
            job.output.warn("\(job.options.table) may stay locked until the next --append from this folder: \(error)")
        }
    }

    private func statement(setting note: String?, in others: TableExtensions) -> String {
        var extensions = others
        extensions[.append] = note
        return "ALTER TABLE \(job.options.table.cql) WITH \(extensions.property)"
    }
}

extension StoredTable {
    /// A renewal adds a number to the note.
    fileprivate func isLocked(by note: String) -> Bool { extensions[.append].map { ($0 + " ").hasPrefix(note + " ") } ?? false }
}
