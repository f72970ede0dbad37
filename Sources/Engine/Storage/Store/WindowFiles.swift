// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Writes sorted entries into one new SSTable for each group of a `WindowSplit`. What is not finished is removed with it.
final class WindowFiles {
    private let files: TableFiles
    private let fileCount: Int
    private let makeOutput: (_ fileCount: Int) throws(StorageError) -> TableFiles.Output
    private var split: WindowSplit
    private var outputs: [Int64: TableFiles.Output] = [:]

    /// - Parameter split: has counted all entries.
    init(
        _ split: consuming WindowSplit,
        _ files: TableFiles,
        makeOutput: @escaping (_ fileCount: Int) throws(StorageError) -> TableFiles.Output
    ) {
        fileCount = split.fileCount
        self.split = split
        self.files = files
        self.makeOutput = makeOutput
    }

    deinit { for output in outputs.values { output.writer.abandon() } }

    var estimatedCount: Int { outputs.values.reduce(0) { $0 + $1.writer.estimatedCount } }

    func add(key: ByteView, value: ByteView) throws(StorageError) {
        try split.split(value) { (group, piece) throws(StorageError) in
            if outputs[group] == nil { outputs[group] = try makeOutput(fileCount) }
            try outputs[group]?.writer.add(key: key, value: piece)
        }
    }

    /// Completes the files, which are not live yet. After an error none is left.
    func finish(for ranges: [TokenRange]) throws(StorageError) -> [ReceivedSSTable] {
        var finished: [ReceivedSSTable] = []
        do throws(StorageError) {
            for group in outputs.keys.sorted() {
                guard let output = outputs.removeValue(forKey: group) else { continue }
                _ = try files.finish(output)
                finished.append(
                    ReceivedSSTable(number: output.number, reader: try files.open(output.number, at: output.path), ranges: ranges)
                )
            }
        } catch {
            files.discard(finished)
            throw error
        }
        return finished
    }
}
