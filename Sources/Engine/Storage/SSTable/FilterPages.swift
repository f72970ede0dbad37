// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment

/// A partition filter as it stands in the file: stored blocks with `pageCount` bytes of lines each,
/// the last maybe with fewer, so that a lookup in a filter too large for memory reads one of them.
enum FilterPages {
    /// The filter's shape, from the section's size; nil when no filter has that size.
    static func shape(_ section: Section, _ statistics: SSTableStatistics) -> FilterShape? {
        shape(section, probeCount: statistics.filterProbeCount)
    }

    static func shape(_ section: Section, probeCount: Int) -> FilterShape? {
        let page = Int(section.pageCount)
        let storedPage = page + SSTableFormat.trailerCount
        let pages = (section.count + storedPage - 1) / storedPage
        let count = section.count - pages * SSTableFormat.trailerCount
        let line = FilterShape.lineBytes
        guard page > 0, page % line == 0, count > 0, count % line == 0,
            probeCount > 0
        else { return nil }
        return FilterShape(lineCount: count / line, probeCount: probeCount)
    }

    static func write(_ filter: Block, as id: SectionID, to output: inout BlockOutput) throws(StorageError) -> Section {
        let start = output.offset
        let page = SSTableFormat.filterPageCount
        for offset in stride(from: 0, to: filter.count, by: page) {
            _ = try output.store(filter.view[offset..<min(offset + page, filter.count)], codec: .none, level: 0)
        }
        extendLifetime(filter)
        return Section(id, offset: start, count: output.offset - start, required: false, pageCount: page)
    }

    /// Where the page of a line is stored.
    static func page(of line: Int, in section: Section) -> BlockHandle {
        let page = Int(section.pageCount)
        let storedPage = page + SSTableFormat.trailerCount
        let offset = line * FilterShape.lineBytes / page * storedPage
        return BlockHandle(
            offset: section.offset + offset,
            storedCount: min(storedPage, section.count - offset)
        )
    }

    /// The same, and how far behind the page's beginning the line is.
    static func place(of line: Int, in section: Section) -> (page: BlockHandle, offset: Int) {
        (page(of: line, in: section), line * FilterShape.lineBytes % Int(section.pageCount))
    }

    /// Checks all pages, with one in memory at a time.
    static func check(_ section: Section, _ shape: FilterShape, of reader: SSTableReader) throws(StorageError) {
        var scratch = ByteWriter(capacity: Int(section.pageCount) + SSTableFormat.trailerCount)
        let pageLineCount = Int(section.pageCount) / FilterShape.lineBytes
        for line in stride(from: 0, to: shape.lineCount, by: pageLineCount) {
            let handle = page(of: line, in: section)
            guard try reader.readBlock(handle, scratch: &scratch).count == min(pageLineCount, shape.lineCount - line) * FilterShape.lineBytes
            else { throw reader.corruption(handle, "filter pages of one size", "others") }
        }
    }

    /// Reads and checks all pages, as one run of lines.
    static func read(
        _ section: Section,
        _ shape: FilterShape,
        of file: any ReadableFile,
        salt: UInt64
    ) throws(StorageError) -> Block {
        var stored = ByteWriter(capacity: section.count)
        try StoredBlock.read(file, at: section.offset, count: section.count, into: &stored)
        let view = stored.view
        let path = file.path
        let filter = try Block(count: shape.count, alignment: FilterShape.lineBytes) {
            (target) throws(StorageError) in
            var line = 0
            while line < shape.lineCount {
                let handle = FilterPages.page(of: line, in: section)
                let start = handle.offset - section.offset
                let page = try StoredBlock.decode(
                    view[start..<start + handle.storedCount],
                    at: handle.offset,
                    salt: salt,
                    path: path
                )
                let offset = line * FilterShape.lineBytes
                guard page.count > 0, page.count % FilterShape.lineBytes == 0,
                    page.count == min(Int(section.pageCount), target.count - offset)
                else { return false }
                target.baseAddress.map {
                    ($0 + offset).copyMemory(from: page.view.base, byteCount: page.count)
                }
                line += page.count / FilterShape.lineBytes
            }
            return true
        }
        if let filter { return filter }
        throw .corruption(
            CorruptionError(
                path: path,
                offset: section.offset,
                length: section.count,
                expected: "filter pages of one size",
                found: "others"
            )
        )
    }
}
