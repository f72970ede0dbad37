// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Bytes

/// The file of a table in an incremental backup: the steps that turn the entries of its base into its own.
///
///     step = keep (varint) skip (varint) key value      copy entries of the base, pass some, then add one unless its key is empty
///
/// Entries are compared by their bytes, so neither timestamps nor tombstones are relied on. The steps are right for entries in any
/// order, and few when both sides are sorted.
enum Delta {
    private typealias Step = (keep: Int, skip: Int, added: Entry)

    final class Encoder {
        private let base: EntryReader
        private var step: (keep: Int, skip: Int) = (0, 0)
        private var steps: ByteWriter = ByteWriter()

        init(base: EntryReader) { self.base = base }

        /// Takes the next entries, and returns a block if one is full.
        func add(_ entries: [Entry]) async throws -> [UInt8]? {
            for entry in entries {
                var isKept = try await base.next { $0 == entry } != nil
                while !isKept, try await base.next(if: { Entry.order($0.position, entry.position) < 0 }) != nil {
                    step.skip += 1
                    isKept = try await base.next { $0 == entry } != nil
                }
                if !isKept || step.skip > 0 { endStep(adding: isKept ? nil : entry) }
                if isKept { step.keep += 1 }
            }
            guard steps.count >= Entry.batchSize else { return nil }
            defer { steps.removeAll() }
            return steps.array
        }

        /// Returns the last block. It reads the base to its end, which verifies it.
        func finish() async throws -> [UInt8] {
            while try await base.next() != nil {}
            endStep(adding: nil)
            return steps.array
        }

        private func endStep(adding entry: Entry?) {
            steps.appendVarint(step.keep)
            steps.appendVarint(step.skip)
            (entry ?? Entry(key: [], value: [])).encode(to: &steps)
            step = (0, 0)
        }
    }

    /// The entries that the blocks of steps make of those of a base. `path` names their file in an error.
    static func applying(_ blocks: @escaping Blocks, to base: EntryReader, path: String) -> EntryReader {
        var steps: ArraySlice<Step> = []
        func take() async throws -> Entry {
            guard let entry = try await base.next() else { throw BackupError.damaged(path, "it does not fit its base") }
            return entry
        }
        return EntryReader {
            while true {
                while steps.isEmpty, let block = try await blocks() {
                    steps = try block.decodeAll { (reader) throws(MalformedBytes) in
                        Step(keep: try reader.readCount(), skip: try reader.readCount(), added: try Entry(from: &reader))
                    }[...]
                }
                guard let step = steps.first else { break }
                if step.keep > 0 {
                    steps[steps.startIndex].keep -= 1
                    return try await take()
                }
                for _ in 0..<steps.removeFirst().skip { _ = try await take() }
                if !step.added.key.isEmpty { return step.added }
            }
            while try await base.next() != nil {}
            return nil
        }
    }
}
