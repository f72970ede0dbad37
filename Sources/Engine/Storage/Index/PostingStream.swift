// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Where postings come from: one map of a memtable, or an SSTable.
enum PostingSource {
    case memtable(MemtablePostings, map: Int)
    case sstable(SSTableReader, any BlockSource)

    /// Whether there are any: those of a file may have been given up.
    var hasPostings: Bool {
        switch self {
        case .memtable: true
        case .sstable(let reader, _): reader.indexes != nil
        }
    }
}

/// Places in order: of one term in one source, or gathered before.
final class PostingStream {
    private enum Kind {
        /// The term with its index and its end.
        case term([UInt8], PostingCursor)
        case list(PlaceList)
    }
    private let kind: Kind
    private var number = 0
    private var target = ByteWriter(capacity: 128)
    private(set) var isValid = false

    init(_ source: PostingSource, term: [UInt8]) { kind = .term(term, PostingCursor(source)) }

    init(_ list: PlaceList) { kind = .list(list) }

    /// The place at which it stands; valid until it moves.
    var place: ByteView {
        switch kind {
        case .term(let term, let cursor): cursor.key.dropFirst(term.count)
        case .list(let list): list[number]
        }
    }

    /// Moves to the first place that is not below `place`.
    func seek(atOrAfter place: ByteView) throws(StorageError) {
        switch kind {
        case .term(let term, let cursor):
            target.removeAll()
            target.append(term)
            target.append(place)
            try cursor.seek(atOrAfter: target.view)
        case .list(let list): number = list.lowerBound(place)
        }
        try settle()
    }

    /// About how many places it has in [lower, upper); it must seek afterwards.
    func estimatedCount(lower: [UInt8], upper: [UInt8]) throws(StorageError) -> Int {
        switch kind {
        case .term(let term, let cursor):
            let end: [UInt8] = upper.isEmpty ? term.dropLast() + [PostingKey.aboveTerm] : term + upper
            return try cursor.roughCount(in: KeyBounds(lower: term + lower, upper: end))
        case .list(let list): return list.count
        }
    }

    func next() throws(StorageError) {
        switch kind {
        case .term(_, let cursor): try cursor.next()
        case .list: number += 1
        }
        try settle()
    }

    private func settle() throws(StorageError) {
        switch kind {
        case .term(let term, let cursor):
            isValid = cursor.isValid && term.withView { cursor.key.hasPrefix($0) }
            // Another node may ask for a part of a term, or for more than one: what follows that in a posting is no place.
            if isValid { isValid = try cursor.placeOffset() == term.count }
        case .list(let list): isValid = number < list.count
        }
    }
}
