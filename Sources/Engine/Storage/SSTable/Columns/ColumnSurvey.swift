// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import ColumnCodec
package import Model

/// Where the bytes of an SSTable go, and what the column codec would make of its rows. It reads samples of the blocks.
package struct ColumnSurvey: Sendable {
    package struct Part: Sendable {
        package let name: String
        /// The most frequent first; empty unless it is a column.
        package let encodings: [String]
        package let size: Int
    }

    /// The sections, which add up to the file.
    package let sections: [Part]
    /// What the blocks of rows consist of, the largest first; empty unless some are stored as columns.
    package private(set) var columns: [Part] = []
    /// The share of their stored size that the blocks of rows would take as columns.
    package private(set) var columnRatio: Double = 1

    private static let sectionNames: [(name: String, ids: [SectionID])] = [
        ("rows", [.region, .topIndex]), ("postings", [.postings, .postingsTop]), ("filters", [.filter, .termFilter]),
        ("dictionary", [.dictionary]),
    ]

    /// It waits for the disk, and passes over the blocks that cannot be read.
    package init(_ reader: SSTableReader, of table: TableSchema?, blockCount: Int) {
        let named: [Part] = Self.sectionNames.map { name, ids in
            let own: [Section] = reader.sections.filter { section in ids.contains { $0.rawValue == section.id } }
            return Part(name: name, encodings: [], size: own.reduce(0) { $0 + $1.count })
        }
        sections =
            named.filter { $0.size > 0 } + [
                Part(name: "metadata", encodings: [], size: named.reduce(reader.count) { $0 - $1.size })
            ]
        if let table { sample(reader, of: table, blockCount: blockCount) }
    }

    private mutating func sample(_ reader: SSTableReader, of table: TableSchema, blockCount: Int) {
        let encoder = ColumnEncoder(TableLayout(table))
        let dictionary: ZstdDictionary? = reader.dictionary?.bytes.withView { ZstdDictionary($0, compressionLevel: 1) }
        var sizes: [String: [String: Double]] = [:]
        var (storedSize, columnSize): (Int, Int) = (0, 0)
        var stored: ByteWriter = ByteWriter()
        var payload: ByteWriter = ByteWriter()
        for handle in reader.sampleHandles(count: blockCount) {
            guard let block = try? reader.readBlock(handle, scratch: &stored) else { continue }
            defer { extendLifetime(block) }
            payload.removeAll()
            if encoder.split(block.view, arePostings: false) { encoder.append(to: &payload, level: 1, dictionary: dictionary) }
            storedSize += handle.storedCount
            columnSize += payload.count == 0 ? handle.storedCount : payload.count + SSTableFormat.trailerCount
            guard payload.count > 0, StoredBlock.hasColumns(stored.view) else {
                sizes["(blocks without columns)", default: [:]]["", default: 0] += Double(handle.storedCount)
                continue
            }
            // The first blocks of a collection were written without its dictionary.
            let size: Int = payload.count + SSTableFormat.trailerCount
            for cost in encoder.costs(ofPayload: size) {
                sizes[Self.name(of: cost, in: table), default: [:]][cost.encoding, default: 0] +=
                    cost.size * Double(handle.storedCount) / Double(size)
            }
        }
        guard storedSize > 0 else { return }
        columnRatio = Double(columnSize) / Double(storedSize)
        guard reader.statistics.columns.blockCount > 0 else { return }
        let scale: Double = Double(reader.statistics.storedCount) / Double(storedSize)
        columns = sizes.map { name, byEncoding in
            let encodings: [String] = byEncoding.sorted { ($0.value, $0.key) > ($1.value, $1.key) }.map(\.key).filter {
                !$0.isEmpty
            }
            return Part(name: name, encodings: encodings, size: Int((byEncoding.values.sorted().reduce(0, +) * scale).rounded()))
        }
        .sorted { ($1.size, $0.name) < ($0.size, $1.name) }
    }

    private static func name(of cost: ColumnCost, in table: TableSchema) -> String {
        guard cost.path.isEmpty else { return cost.path }
        switch cost.owner {
        case .structure, .term, .address: return "(structure)"
        case .times: return "(write times)"
        case .partitionKey: return table.collection == nil ? table.partitionKey.map(\.name).joined(separator: ", ") : "(key)"
        case .clustering(let position): return table.clustering[Int(position)].name
        case .cell(let column):
            let name: String = table.column(id: UInt32(column))?.name ?? "#\(column)"
            return table.collection == nil ? name : "(\(name))"
        }
    }
}

extension SSTableReader {
    /// About `count` blocks of rows, spread evenly. What cannot be read of the index is passed over.
    func sampleHandles(count: Int) -> [BlockHandle] {
        let (top, index, blocks) = (BlockCursor(), BlockCursor(), UncachedBlocks())
        let indexCount: Int = max(1, statistics.indexBlockCount)
        let stride: Int = max(1, indexCount / count)
        let countEach: Int = max(1, count / max(1, indexCount / stride))
        guard top.attach(topIndex), top.seekToFirst() else { return [] }
        var samples: [BlockHandle] = []
        var number: Int = 0
        repeat {
            defer { number += 1 }
            guard number % stride == 0, let entry = try? IndexEntry(top.value),
                let block = try? blocks.block(entry.handle, of: self),
                index.attach(block), index.seekToFirst()
            else { continue }
            var handles: [BlockHandle] = []
            repeat {
                if let entry = try? IndexEntry(index.value) { handles.append(entry.handle) }
            } while index.next()
            let step: Int = max(1, handles.count / countEach)
            samples += Swift.stride(from: step / 2, to: handles.count, by: step).map { handles[$0] }
        } while top.next()
        return samples
    }
}

extension ShardStore {
    /// The largest live SSTable of a table.
    package func largestSSTable(of storageID: UUID) -> SSTableReader? {
        table(storageID: storageID)?.sstables.map(\.reader).max { $0.count < $1.count }
    }
}
