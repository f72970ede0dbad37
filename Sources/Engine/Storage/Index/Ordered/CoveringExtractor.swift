// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// An extractor that can rebuild a part of a cell from one of its terms, so that a scan need not read the row.
///
/// A term alone may be ambiguous. So each SSTable stores the *traits* of its cells for each index: 64 bits that only the extractor
/// understands, and that are 0 if nothing is known.
package protocol CoveringExtractor: TermExtractor {
    /// Makes one survey for all such indexes of a column, this one among them.
    func makeSurvey(for indexes: [any CoveringExtractor]) -> any CellSurvey

    /// Writes the cell with only `OrderedScan.coveredFields`; false if the term and its file's traits do not prove them.
    func rebuild(fields: UInt32, from term: ByteView, traits: UInt64, into cell: inout ByteWriter) -> Bool
}

/// Collects the traits of the cells of one SSTable.
package protocol CellSurvey: AnyObject {
    func add(_ cell: ByteView)
    /// For each of its indexes.
    var traits: [UInt64] { get }
}

/// Surveys the rows of an SSTable while they are written.
struct TraitsCollector {
    private let indexes: [UInt32]
    private let column: UInt32
    private let survey: any CellSurvey
    /// Set if it is a `part` of another.
    private var onlyIndex: UInt32?

    /// Nil if no index can rebuild cells.
    init?(_ table: TableSchema, extractors: TermExtractorFactory?) {
        guard let column = table.indexes.first?.column else { return nil }
        var covering: [(id: UInt32, extractor: any CoveringExtractor)] = []
        for index in table.indexes where index.column == column {
            guard let definition = index.definition, let extractor = extractors?(definition) as? any CoveringExtractor else {
                continue
            }
            covering.append((index.id, extractor))
        }
        guard let first = covering.first else { return nil }
        self.column = column
        indexes = covering.map { $0.id }
        survey = first.extractor.makeSurvey(for: covering.map { $0.extractor })
    }

    /// One that writes the traits of a single index, of the rows that are added to this one; nil if that index has none.
    func part(for index: UInt32) -> TraitsCollector? {
        guard indexes.contains(index) else { return nil }
        var part: TraitsCollector = self
        part.onlyIndex = index
        return part
    }

    func add(_ fragment: ByteView) {
        guard onlyIndex == nil, var row = try? RowFragment(fragment) else { return }
        while let cell = try? row.nextCell() { if cell.column == column, cell.flags.hasValue { return survey.add(cell.value) } }
    }

    func write(to output: inout BlockOutput) throws(StorageError) -> [Section] {
        var list = ByteWriter()
        for (index, traits) in zip(indexes, survey.traits) where index == onlyIndex ?? index {
            list.appendBigEndian(index)
            list.appendBigEndian(traits)
        }
        let handle = try output.store(list.view, codec: .none, level: 0)
        return [Section(.traits, offset: handle.offset, count: handle.storedCount, required: false)]
    }
}
