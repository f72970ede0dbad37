// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Parquet

/// Gives DuckDB files in which it can seek. What is in S3, in an archive or in a pipe is copied to a temporary file.
final class ParquetCopies {
    /// Only the last copy is kept, unless it is that of a pipe.
    private var last: (path: String, file: OpenFile)?
    private var pipes: [String: OpenFile] = [:]

    func file(of source: any ByteSource, _ bytes: InputBytes, _ job: ImportJob) throws -> OpenFile {
        if source is FileByteSource { return try OpenFile(path: bytes.path) }
        if let file = pipes[bytes.path] ?? (last?.path == bytes.path ? last?.file : nil) { return file }
        last = nil
        let file = try OpenFile()
        let window = try InputWindow(source, offset: 0)
        while try window.has(1) {
            if job.interruption.isRequested { throw ParquetError.interrupted }
            try file.append(window.bytes.array)
            window.consume(window.bytes.count)
        }
        if bytes.identity == nil { pipes[bytes.path] = file } else { last = (bytes.path, file) }
        return file
    }
}

/// The rows of a Parquet file as lines of text.
final class ParquetSource: ByteSource {
    let name: String
    let size: Int?
    private let process: DuckDB
    private let rowCount: Int
    private var lineCount: Int = 0

    private init(_ process: DuckDB, of bytes: InputBytes, rowCount: Int) {
        self.process = process
        self.rowCount = rowCount
        name = bytes.path
        size = bytes.identity?.size
    }

    /// Checks a Parquet file, and returns its columns, with its rows as CSV for a table or as Extended JSON for a collection.
    static func open(
        _ bytes: InputBytes,
        copies: ParquetCopies,
        job: ImportJob
    ) throws(ImportError) -> (fields: [ParquetType.Field], rows: InputBytes) {
        let reader: ParquetReader
        do {
            let file = try copies.file(of: try bytes.open(job.environment, false), bytes, job)
            reader = try ParquetReader(file, interruption: job.interruption)
        } catch ParquetError.failure(let reason) {
            throw .usage("\(bytes.path) cannot be read as Parquet: \(reason)")
        } catch {
            throw ImportError(error, reading: bytes.path)
        }
        for column in reader.columns where job.options.values.fieldColumns[column.field.name] != "-" {
            guard let flaw = column.flaw else { continue }
            let option = "--map " + TableProposal.argument(column.field.name + "=-")
            throw .usage("\(bytes.path): the column \"\(column.field.name)\" \(flaw); \(option) leaves it out")
        }
        let rows = bytes.converted { (source) throws(ImportError) in
            do {
                let file = try copies.file(of: source, bytes, job)
                let process = job.options.isDocuments ? try reader.json(of: file) : try reader.csv(of: file)
                return ParquetSource(process, of: bytes, rowCount: reader.rowCount)
            } catch {
                throw ImportError(error, reading: bytes.path)
            }
        }
        return (reader.columns.map(\.field), rows)
    }

    /// An estimate from the lines that have been read.
    var consumed: Int { Int(Double(size ?? 0) * min(1, Double(lineCount) / Double(max(rowCount, 1)))) }

    func read(into buffer: UnsafeMutableRawBufferPointer) throws(ImportError) -> Int {
        let count: Int
        do { count = try process.read(into: buffer) } catch { throw ImportError(error, reading: name) }
        lineCount += ByteView(UnsafeRawBufferPointer(rebasing: buffer[..<count])).lineFeedCount
        return count
    }

    func skip(to offset: Int) throws(ImportError) { try skipByReading(offset) }
}

extension ImportError {
    fileprivate init(_ error: any Error, reading path: String) {
        switch error {
        case let error as ImportError: self = error
        case ParquetError.interrupted: self = .interrupted("stopped")
        case ParquetError.unavailable(let text): self = .usage("\(path): \(text)")
        default: self = .failure("\(path): \(error)")
        }
    }
}
