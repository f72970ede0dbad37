// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Environment

struct CountStage: Stage {
    let name: String
    let group: GroupStage
    var ordering: StageOrdering { .hides }

    init(_ operand: Value, _ context: QueryContext) throws {
        func invalid(_ code: ErrorCode) -> DocumentError {
            DocumentError(code, "$count", needs: "a field name other than _id, without dots or a leading $", got: operand)
        }
        guard let name = operand.asString else { throw invalid(40156) }
        if name.isEmpty { throw invalid(40157) }
        if name.startsWithDollar { throw invalid(40158) }
        if name.utf8.contains(0) { throw invalid(40159) }
        if name.utf8.contains(UInt8(ascii: ".")) { throw invalid(40160) }
        if name == "_id" { throw invalid(9_039_800) }
        self.name = name
        group = GroupStage(countingIn: context)
    }

    func addFieldsRead(to use: inout FieldUse) { use = .nothing }

    func stream(over input: any DocumentStream, access: any CollectionAccess) -> any DocumentStream { counts(of: input) }

    func counts(of input: any DocumentStream) -> any DocumentStream {
        FlatMapStream(group.groups(of: input), group.context) { OptionalDocument([name: $0["n"] ?? 0]) }
    }
}

extension GroupStage {
    private static let counting: GroupStage? = Work.unmetered { try? GroupStage(["_id": .null, "n": ["$sum": 1]], QueryContext()) }

    /// The group that counts its input as `n`. It is parsed only once.
    init(countingIn context: QueryContext) {
        guard let parsed = Self.counting else { invariantFailure("the group of a count is malformed") }
        self.init(key: parsed.key, fields: parsed.fields, context: context, source: parsed.source)
    }
}
