// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Bytes

/// The file of a table in an incremental backup: the steps that turn the entries of its base into its own.
///
///     step = keep (varint) skip (varint) key value      copy entries of the base, pass some, then add one unless its key is empty
///
/// Entries are compared by their bytes, so neither timestamps nor tombstones are relied on. The steps are right for entries in any
/// order, and few when both sides are sorted. `DeltaMerge` applies them.
enum Delta {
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
}
