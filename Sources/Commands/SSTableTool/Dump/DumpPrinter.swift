// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import TextFormat

/// Prints the entries of one file, or of one merged table, as the options of `dump` ask.
struct DumpPrinter {
    private let output: ReportOutput
    private let options: DumpReport.Options
    private let keys: KeyText
    /// `("file", path)` or `("table", name)`.
    private let subject: (key: String, name: String)
    /// Whether the line with the subject's name is still to be printed.
    private var needsTitle: Bool
    private var partition: [UInt8] = []
    private var left: Int
    /// False once an entry could not be decoded.
    private(set) var isSound: Bool = true

    init(_ output: ReportOutput, _ options: DumpReport.Options, keys: KeyText, subject: (key: String, name: String), hasTitle: Bool)
    {
        self.output = output
        self.options = options
        self.keys = keys
        self.subject = subject
        needsTitle = hasTitle && !options.isJSON
        left = options.limit ?? .max
    }

    /// Whether `--limit` is reached.
    var isDone: Bool { left == 0 }

    /// Prints an entry unless the options leave it out.
    mutating func add(key: ByteView, value: ByteView) {
        let isNewPartition: Bool = partition.isEmpty || !partition.withView { Key.belongs(key, to: $0) }
        guard isNewPartition || !options.isKeysOnly else { return }
        do throws(MalformedBytes) {
            var filtered: ByteWriter = ByteWriter(capacity: 0)
            if options.isTombstonesOnly {
                guard try EntryFilter.keepTombstones(value, now: options.now, into: &filtered) else { return }
            } else if options.isMerged, let table = keys.table {
                guard try EntryFilter.keepLive(value, of: table, now: options.now, into: &filtered) else { return }
            }
            beginEntry()
            if isNewPartition { partition = Key.partition(of: key).array }
            try show(key, filtered.count > 0 ? filtered.view : value, isNewPartition)
        } catch {
            isSound = false
            report(error)
            showRaw(key, value)
        }
    }

    private mutating func beginEntry() {
        left -= 1
        if needsTitle { output.line("# \(subject.name)") }
        needsTitle = false
    }

    private func show(_ key: ByteView, _ value: ByteView, _ isNewPartition: Bool) throws(MalformedBytes) {
        if options.isRaw { return options.isKeysOnly ? showRaw(Key.partition(of: key), nil) : showRaw(key, value) }
        let entry: DumpEntry = try DumpEntry(key, value, keys)
        if options.isJSON {
            let origin: [(String, JSON)] = options.isMerged || options.isKeysOnly ? [(subject.key, .text(subject.name))] : []
            return output.line(.object(origin + entry.partitionMembers + (options.isKeysOnly ? [] : entry.contentMembers)))
        }
        if options.isKeysOnly { return output.line(entry.partitionText) }
        if isNewPartition { output.line("partition " + entry.partitionText) }
        for line in entry.lines { output.line("  " + line) }
    }

    private func report(_ error: MalformedBytes) {
        let message: String = "cannot decode an entry: \(error)"
        guard options.isJSON else { return output.line("# \(message)") }
        let details: JSON = .object([("kind", .text("damage")), ("message", .text(message))])
        output.line(.object([(subject.key, .text(subject.name)), ("error", details)]))
    }

    private func showRaw(_ key: ByteView, _ value: ByteView?) {
        let parts: [(String, String)] = [("key", key), ("value", value)].compactMap { name, bytes in
            bytes.map { (name, TextDigits.hexadecimal($0.buffer)) }
        }
        guard options.isJSON else { return output.line(parts.map(\.1).joined(separator: " ")) }
        output.line(.object(parts.map { ($0, .text($1)) }))
    }
}
