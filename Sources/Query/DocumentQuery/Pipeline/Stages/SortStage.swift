// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Bytes

struct SortStage: Stage {
    let order: SortOrder
    /// How many documents later stages need at most.
    var limit: Int?
    private let context: QueryContext
    /// Ties keep their order.
    var ordering: StageOrdering { .shows }
    var changedFields: [String]? { [] }

    init(_ operand: Value, _ context: QueryContext) throws {
        guard let fields = operand.asDocument else { throw DocumentError(15973, "$sort", needs: "a document", got: operand) }
        guard !fields.isEmpty else { throw DocumentError(15976, "$sort needs at least one field") }
        order = try SortOrder(fields, context: context, allowsNatural: false)
        self.context = context
    }

    func addFieldsRead(to use: inout FieldUse) { use.add(sortedBy: order.source) }

    func stream(over input: any DocumentStream, access: any CollectionAccess) -> any DocumentStream {
        BlockingStream(input, context, Sorter(limit: limit, context: context, key: order.key))
    }
}

/// Sorts the result of a scan.
///
/// The order of the scan does not affect that of the ties.
package final class SortStream: DocumentStream {
    private let sort: SortOrder?
    /// `sorted` decides when and where it is freed.
    private weak var sorter: Sorter?
    private let sorted: BlockingStream
    package var spills: SpillCounts? { sorted.spills }

    /// - Parameter limit: how many documents to keep, those that will be skipped included.
    package init(_ input: any DocumentStream, order: ResultOrder, limit: Int?, context: QueryContext) {
        sort = order.sort
        let sorter = Sorter(limit: limit, context: context, key: order.key)
        self.sorter = sorter
        sorted = BlockingStream(input, context, sorter)
    }

    /// Ties come in natural order.
    package convenience init(_ input: any DocumentStream, order: SortOrder, limit: Int?, context: QueryContext) {
        self.init(input, order: ResultOrder(sort: order), limit: limit, context: context)
    }

    /// The source of a `SortCutoff`, once the sort has more documents than its limit. Ask while it waits for its input.
    package var cutoff: Document? {
        guard let sort, let bound = sorter?.bound else { return nil }
        return SortCutoff(sort, bound: bound)?.source
    }

    static func appendTieBreak(of document: Document, to key: inout [UInt8]) {
        key += document.recordKey.buffer
        if let id = document["_id"] { OrderedKey.append(id, to: &key) }
    }

    package func next(wanted: Int) async throws(DocumentError) -> [Document]? { try await sorted.next(wanted: wanted) }
}
