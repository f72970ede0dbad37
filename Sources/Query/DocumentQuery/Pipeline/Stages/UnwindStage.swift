// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

struct UnwindStage: Stage {
    /// Smaller documents are not worth pruning.
    private static let prunedSizeMin = 256

    let path: ExpressionPath
    /// The fields that later stages read.
    var kept = FieldUse.all { didSet { keptNames = kept.wholeFields } }
    /// Whether the `$lookup` before it does its work.
    var isAbsorbed = false
    private var keptNames: NameList?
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

    func addFieldsRead(to use: inout FieldUse) { use.add(path) }

    func stream(over input: any DocumentStream, access: any CollectionAccess) -> any DocumentStream {
        guard !isAbsorbed else { return input }
        let shared: Shared = Shared(self)
        return FlatMapStream(input, context) { document -> Unwound in
            let field = path.nestedField(in: document)
            guard field?.type == .array, let array = field?.container else {
                let isKept = keepsEmpty || (field != nil && field?.type != .null && field?.type != .undefined)
                return Unwound(shared: shared, whole: isKept ? indexed(document, .null) : nil)
            }
            if array.isEmpty { return Unwound(shared: shared, whole: result(withoutElements: document)) }
            return Unwound(
                shared: shared,
                template: try template(of: document, arraySize: array.size),
                elements: array.makeIterator()
            )
        }
    }

    /// What the results of a document have in common: null stands in place of the array.
    func template(of document: Document, arraySize: Int = 0) throws -> Document {
        let pruned: Document = document.size - arraySize < Self.prunedSizeMin ? document : self.pruned(document)
        try allocate(pruned.size - arraySize)
        return path.setting(.null, in: pruned)
    }

    private func pruned(_ document: Document) -> Document {
        guard let keptNames else { return kept.pruned(document) }
        var builder: DocumentBuilder = DocumentBuilder()
        document.forEachFieldRange { if keptNames.contains($0) { builder.append(fieldsOf: document, in: $1) } }
        return builder.finish()
    }

    func result(_ element: Value, at index: Int64, in template: Document) -> Document {
        indexed(path.setting(element, in: template), .int64(index))
    }

    /// The result for a document or a template whose array is empty.
    func result(withoutElements document: Document) -> Document? {
        keepsEmpty ? indexed(path.setting(nil, in: document), .null) : nil
    }

    private func indexed(_ document: Document, _ index: Value) -> Document { indexPath?.setting(index, in: document) ?? document }

    /// Spares each document a copy of the stage.
    private final class Shared {
        let stage: UnwindStage

        init(_ stage: UnwindStage) { self.stage = stage }
    }

    /// The results for one document.
    private struct Unwound: IteratorProtocol {
        let shared: Shared
        /// The only result, if there are no elements.
        var whole: Document?
        var template = Document()
        var elements: Document.Iterator?
        var index: Int64 = -1

        mutating func next() -> Document? {
            if let whole = whole.take() { return whole }
            guard let element = elements?.next() else { return nil }
            index += 1
            return shared.stage.result(element.value, at: index, in: template)
        }
    }
}
