// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// How far the rows are that a node fetches: of each table, the tokens whose rows are here.
///
///     record = version (1) count (varint) { task count (varint) entry* }*
///     task   = 1 movement (varint) | 2 keyspace (length-prefixed; empty for all) | 3 keyspace source (the same)
///     entry  = table (16) keyspace (length-prefixed) copied done
///     copied, done = runs of tokens
package struct TransferRecord: Sendable, Equatable {
    /// What rows are fetched for.
    package enum Task: Hashable, Sendable {
        /// To own what the node gains by a movement, named by the epoch at which that began.
        case movement(UInt64)
        /// To have anew what it owns of a keyspace, or of all; from a data center, or from all.
        case rebuild(keyspace: String?, source: String? = nil)
    }

    package struct Subject: Hashable, Sendable {
        /// The storage id.
        package let table: UUID
        /// Whose replicas have the rows.
        package let keyspace: String

        package init(table: UUID, keyspace: String) {
            self.table = table
            self.keyspace = keyspace
        }
    }

    private struct Entry: Equatable {
        /// What has come with SSTables and is still to be compared.
        var copied: [TokenRange] = []
        var done: [TokenRange] = []
    }

    private static let formatVersion: UInt8 = 2

    private var entries: [Task: [Subject: Entry]] = [:]

    package init() {}

    /// Whether there is something to do that was begun and hasn't ended.
    package func has(_ task: Task) -> Bool { entries[task] != nil }

    /// The rebuilds among the tasks, always in the same order.
    package var rebuilds: [Task] {
        let found = entries.keys.compactMap { task -> (names: [String], task: Task)? in
            guard case .rebuild(let keyspace, let source) = task else { return nil }
            return ([keyspace ?? "", source ?? ""], task)
        }
        return found.sorted { $0.names.lexicographicallyPrecedes($1.names) }.map(\.task)
    }

    /// Notes that there is something to do; nothing else is noted of it before.
    package mutating func begin(_ task: Task) { if entries[task] == nil { entries[task] = [:] } }

    /// Forgets all but some tasks: what was done of the others says nothing any more.
    package mutating func keepOnly(_ isKept: (Task) -> Bool) { entries = entries.filter { isKept($0.key) } }

    /// Forgets what was done of rebuilds: they are to be done from the beginning.
    package mutating func restartRebuilds() { for task in rebuilds { entries[task] = [:] } }

    /// Forgets what was done of rebuilds for other tokens than those of which this node gets the writes: if it ever gets them
    /// again, it lacks what was written meanwhile.
    ///
    /// - Parameter written: the tokens of a keyspace of which it gets the writes, in order and apart.
    package mutating func keepRebuilt(in written: (_ keyspace: String) -> [TokenRange]) {
        var known: [String: [TokenRange]] = [:]
        for task in rebuilds {
            for (subject, entry) in entries[task] ?? [:] {
                let kept = known[subject.keyspace] ?? written(subject.keyspace)
                known[subject.keyspace] = kept
                entries[task]?[subject] = Entry(copied: entry.copied.common(with: kept), done: entry.done.common(with: kept))
            }
        }
    }

    /// Notes that the rows of some tokens are here.
    package mutating func noteDone(_ range: TokenRange, of subject: Subject, for task: Task) {
        entries[task]?[subject, default: Entry()].done.unite(range)
    }

    /// Notes that the SSTables of a node with some tokens are here.
    package mutating func noteCopied(_ ranges: [TokenRange], of subject: Subject, for task: Task) {
        for range in ranges { entries[task]?[subject, default: Entry()].copied.unite(range) }
    }

    /// What is left to be done of a range, in order.
    package func rest(of range: TokenRange, _ subject: Subject, for task: Task) -> [TokenRange] {
        range.without(entries[task]?[subject]?.done ?? [])
    }

    /// The tokens of a range with which no SSTables have come, in order.
    package func uncopied(of range: TokenRange, _ subject: Subject, for task: Task) -> [TokenRange] {
        range.without(entries[task]?[subject]?.copied ?? [])
    }

    /// Whether SSTables with all tokens of a range have come.
    package func isCopied(_ range: TokenRange, _ subject: Subject, for task: Task) -> Bool {
        entries[task]?[subject]?.copied.contains { $0.first <= range.first && $0.last >= range.last } ?? false
    }

    // MARK: Binary form

    package func encode(to writer: inout ByteWriter) {
        writer.append(Self.formatVersion)
        writer.append(all: entries) { task, parts, writer in
            switch task {
            case .movement(let number):
                writer.append(1)
                writer.appendVarint(number)
            case .rebuild(let keyspace, let source):
                writer.append(source == nil ? 2 : 3)
                writer.append(name: keyspace ?? "")
                if let source { writer.append(name: source) }
            }
            writer.append(all: parts) { subject, entry, writer in
                writer.appendUUID(subject.table)
                writer.append(name: subject.keyspace)
                writer.append(ranges: entry.copied)
                writer.append(ranges: entry.done)
            }
        }
    }

    /// Reads what `encode` wrote.
    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        guard try reader.readByte() == Self.formatVersion else {
            throw MalformedBytes(offset: 0, expected: "version \(Self.formatVersion) of what was transferred")
        }
        for _ in 0..<(try reader.readCount(max: reader.remaining)) {
            let task: Task
            let kind = try reader.readByte()
            switch kind {
            case 1: task = .movement(try reader.readVarint())
            case 2, 3:
                let name = try reader.readName()
                let source = kind == 3 ? try reader.readName() : nil
                task = .rebuild(keyspace: name.isEmpty ? nil : name, source: source)
            default: throw MalformedBytes(offset: reader.offset - 1, expected: "what rows are transferred for")
            }
            begin(task)
            for _ in 0..<(try reader.readCount(max: reader.remaining)) {
                let table = try reader.readUUID()
                let subject = Subject(table: table, keyspace: try reader.readName())
                let copied = try reader.readRanges()
                entries[task]?[subject] = Entry(copied: copied, done: try reader.readRanges())
            }
        }
    }
}

extension ByteWriter {
    fileprivate mutating func append(name: String) { Array(name.utf8).withView { appendLengthPrefixed($0) } }

    /// Appends how many there are, and each; always in the same order.
    fileprivate mutating func append<Key, Value>(
        all entries: [Key: Value],
        _ encode: (Key, Value, inout ByteWriter) -> Void
    ) {
        let encoded = entries.map { key, value in
            var writer = ByteWriter(capacity: 256)
            encode(key, value, &writer)
            return writer.array
        }
        appendVarint(encoded.count)
        for bytes in encoded.sorted(by: { $0.lexicographicallyPrecedes($1) }) { append(bytes) }
    }
}

extension ByteReader {
    fileprivate mutating func readName() throws(MalformedBytes) -> String {
        String(decoding: try readLengthPrefixed().buffer, as: UTF8.self)
    }
}
