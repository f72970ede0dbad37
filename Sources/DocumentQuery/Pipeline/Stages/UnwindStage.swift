// SPDX-License-Identifier: Apache-2.0

internal import BSON

struct UnwindStage: Stage {
    private let path: ExpressionPath
    private let indexPath: ExpressionPath?
    private let keepsEmpty: Bool
    private let context: QueryContext
    var ordering: StageOrdering { .passes }
    var changedFields: [String]? { [path, indexPath].compactMap { $0?.parts[0] } }

    init(_ operand: Value, _ context: QueryContext) throws {
        let parameters = Parameters(
            ["path": 28812, "includeArrayIndex": nil, "preserveNullAndEmptyArrays": nil],
            notDocument: 15981,
            unknown: 28811
        )
        let given = try parameters.read(operand.type == .string ? ["path": operand] : operand, of: "$unwind")
        guard let text = given[0]?.asString, text.startsWithDollar else {
            let code: ErrorCode = given[0]?.type != .string ? 28808 : given[0]?.asString == "" ? 28812 : 28818
            throw DocumentError(code, "$unwind", needs: "a path that begins with $", got: given[0])
        }
        guard let keepsEmpty = (given[2] ?? false).asBool else {
            throw DocumentError(28809, "preserveNullAndEmptyArrays", needs: "true or false", got: given[2])
        }
        indexPath = try given[1].map { name in
            guard let text = name.asString, !text.isEmpty, !text.startsWithDollar else {
                let code: ErrorCode = name.asString?.startsWithDollar == true ? 28822 : 28810
                throw DocumentError(code, "includeArrayIndex", needs: "a field name without a leading $", got: name)
            }
            return try ExpressionPath(text)
        }
        path = try ExpressionPath(text.droppingBytes(1))
        self.keepsEmpty = keepsEmpty
        self.context = context
    }

    func stream(over input: any DocumentStream, access: any CollectionAccess) -> any DocumentStream {
        FlatMapStream(input, context) { document -> Unwound in
            let field = path.nestedField(in: document)
            guard field?.type == .array, let array = field?.container else {
                let isKept = keepsEmpty || (field != nil && field?.type != .null && field?.type != .undefined)
                return Unwound(stage: self, whole: isKept ? document : nil)
            }
            if array.isEmpty { return Unwound(stage: self, whole: keepsEmpty ? path.setting(nil, in: document) : nil) }
            return Unwound(stage: self, template: path.setting(.null, in: document), elements: array.makeIterator())
        }
    }

    /// The results for one document.
    private struct Unwound: IteratorProtocol {
        let stage: UnwindStage
        /// The only result, if there are no elements.
        var whole: Document?
        /// The document with null in place of the array.
        var template = Document()
        var elements: Document.Iterator?
        var index: Int64 = -1

        mutating func next() -> Document? {
            if let whole = whole.take() { return stage.indexPath?.setting(.null, in: whole) ?? whole }
            guard let element = elements?.next() else { return nil }
            index += 1
            let document = stage.path.setting(element.value, in: template)
            return stage.indexPath?.setting(.int64(index), in: document) ?? document
        }
    }
}
