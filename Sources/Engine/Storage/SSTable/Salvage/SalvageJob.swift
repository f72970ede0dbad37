// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// A file that is salvaged in steps, for a node that does other things meanwhile.
///
/// Used by one thread at a time.
final class SalvageJob {
    /// What has come of it, once `step` gives nil.
    private(set) var report: SSTableSalvage
    /// How many bytes of the file it has gone through.
    private(set) var readCount = 0
    /// Nil when the report is complete.
    private var salvager: SSTableSalvager?
    private var file: RefusalNotingFile?

    /// - Parameter writer: gets the entries, and is left to be finished or abandoned; nil for a trial.
    init(fileSystem: any FileSystem, path: String, to writer: SSTableWriter?) {
        var report = SSTableSalvage(path: path)
        do throws(StorageError) {
            let file = try Result { () throws(FileError) in RefusalNotingFile(try fileSystem.open(path)) }
                .mapError(StorageError.file).get()
            self.file = file
            let parts = try SSTableSalvager.open(file, &report)
            salvager = SSTableSalvager(parts, report, writer)
        } catch {
            report.failure = error
        }
        self.report = report
    }

    /// Goes on by some MiB, and says how many bytes of the file that was; nil at the end.
    func step() -> Int? {
        guard let salvager else { return nil }
        do throws(StorageError) {
            if try !salvager.step() {
                report = salvager.report
                self.salvager = nil
            }
            // A file that could not be reopened is not damaged, so its blocks must not count as lost.
            if let refusal = file?.refusal, refusal.operation == .open || refusal.reason.isFileLimit { throw .file(refusal) }
        } catch {
            report.failure = error
            self.salvager = nil
        }
        let before = readCount
        readCount = salvager.position
        return readCount - before
    }
}
