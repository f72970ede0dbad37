// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Bytes

/// Sorts stored documents by `_id`, without a collation, or by record id first. Its input may have them in a `DocumentPack`.
package final class IDSortStream: DocumentStream {
    /// Takes and gives packs.
    private final class PackSorter: Collector {
        private let sorter: Sorter
        private var output: DocumentPack
        /// How many documents the sorter has of a pack at which it was stopped.
        private var addedCount: Int = 0

        init(isByRecordID: Bool, _ context: QueryContext) {
            let path = FieldPath([Array("_id".utf8)])
            sorter = Sorter("the sort", limit: nil, context: context) { document, key in
                if isByRecordID { key.append(document.recordKey) }
                if OrderedKey.append(path.value(in: document.bytes), to: &key) { return }
                key.append(OrderedKey.encode(document["_id"] ?? .null))
            }
            // A whole collection may pass through, and should take about as much disk as its files do.
            sorter.compresses = true
            output = DocumentPack(size: context.memoryMax / 8)
        }

        var size: Int { sorter.size }
        var spills: SpillCounts { sorter.spills }

        func add(_ pack: Document) throws {
            defer { extendLifetime(pack) }
            let hasRecordIDs = pack.recordID != nil
            for bytes in DocumentPack.contents(of: pack).dropFirst(addedCount) {
                try sorter.add(hasRecordIDs ? pack.embedded(bytes) : Document(borrowing: bytes))
                addedCount += 1
            }
            addedCount = 0
        }

        func next() throws -> Document? {
            while !output.isFull, try sorter.read({ output.append($0) }) { sorter.advance() }
            return output.take()
        }
    }

    private let sorted: BlockingStream
    private let sharesBuffers: Bool

    /// - Parameter sharesBuffers: false if the reader may keep some documents, each of which would hold its whole pack.
    package init(_ input: any DocumentStream, isByRecordID: Bool = false, sharesBuffers: Bool, context: QueryContext) {
        sorted = BlockingStream(input, context, PackSorter(isByRecordID: isByRecordID, context))
        self.sharesBuffers = sharesBuffers
    }

    package func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        guard let packs = try await sorted.next(wanted: wanted) else { return nil }
        var documents: [Document] = []
        for pack in packs {
            _ = DocumentPack.forEachRecord(in: pack) { record in
                documents.append(sharesBuffers ? pack.embedded(RecordKey.split(record).document) : Document(record: record))
            }
        }
        return documents
    }
}
