// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// The `_id`s that one pass over a collection's files keeps.
///
/// It is a class so that testing a row counts no references to its bounds.
final class IDWindow: Sendable {
    /// The keys of rows without their tokens, which sort as their `_id`s do.
    private let lower: [UInt8]
    private let upper: [UInt8]

    /// Takes encoded `_id`s. An empty `start` is below all, and a missing `end` above all.
    init(after start: [UInt8], through end: [UInt8]?) {
        lower = Array(DocumentRow.key(start).dropFirst(8))
        upper = end.map { Array(DocumentRow.key($0).dropFirst(8)) } ?? [0xFF]
    }

    func contains(row key: ByteView) -> Bool {
        let id = key.dropFirst(8)
        return lower.withView { id.compare($0) > 0 } && upper.withView { id.compare($0) <= 0 }
    }
}
