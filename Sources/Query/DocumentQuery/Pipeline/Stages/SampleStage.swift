// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// `$sample`: sorts by random keys and keeps the first documents.
struct SampleStage: Stage {
    let size: Int
    private let context: QueryContext
    var ordering: StageOrdering { .hides }

    init(_ operand: Value, _ context: QueryContext) throws {
        let given = try Parameters(["size": 28749], notDocument: 28745, unknown: 28748).read(operand, of: "$sample")[0]
        guard let size = given?.asRoundedInt64, size > 0 else {
            throw DocumentError(given?.isNumber == true ? 28747 : 28746, "$sample", needs: "a positive size", got: given)
        }
        self.size = Int(size)
        self.context = context
    }

    func addFieldsRead(to _: inout FieldUse) {}

    func stream(over input: any DocumentStream, access: any CollectionAccess) -> any DocumentStream {
        BlockingStream(
            input,
            context,
            Sorter("$sample", limit: size, context: context) { _ in withUnsafeBytes(of: context.randomBits()) { Array($0) } }
        )
    }
}
