// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import Bytes
import Environment
import Model
import Storage

/// The rows of a table's saved SSTables, as a backup of rows would give them.
///
/// It merges one run of tokens at a time, so that few of a large table's files are open.
package final class MergedSSTables {
    /// Opens a file. A distant store fetches `pageSize` bytes at a time.
    package typealias Opener = (SavedSSTable, _ pageSize: Int) throws -> any ReadableFile
    private typealias Extent = (file: Int, range: TokenRange)

    /// A run begins at least so many extents, since it opens the files of the earlier ones again.
    private static let extentsMin: Int = 16
    package static let pageSizeMin: Int = 64 << 10
    /// A row can be larger than a request of the restore.
    private static let blockSizeMax: Int = 2 << 20
    /// A storage id and a count.
    private static let emptyBlockSize: Int = 20

    private let files: [SavedSSTable]
    private let open: Opener
    private let pagesSize: Int
    private let storageID: UUID
    /// Those that have not begun, by their first token.
    private var waiting: ArraySlice<Extent>
    /// What the last run has left of its extents.
    private var unfinished: [Extent] = []
    private var reader: SnapshotReader?
    private var blocks: ArraySlice<[UInt8]> = []

    /// - Parameter pagesSize: the bytes of one page of each open file.
    package init(_ files: [SavedSSTable], storageID: UUID, pagesSize: Int = 16 << 20, open: @escaping Opener) {
        self.files = files
        self.open = open
        self.pagesSize = pagesSize
        self.storageID = storageID
        let extents = files.indices.flatMap { index in
            files[index].ranges.map { Extent(file: index, range: TokenRange(values: $0)) }
        }
        waiting = extents.sorted { $0.range.first < $1.range.first }[...]
    }

    /// The next mutation; nil after the last.
    package func next() throws -> [UInt8]? {
        let sizeMax = Self.blockSizeMax
        while blocks.isEmpty {
            guard let page = try reader?.next() else {
                reader = nil
                if waiting.isEmpty { return nil }
                reader = try openNextRun()
                continue
            }
            if page.count <= Self.emptyBlockSize { continue }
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
        let pageSize = max(pagesSize / max(ranges.count, 4), Self.pageSizeMin)
        let opened = try ranges.sorted { $0.key < $1.key }.map { (file: try open(files[$0.key], pageSize), ranges: $0.value) }
        return try SnapshotReader(opened, storageID: storageID)
    }
}
