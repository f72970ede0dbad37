// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// `$redact`: an expression decides for each document and embedded document whether it stays.
struct RedactStage: Stage {
    private static let verdicts = ["DESCEND", "PRUNE", "KEEP"]

    private let condition: ExpressionNode
    private let context: QueryContext
    var ordering: StageOrdering { .passes }

    init(_ operand: Value, _ context: QueryContext) throws {
        var inner = context
        for name in Self.verdicts { inner.bind(name, to: .string(name.lowercased())) }
        condition = try ExpressionParser(inner).defining(["CURRENT"]).parse(operand)
        self.context = context
    }

    func stream(over input: any DocumentStream, access: any CollectionAccess) -> any DocumentStream {
        FlatMapStream(input, context) { OptionalDocument(try redact(.document($0), root: $0)?.asDocument) }
    }

    private func redact(_ value: Value, root: Document) throws -> Value? {
        if let elements = value.asArray { return .array(try elements.compactMap { try redact($0, root: root) }) }
        guard let document = value.asDocument else { return value }
        let verdict = try condition.evaluate(in: Scope(root: root, variables: [value]))
        switch verdict?.asString {
        case "keep": return value
        case "prune": return nil
        case "descend":
            return .document(
                Document(try document.compactMap { field in try redact(field.value, root: root).map { (field.name, $0) } })
            )
        default: throw DocumentError(17053, "$redact", needs: "$$DESCEND, $$PRUNE or $$KEEP", got: verdict)
        }
    }
}
