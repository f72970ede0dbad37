// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Model
internal import Node
internal import Storage

/// The `_id`s, or the record ids, that one pass over a collection's files keeps.
///
/// It is a class so that testing a row counts no references to its bounds.
final class IDWindow: Sendable {
    /// Record keys, or else the keys of rows without their tokens, which sort as their `_id`s do.
    private let lower: [UInt8]
    private let upper: [UInt8]
    private let isOfRecords: Bool

    /// Takes encoded `_id`s, or natural keys. An empty `start` is below all, and a missing `end` above all.
    init(after start: [UInt8], through end: [UInt8]?, isOfRecords: Bool) {
        func bound(_ key: [UInt8]) -> [UInt8] {
            Array(isOfRecords ? key.prefix(RecordKey.size) : DocumentRow.key(key).dropFirst(8))
        }
        lower = bound(start)
        upper = end.map(bound) ?? [0xFF]
        self.isOfRecords = isOfRecords
    }

    /// Nil unless it is the `source` of a window.
    init?(source: Document) {
        guard case .binary(_, let lower) = source["lower"], case .binary(_, let upper) = source["upper"],
            case .bool(let isOfRecords) = source["records"]
        else { return nil }
        self.lower = lower
        self.upper = upper
        self.isOfRecords = isOfRecords
    }

    /// Its form in a `ReplicaProgram`.
    var source: Document {
        ["lower": .binary(subtype: 0, lower), "upper": .binary(subtype: 0, upper), "records": .bool(isOfRecords)]
    }

    /// Those of all rows that it contains.
    var ids: IDRange {
        func rank(_ bound: [UInt8]) -> PartitionRank {
            (Array(repeating: 0, count: 8) + bound).withView { PartitionRank(Key.partition(of: $0)) }
        }
        return isOfRecords ? .all : IDRange(rank(lower), rank(upper))
    }

    func contains(row key: ByteView, _ fragment: ByteView) -> Bool {
        let id = isOfRecords ? RecordKey.split(DocumentRow.record(in: fragment) ?? .empty).key : key.dropFirst(8)
        // Two nodes can give out the same record id, so that of the start is included. The reader drops what it has given.
        return lower.withView { id.compare($0) >= (isOfRecords ? 0 : 1) } && upper.withView { id.compare($0) <= 0 }
    }
}

extension DocumentSink: IDRangeSink {}
