// SPDX-License-Identifier: Apache-2.0

internal import BSON

struct LimitStage: Stage {
    let count: Int
    var ordering: StageOrdering { .shows }

    init(_ operand: Value, _: QueryContext) throws {
        guard let count = operand.asExactInt64, count > 0 else {
            throw DocumentError(
                operand.asExactInt64 == 0 ? 15958 : 5_107_201,
                "$limit",
                needs: "a positive whole number",
                got: operand
            )
        }
        self.count = Int(count)
    }

    func addFieldsRead(to _: inout FieldUse) {}

    func stream(over input: any DocumentStream, access: any CollectionAccess) -> any DocumentStream {
        RangeStream(input, skip: 0, limit: count)
    }
}

struct SkipStage: Stage {
    let count: Int
    var ordering: StageOrdering { .shows }

    init(_ operand: Value, _: QueryContext) throws {
        guard let count = operand.asExactInt64, count >= 0 else {
            throw DocumentError(5_107_200, "$skip", needs: "a whole number that is not negative", got: operand)
        }
        self.count = Int(count)
    }

    func addFieldsRead(to _: inout FieldUse) {}

    func stream(over input: any DocumentStream, access: any CollectionAccess) -> any DocumentStream {
        RangeStream(input, skip: count, limit: .max)
    }
}

private final class RangeStream: DocumentStream {
    private let input: any DocumentStream
    private var skip: Int
    private var limit: Int

    init(_ input: any DocumentStream, skip: Int, limit: Int) {
        self.input = input
        self.skip = skip
        self.limit = limit
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        guard limit > 0, let batch = try await input.next(wanted: min(wanted, limit, .max - skip) + skip) else { return nil }
        let kept = batch.dropFirst(skip).prefix(limit)
        skip -= min(skip, batch.count)
        limit -= kept.count
        return Array(kept)
    }
}
