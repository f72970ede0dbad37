// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Environment
internal import Model
internal import Storage

/// `tholos sstable dump`: the entries of files.
package final class DumpReport {
    /// What is shown, and how.
    package struct Options {
        /// The values of partition keys, one after the other; empty for all partitions.
        package var key: [String] = []
        /// Empty for all tokens.
        var tokens: [TokenRange] = []
        /// At most so many entries of each file.
        package var limit: Int?
        package var isRaw = false
        package var isJSON = false
        var isMerged = false
        var isKeysOnly = false
        var isTombstonesOnly = false
        /// Cells have expired if their TTL ends by this moment, in seconds since 1970.
        var now: Int64 = 0

        package init() {}
    }

    private let fileSystem: any FileSystem
    private let output: ReportOutput
    private let options: Options
    private let opening: SSTableOpening
    /// Whether a key that was asked for fits none of the tables.
    package private(set) var hasUsageError = false

    package init(fileSystem: any FileSystem, output: ReportOutput, options: Options) {
        self.fileSystem = fileSystem
        self.output = output
        self.options = options
        opening = SSTableOpening(fileSystem: fileSystem, output: output, isJSON: options.isJSON)
    }

    /// Shows `files`; false when one is damaged or can't be read.
    package func run(_ files: [String]) -> Bool {
        var isSound = true
        var selection = KeySelection(values: options.key, tokens: options.tokens)
        for path in files {
            guard let reader = opening.open(path, isSound: &isSound) else { continue }
            let keys = KeyText(reader)
            var printer = DumpPrinter(output, options, keys: keys, subject: ("file", path), hasTitle: files.count > 1)
            var hasAllBlocks = true
            do throws(StorageError) {
                let cursor = SSTableCursor(reader, source: SequentialBlocks())
                for bounds in selection.bounds(in: keys.table) where !printer.isDone || !options.key.isEmpty {
                    try show(bounds, cursor, &printer, &selection, &hasAllBlocks)
                }
            } catch {
                isSound = false
                opening.report(path, error)
            }
            if !hasAllBlocks, !options.isJSON { for line in LostKeys.lines(ofFile: path, fileSystem) { output.line("# " + line) } }
            isSound = isSound && hasAllBlocks && printer.isSound
        }
        if isSound, let note = selection.missingNote { ReportOutput(descriptor: 2).note(note) }
        guard let problem = selection.problem else { return isSound }
        hasUsageError = true
        output.flush()
        ReportOutput(descriptor: 2).note("tholos sstable dump: \(problem)")
        return false
    }

    private func show(
        _ bounds: KeyBounds,
        _ cursor: SSTableCursor,
        _ printer: inout DumpPrinter,
        _ selection: inout KeySelection,
        _ isSound: inout Bool
    ) throws(StorageError) {
        try move(cursor, &isSound) { () throws(StorageError) in
            try bounds.lower.withView { (view) throws(StorageError) in try cursor.seek(atOrAfter: view) }
        }
        while cursor.isValid, bounds.upper.isEmpty || bounds.upper.withView({ cursor.key.compare($0) < 0 }) {
            selection.markFound(cursor.key)
            if !printer.isDone { printer.add(key: cursor.key, value: cursor.value) }
            if printer.isDone { return }
            try move(cursor, &isSound) { () throws(StorageError) in try cursor.next() }
        }
    }

    /// Moves the cursor; reports a damaged block that is in its way and goes on behind it.
    private func move(
        _ cursor: SSTableCursor,
        _ isSound: inout Bool,
        _ body: () throws(StorageError) -> Void
    ) throws(StorageError) {
        var offset = -1
        var behind: [UInt8]?
        while true {
            do throws(StorageError) {
                guard let key = behind else { return try body() }
                return try key.withView { (key) throws(StorageError) in
                    try cursor.seek(atOrAfter: key)
                }
            } catch {
                guard case .corruption(let corruption) = error, let keys = corruption.keys else {
                    throw error
                }
                // Blocks come in the order of keys. Again the same one: it is the last.
                guard corruption.offset > offset else { return }
                isSound = false
                opening.report(cursor.reader.path, error)
                offset = corruption.offset
                behind = keys.last
            }
        }
    }
}
