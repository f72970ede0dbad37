// SPDX-License-Identifier: Apache-2.0

internal import BSON

struct MatchStage: Stage {
    let filter: Filter
    let context: QueryContext
    var ordering: StageOrdering { .passes }

    init(_ operand: Value, _ context: QueryContext) throws {
        guard let document = operand.asDocument else { throw DocumentError(15959, "$match", needs: "a document", got: operand) }
        filter = try Filter(document, context: context)
        self.context = context
    }

    init(filter: Filter, context: QueryContext) { (self.filter, self.context) = (filter, context) }

    func addFieldsRead(to use: inout FieldUse) { use.add(filter: filter.source) }

    func stream(over input: any DocumentStream, access: any CollectionAccess) -> any DocumentStream {
        FlatMapStream(input, context) { OptionalDocument(try filter.matches($0) ? $0 : nil) }
    }
}
