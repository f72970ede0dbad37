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
    private struct Step {
        var keep: Int = 0
        var skip: Int = 0
        var added: Entry = Entry(key: [], value: [])
    }

    final class Encoder {
        private let base: EntryReader
        private var step: Step = Step()
        private var steps: ByteWriter = ByteWriter()

        init(base: @escaping Entries) { self.base = EntryReader(base) }

        /// Takes the next entries, and returns a block if one is full.
        func add(_ entries: [Entry]) async throws -> [UInt8]? {
            for entry in entries {
                while let old = try await base.peek(), old != entry, Entry.order(old.position, entry.position) < 0 {
                    base.advance()
                    step.skip += 1
                }
                guard try await base.peek() == entry else {
                    step.added = entry
                    endStep()
                    continue
                }
                base.advance()
                if step.skip > 0 { endStep() }
                step.keep += 1
            }
            return steps.count < Entry.batchSize ? nil : takeBlock()
        }

        /// Returns the last block. It reads the base to its end, which verifies it.
        func finish() async throws -> [UInt8] {
            while try await base.peek() != nil { base.advance() }
            endStep()
            return takeBlock()
        }

        private func endStep() {
            steps.appendVarint(step.keep)
            steps.appendVarint(step.skip)
            step.added.encode(to: &steps)
            step = Step()
        }

        private func takeBlock() -> [UInt8] {
            defer { steps.removeAll() }
            return steps.array
        }
    }

    /// The entries that the blocks of steps make of those of a base. `path` names their file in an error.
    static func applying(_ blocks: @escaping Blocks, to base: @escaping Entries, path: String) -> Entries {
        let base = EntryReader(base)
        var steps: ArraySlice<Step> = []
        func take() async throws -> Entry {
            guard let entry = try await base.peek() else { throw BackupError.damaged(path, "it does not fit its base") }
            base.advance()
            return entry
        }
        return {
            if steps.isEmpty {
                guard let block = try await blocks() else {
                    while try await base.peek() != nil { base.advance() }
                    return nil
                }
                steps = try block.decodeAll { (reader) throws(MalformedBytes) in
                    Step(keep: try reader.readCount(), skip: try reader.readCount(), added: try Entry(from: &reader))
                }[...]
            }
            var batch: [Entry] = []
            var size = 0
            while size < Entry.batchSize, let step = steps.first {
                var entry = step.added
                if step.keep > 0 {
                    entry = try await take()
                    steps[steps.startIndex].keep -= 1
                } else {
                    for _ in 0..<step.skip { _ = try await take() }
                    steps.removeFirst()
                }
                if !entry.key.isEmpty { batch.append(entry) }
                size += entry.size
            }
            return batch
        }
    }
}
