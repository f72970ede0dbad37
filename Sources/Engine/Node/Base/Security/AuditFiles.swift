// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment

/// The files of the audit log: `audit.jsonl`, and older ones as `audit-NUMBER.jsonl`.
///
/// Each run begins a new file, so a line that a crash has cut is the last of its file. The oldest files are deleted by size alone:
/// restarts erase no history.
struct AuditFiles {
    /// A file is rotated at this fraction of `sizeMax`.
    private static let parts: Int = 8

    private let fileSystem: any FileSystem
    private let folder: String
    private let sizeMax: Int
    private let notice: @Sendable (String) -> Void
    private var file: (any AppendableFile)?
    private var isFailing: Bool = false

    init(_ fileSystem: any FileSystem, folder: String, sizeMax: Int, notice: @escaping @Sendable (String) -> Void) {
        self.fileSystem = fileSystem
        self.folder = folder
        self.sizeMax = sizeMax
        self.notice = notice
    }

    private var currentPath: String { "\(folder)/audit.jsonl" }

    /// Writes whole lines durably.
    ///
    /// - Returns: false if that has failed. The first failure in a row goes to the node's log.
    mutating func append(_ lines: [[UInt8]]) -> Bool {
        do throws(FileError) {
            var rest: ArraySlice<[UInt8]> = lines[...]
            while let first = rest.popFirst() {
                let target: any AppendableFile = try file(withRoomFor: first.count)
                var bytes: [UInt8] = first
                while let next = rest.first, target.size + bytes.count + next.count <= sizeMax / Self.parts {
                    bytes += rest.removeFirst()
                }
                try bytes.withView { (view) throws(FileError) in try target.append(view) }
                try target.sync()
            }
            isFailing = false
        } catch {
            if !isFailing { LogLevel.error.write("The audit log is losing events: \(error)", to: notice) }
            isFailing = true
            file.take()?.close()
        }
        return !isFailing
    }

    private mutating func file(withRoomFor count: Int) throws(FileError) -> any AppendableFile {
        // Somebody may have moved the file away.
        if let file, file.size + count <= sizeMax / Self.parts, try fileSystem.kind(currentPath) != nil { return file }
        file.take()?.close()
        try fileSystem.createDirectoryDurably(folder)
        try rotate()
        let created: any AppendableFile = try fileSystem.create(currentPath)
        file = created
        try fileSystem.syncDirectory(folder)
        return created
    }

    /// Gives the current file a number, and deletes the oldest files until a new one has room.
    private func rotate() throws(FileError) {
        var numbers: [Int] = try fileSystem.list(folder).compactMap { name in
            UInt32(name.dropFirst("audit-".count).prefix { $0 != "." }).map(Int.init).flatMap { Self.name($0) == name ? $0 : nil }
        }.sorted()
        if case .file(size: 1...)? = try fileSystem.kind(currentPath) {
            let number: Int = (numbers.last ?? 0) + 1
            try fileSystem.rename(currentPath, to: "\(folder)/\(Self.name(number))")
            numbers.append(number)
        }
        var total: Int = sizeMax / Self.parts
        for path in numbers.reversed().map({ "\(folder)/\(Self.name($0))" }) {
            if case .file(let size)? = try fileSystem.kind(path) { total += size }
            if total > sizeMax { try fileSystem.remove(path) }
        }
    }

    /// Padded, so that a shell lists the files in their order.
    private static func name(_ number: Int) -> String {
        "audit-\(String(repeating: "0", count: max(0, 6 - String(number).count)))\(number).jsonl"
    }
}
