// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// An extractor that may be that of `_id_`.
package protocol IDExtractor: TermExtractor {
    /// Whether a row's key in the index is its partition key.
    var isID: Bool { get }
}

/// Finds where a merged row belongs in an `OrderedScan`, by extracting its terms again.
///
/// Used by one thread.
package final class IndexTermReader {
    /// The id of the indexed column.
    let column: UInt32
    private let extractor: any TermExtractor
    private lazy var covering: (any CoveringExtractor)? = extractor as? any CoveringExtractor
    private var rebuiltCell: ByteWriter = ByteWriter(capacity: 0)
    private var rebuiltRow: ByteWriter = ByteWriter(capacity: 0)
    private var terms = TermList()
    private var partitionKey = ByteWriter(capacity: 64)
    /// Whether each term begins with its row's partition key.
    private(set) lazy var isOfIDs: Bool = (extractor as? any IDExtractor)?.isID == true

    /// Nil unless the index has a definition that `extractors` understands.
    package init?(_ index: IndexSchema, extractors: TermExtractorFactory?) {
        guard let definition = index.definition, let extractor = extractors?(definition) else { return nil }
        column = index.column
        self.extractor = extractor
    }

    convenience init?(_ index: UInt32, of table: TableSchema, extractors: TermExtractorFactory?) {
        guard let schema = table.indexes.first(where: { $0.id == index }) else { return nil }
        self.init(schema, extractors: extractors)
    }

    /// `TermList.credit` for the next rows.
    package var credit: Int {
        get { terms.credit }
        set { terms.credit = newValue }
    }

    /// Whether the credit was too small for the last `firstTerm`, whose nil then means nothing.
    package private(set) var isAbandoned: Bool = false

    /// The indexed cell of a fragment; nil if it has no value.
    func cell(in fragment: ByteView) -> Cell? {
        guard var row = try? RowFragment(fragment) else { return nil }
        while let cell = try? row.nextCell() { if cell.column == column, cell.flags.hasValue { return cell } }
        return nil
    }

    /// A fragment with the cell of `CoveringExtractor.rebuild` and no true timestamp, valid until the next call.
    func rebuild(fields: UInt32, from term: ByteView, traits: UInt64) -> ByteView? {
        rebuiltCell.removeAll()
        guard covering?.rebuild(fields: fields, from: term, traits: traits, into: &rebuiltCell) == true else { return nil }
        rebuiltRow.removeAll()
        RowEncoder.begin(liveness: nil, base: 1, to: &rebuiltRow)
        RowEncoder.append(Cell(column: column, flags: [], timestamp: 1, value: rebuiltCell.view), base: 1, to: &rebuiltRow)
        return rebuiltRow.view
    }

    /// `TermExtractor.forEachKey` for a fragment.
    func forEachKey(of fragment: ByteView, _ body: (ByteView) -> Void) -> UInt32 {
        guard let cell = cell(in: fragment) else { return 0 }
        var (first, differs): ([UInt8]?, Bool) = (nil, false)
        let fields: UInt32 = extractor.forEachKey(of: cell.value) { key in
            if !differs { differs = first?.withView { !$0.equals(key) } ?? false }
            if first == nil { first = key.array }
            body(key)
        }
        return fields == 0 && differs ? .max : fields
    }

    /// `firstTerm` for a row that it has abandoned: without a credit, and with one term in memory at a time.
    package func firstTermUnbounded(key: ByteView, fragment: ByteView, in scan: OrderedScan) -> [UInt8]? {
        var id: ByteWriter = ByteWriter()
        var term: ByteWriter = ByteWriter()
        var first: ByteWriter = ByteWriter()
        var reader: ByteReader = ByteReader(key)
        guard (try? Key.readPartitionKey(from: &reader, into: &id)) != nil else { return nil }
        _ = forEachKey(of: fragment) { indexKey in
            term.removeAll()
            term.append(indexKey)
            term.append(id.view)
            if first.count == 0 || scan.precedes(term.view, first.view), scan.contains(term.view) { swap(&first, &term) }
        }
        return first.count == 0 ? nil : first.array
    }

    /// The row's first term in the scan's ranges and direction, valid until the next call; nil if it has none there.
    ///
    /// - Parameter now: what has expired by then has no terms, in seconds since 1970.
    package func firstTerm(
        key: ByteView,
        fragment: ByteView,
        in scan: OrderedScan,
        now: Int64
    ) throws(MalformedBytes) -> ByteView? {
        isAbandoned = false
        var row = try RowFragment(fragment)
        while let cell = try row.nextCell() {
            guard cell.column == column, cell.isLive(at: now) else { continue }
            partitionKey.removeAll()
            var reader = ByteReader(key)
            _ = try Key.readPartitionKey(from: &reader, into: &partitionKey)
            terms.fill(by: extractor, cell: cell.value, partitionKey: partitionKey.view)
            isAbandoned = terms.isAbandoned
            var first: ByteView?
            for number in 0..<terms.count {
                let term = terms[number]
                if first.map({ scan.precedes(term, $0) }) ?? true, scan.contains(term) { first = term }
            }
            return first
        }
        return nil
    }

    /// Whether the row for which `firstTerm` has just given a term has this one too.
    func lastRowHas(_ term: ByteView) -> Bool { (0..<terms.count).contains { terms[$0].equals(term) } }

    /// Whether that row has several terms in a scan.
    func lastRowRepeats(in scan: OrderedScan) -> Bool {
        guard let first = (0..<terms.count).first(where: { scan.contains(terms[$0]) }) else { return false }
        return (first + 1..<terms.count).contains { scan.contains(terms[$0]) }
    }

    /// Whether all terms in a range have the index key `range.lower`.
    func isOneKey(_ range: KeyBounds) -> Bool {
        guard let last = range.lower.lastIndex(where: { $0 != 0xFF }), range.upper.count == last + 1,
            range.upper[last] == range.lower[last] + 1, range.upper[..<last] == range.lower[..<last]
        else { return false }
        return range.lower.withView { extractor.isWholeKey($0) }
    }
}

extension TableStore {
    /// The reader of an index, made once for each schema; nil if the table lacks the index or this process its extractor.
    func termReader(of index: UInt32) -> IndexTermReader? {
        if let known = termReaders[index] { return known }
        let reader = IndexTermReader(index, of: schema, extractors: extractors)
        termReaders[index] = reader
        return reader
    }

    /// The ids of the indexes whose postings this process can make.
    var buildableIndexes: [UInt32] {
        schema.indexes.filter { !schema.isVectorIndex($0) && ($0.definition == nil || termReader(of: $0.id) != nil) }.map(\.id)
    }

    /// The multikey fields of an index, over all sources; nil unless it is built.
    func multikeyFields(of index: UInt32) -> UInt32? {
        guard covers(index) else { return nil }
        var fields = active?.postings?.multikeyFields(of: index) ?? 0
        for memtable in flushing { fields |= memtable.postings?.multikeyFields(of: index) ?? 0 }
        for sstable in sstables { fields |= sstable.holder(of: index).postings?.multikeyFields(of: index) ?? 0 }
        return fields
    }
}
