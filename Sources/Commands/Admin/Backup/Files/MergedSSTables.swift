// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Bytes
import Environment
import Model
internal import Storage

/// The rows of a table's saved SSTables, as a backup of rows would give them.
///
/// It merges one run of tokens at a time, so that few of a large table's files are open.
final class MergedSSTables {
    private typealias Extent = (file: Int, range: TokenRange)

    /// A run begins at least so many extents, since it opens the files of the earlier ones again.
    private static let extentsMin: Int = 16
    /// For one page of each open file in S3.
    private static let pagesSize: Int = 16 << 20

    private let files: [SavedSSTable]
    private let store: any BackupStore
    private let storageID: UUID
    /// Those that have not begun, by their first token.
    private var waiting: ArraySlice<Extent>
    /// What the last run has left of its extents.
    private var unfinished: [Extent] = []
    private var reader: SnapshotReader?
    private var blocks: ArraySlice<[UInt8]> = []

    init(_ files: [SavedSSTable], in store: any BackupStore, storageID: UUID) {
        self.files = files
        self.store = store
        self.storageID = storageID
        let extents = files.indices.flatMap { index in
            files[index].ranges.map { Extent(file: index, range: TokenRange(values: $0)) }
        }
        waiting = extents.sorted { $0.range.first < $1.range.first }[...]
    }

    /// The next mutation; nil after the last.
    func next() throws -> [UInt8]? {
        // A row can be larger than a request of the restore.
        let sizeMax = 2 * Entry.batchSize
        while blocks.isEmpty {
            guard let page = try reader?.next() else {
                reader = nil
                if waiting.isEmpty { return nil }
                reader = try openNextRun()
                continue
            }
            if PassProgress.token(of: page) == nil { continue }
            if page.count <= sizeMax { return page }
            blocks = ArraySlice(try page.withView { try MutationReader.parts(of: $0, sizeMax: sizeMax) })
        }
        return blocks.popFirst()
    }

    private func openNextRun() throws -> SnapshotReader {
        let lastStart = waiting.prefix(max(Self.extentsMin, unfinished.count)).last?.range.first ?? .max
        let begun = waiting.prefix { $0.range.first <= lastStart }
        waiting = waiting[begun.endIndex...]
        let run = TokenRange(.min, waiting.first.map { Token($0.range.first.value - 1) } ?? .max)
        var ranges: [Int: [TokenRange]] = [:]
        for extent in exchange(&unfinished, with: []) + Array(begun) {
            ranges[extent.file, default: []] += [extent.range].common(with: [run])
            for rest in TokenRange.subtract([extent.range], run) { unfinished.append((extent.file, rest)) }
        }
        let pageSize = max(Self.pagesSize / max(ranges.count, 4), 64 << 10)
        let opened = try ranges.sorted { $0.key < $1.key }.map {
            (file: try files[$0.key].open(in: store, pageSize: pageSize), ranges: $0.value)
        }
        return try SnapshotReader(opened, storageID: storageID)
    }
}
