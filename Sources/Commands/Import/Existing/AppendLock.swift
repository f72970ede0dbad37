// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
import Glibc
internal import ToolSupport

/// Keeps two runs of `--append` apart, which would give their rows the same numbers, or miss each other's keys.
///
/// The lock is a note in the table's schema, which has no conditional change. So two runs that start together may both write it.
/// Each checks before and after it writes rows that the note is still its own, and so one of them fails.
struct AppendLock {
    /// It stands for the machine and the state file, so that the same command takes over from a killed run.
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
            case let lock = AppendLock(job), try await lock.take()
        else { return try await body(job) }
        var holder = job
        holder.notes[.append] = lock.note
        do throws(ImportError) {
            let summary = try await body(holder)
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
        guard let note = job.notes[.append], try await StoredTable(job)?.extensions[.append] != note else { return }
        throw .failure("another import has taken over \(job.options.table), so \(consequence)")
    }

    private init(_ job: ImportJob) {
        var host = [CChar](repeating: 0, count: 256)
        _ = gethostname(&host, host.count - 1)
        let place = host.map { UInt8(truncatingIfNeeded: $0) } + Array("\(InputStore.resolved(".")) \(job.options.state)".utf8)
        owner = String(place.withView { Checksum.xxh3($0) }, radix: 16) + " "
        note = owner + String(job.environment.random.next(), radix: 16)
        self.job = job
    }

    /// Returns false if the import goes on without it. A key that a user chose identifies its row, whoever writes it.
    private func take() async throws(ImportError) -> Bool {
        let isNumbered = job.options.rowNumber != nil
        // A new table is created with the note.
        guard let stored = try await StoredTable(job) else { return isNumbered || job.options.isKeyGuessed }
        guard isNumbered || stored.origin != .user else { return false }
        let isResumed = job.savedState.map { $0.table == stored.table.identity } ?? false
        if let other = stored.extensions[.append], !other.hasPrefix(owner), !isResumed {
            throw .usage(
                "another --append to \(job.options.table) is running or was stopped, so nothing was written. Let it finish first. "
                    + "If it never will: \(statement(setting: nil, in: stored))"
            )
        }
        do { try await job.execute(statement(setting: note, in: stored)) } catch {
            job.output.warn("cannot lock \(job.options.table), so run no other --append meanwhile: \(error)")
            // After a timeout, the note may be there all the same.
            return try await StoredTable(job)?.extensions[.append] == note
        }
        return true
    }

    private func release() async {
        do throws(ImportError) {
            guard let stored = try await StoredTable(job), stored.extensions[.append] == note else { return }
            try await job.execute(statement(setting: nil, in: stored))
        } catch {
            job.output.warn("\(job.options.table) may stay locked until the next --append from this folder: \(error)")
        }
    }

    private func statement(setting note: String?, in stored: StoredTable) -> String {
        var extensions = stored.extensions
        extensions[.append] = note
        return "ALTER TABLE \(job.options.table.cql) WITH \(extensions.property)"
    }
}
