// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// The SSTables of a read within one partition whose rows all come after those of another, as the windows of a time series do.
///
/// The merge opens each only when it gets there. Files that overlap are opened together, so that the disk reads them at once.
final class LaterFiles {
    /// They are the sources from this one on.
    let start: Int
    private let table: TableStore
    private let isReversed: Bool
    private let prefixLength: Int
    private var key: ByteWriter = ByteWriter(capacity: 64)

    /// Moves them to the end of the sources; nil if there are none.
    init?(among sources: inout [SourceCursor], partition: ByteView, isReversed: Bool, of table: TableStore) {
        func precedes(_ a: [UInt8], _ b: [UInt8]) -> Bool {
            a.withView { a in b.withView { isReversed ? a.compare($0) > 0 : a.compare($0) < 0 } }
        }
        var firstEnd: [UInt8] = []
        for source in sources {
            guard let end = source.reader?.clusteringBound(isUpper: !isReversed), !end.isEmpty else { continue }
            if firstEnd.isEmpty || precedes(end, firstEnd) { firstEnd = end }
        }
        let start: Int = sources.partition { source in
            // Static rows and partition deletions lie outside the clustering bounds.
            guard let reader = source.reader, !reader.statistics.hasPartitionDeletions, reader.statistics.staticRowCount == 0,
                case let begin = reader.clusteringBound(isUpper: isReversed), !begin.isEmpty
            else { return false }
            return precedes(firstEnd, begin)
        }
        guard start < sources.count else { return nil }
        self.start = start
        self.table = table
        self.isReversed = isReversed
        prefixLength = partition.count + 1
        key.append(partition)
        key.append(Key.clustered)
    }

    /// A key before which one of them has nothing, in the direction of the read. It is valid until the next call.
    func firstKey(of reader: SSTableReader) -> ByteView {
        key.truncate(to: prefixLength)
        key.append(reader.clusteringBound(isUpper: isReversed))
        return key.view
    }

    func noteOpened() { table.fileCount += 1 }
}

extension SSTableReader {
    fileprivate func clusteringBound(isUpper: Bool) -> [UInt8] { isUpper ? statistics.maxClustering : statistics.minClustering }
}
