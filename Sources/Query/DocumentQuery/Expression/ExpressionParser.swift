// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// Turns BSON into expression nodes: resolves variables, checks arguments and folds constants.
struct ExpressionParser {
    /// How many bytes larger than its arguments a folded constant may be.
    private static let foldingGrowthMax = 64 << 10

    let context: QueryContext
    /// False where there is no input document to refer to.
    var hasDocument = true
    /// The names of the variables in a `Scope`, outermost first.
    private var variables: [String] = []
    private var depth = 0

    init(_ context: QueryContext) { self.context = context }

    /// A parser for the body of an operator that defines variables.
    func defining(_ names: [String]) throws -> ExpressionParser {
        for name in names { try Self.checkVariableName(name, isDefinition: true) }
        var inner = self
        inner.variables += names
        return inner
    }

    func parse(_ value: Value) throws -> ExpressionNode {
        guard depth < ValueLimits.depthMax else {
            throw DocumentError(.overflow, "the expression is nested more than \(ValueLimits.depthMax) levels deep")
        }
        try charge(16 + variables.count)
        var inner = self
        inner.depth += 1
        switch value {
        case .string(let text) where text.startsWithDollar: return try reference(text)
        case .illFormedString(let bytes) where bytes.first == UInt8(ascii: "$"):
            throw DocumentError(.badValue, "a field path", needs: "valid UTF-8", got: .illFormedString(bytes))
        case .document(let document): return try inner.object(document)
        case .array(let elements): return try call("an array", elements.map(inner.parse), ArrayOperators.literal)
        default:
            try ValueLimits.checkLiteral(value)
            return .literal(value)
        }
    }

    /// A node that applies `function`.
    ///
    /// With constant arguments it is applied at once.
    func call(_ name: String, _ arguments: [ExpressionNode?], _ function: @escaping Call.Function) throws -> ExpressionNode {
        let site = CallSite(name, arguments, context, function)
        let node = ExpressionNode.call(site)
        try charge(64 + site.cost)
        try allocate(256 + 96 * arguments.count)
        guard arguments.allSatisfy({ $0?.isConstant ?? true }) else { return node }
        let (isLiteral, held) = (arguments.allSatisfy { $0?.isLiteral ?? true }, Work.held)
        var result: Result<Value?, any Error>?
        let fold = { result = Result { try node.evaluate(Document()) } }
        // The definition of a view or a validator is parsed in a shard's turn, and then what takes long is not folded.
        if let request = context.request, !request.completes(fold) { return node }
        if context.request == nil { fold() }
        Work.hold(held)
        let value: Value?
        do { value = try result?.get() ?? nil } catch  where !isLiteral { return node }
        // A short command must not make the parser hold many large values.
        let given = try arguments.reduce(0) { try $0 + ($1?.isLiteral == true ? ValueLimits.size(of: $1?.constant) : 0) }
        let size = try ValueLimits.size(of: value)
        guard size <= given + Self.foldingGrowthMax else { return node }
        try allocate(max(size - given, 0))
        return isLiteral ? .literal(value) : .parameter(value)
    }

    private func object(_ document: Document) throws -> ExpressionNode {
        if let first = document.first, first.name.startsWithDollar {
            guard document.count(where: { _ in true }) == 1 else {
                throw DocumentError(15983, "an operator", needs: "a document of one field", got: .document(document))
            }
            guard let known = ExpressionOperator.all[first.name] else {
                throw DocumentError(.invalidPipelineOperator, "unknown expression operator \(first.name.excerpt)")
            }
            return try known.parse(first.name, first.value, self)
        }
        let names = document.map(\.name)
        var seen: Set<[UInt8]> = []
        for name in names {
            try ExpressionPath.checkName(name)
            guard seen.insert(Array(name.utf8)).inserted else { throw DocumentError(16406, "duplicate field \(name.excerpt)") }
        }
        return try call("a document", document.map { try parse($0.value) }) { call in
            var builder = DocumentBuilder()
            for index in names.indices {
                if let value = try call[index] { try builder.appendWithinLimit(names[index], value) }
            }
            return .document(try ValueLimits.checked(builder.finish()))
        }
    }

    private func reference(_ text: String) throws -> ExpressionNode {
        guard text.utf8.count > 1 else { throw DocumentError(16872, "\"$\" is not a field path; use $literal for a dollar sign") }
        let rest = text.droppingBytes(1)
        guard rest.startsWithDollar else { return try variable("CURRENT", ExpressionPath(rest)) }
        let name = rest.droppingBytes(1).firstPathPart
        try Self.checkVariableName(name, isDefinition: false)
        let parts = try ExpressionPath(rest.droppingBytes(1)).parts.dropFirst()
        return try variable(name, parts.isEmpty ? nil : ExpressionPath(parts: Array(parts)))
    }

    private func variable(_ name: String, _ path: ExpressionPath?) throws -> ExpressionNode {
        if let index = variables.lastIndex(where: name.hasSameBytes) { return .variable(index: index, path) }
        let value: Value?
        switch name {
        case "ROOT", "CURRENT":
            guard hasDocument else { throw DocumentError(4_890_500, "the let of a command cannot refer to fields") }
            guard path == nil, context.metadata.isCarried else { return .field(path) }
            return try call("$$ROOT", [.field(nil)]) { .document(MetadataFlow.stripped($0.scope.root)) }
        case "REMOVE": return .literal(nil)
        case "NOW": value = .date(context.now)
        case "CLUSTER_TIME":
            let second = Value.timestamp(seconds: UInt32(clamping: context.now / 1000), increment: 1)
            value = (context.request as? any SystemVariables)?.clusterTime ?? second
        case "USER_ROLES": value = (context.request as? any SystemVariables)?.userRoles ?? .array([])
        case "SEARCH_META":
            guard let source = context.metadata.sources[.searchSummary] else {
                throw DocumentError(6_347_902, "$$SEARCH_META needs a $search stage")
            }
            return try call("$$SEARCH_META", [.field(nil)]) { call in
                try source(call.scope.root).flatMap { summary in try path.map { try $0.meteredValue(in: summary) } ?? summary }
            }
        default:
            value = context.variables[name]
            guard value != nil || context.missingVariables.contains(name) else {
                throw DocumentError(17276, "undefined variable \(name.excerpt)")
            }
        }
        guard let path else { return .parameter(value) }
        return .parameter(try value.flatMap { try path.meteredValue(in: $0) })
    }

    static func checkVariableName(_ name: String, isDefinition: Bool) throws {
        func isLower(_ byte: UInt8) -> Bool { byte >= 0x80 || (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(byte) }
        func isLetter(_ byte: UInt8) -> Bool { isLower(byte | 0x20) }
        let startsWell = name.utf8.first.map(isDefinition && name != "CURRENT" ? isLower : isLetter) ?? false
        guard startsWell, name.utf8.allSatisfy({ isLetter($0) || $0.isASCIIDigit || $0 == UInt8(ascii: "_") }) else {
            let rule = "a lowercase letter, then letters, digits and underscores"
            throw DocumentError(.failedToParse, "\(name.excerpt) is not a variable name: \(rule)")
        }
    }
}

extension UInt8 {
    fileprivate var isASCIIDigit: Bool { self &- UInt8(ascii: "0") < 10 }
}
