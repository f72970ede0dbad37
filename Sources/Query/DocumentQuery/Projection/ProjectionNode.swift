// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Environment

/// What a projection does with the fields of one level of a document.
final class ProjectionNode: @unchecked Sendable {  // Only the parser that makes it changes it.
    /// What becomes of the fields that are not named: an inclusion drops them, the others keep them.
    enum Mode { case inclusion, exclusion, addition }

    enum Action {
        case keep
        case drop
        case compute(ExpressionNode)
        case descend(ProjectionNode)
    }

    /// In the order of the specification.
    private var entries: [(name: String, bytes: [UInt8], action: Action)] = []
    /// Indexes of `entries`, sorted by name.
    private var byName: [Int] = []
    /// The names of the fields that stay and of those that go, as long as there are few and no other actions.
    private var selection: (kept: NameList, dropped: NameList)? = (NameList(), NameList())
    /// Whether a field is computed here or below.
    private(set) var computes = false

    /// How a path collides with an earlier one.
    enum Collision { case withPrefix, withSameOrLonger }

    func add(_ action: Action, at path: ArraySlice<String>) -> Collision? {
        guard let name = path.first else { return .withSameOrLonger }
        if case .compute = action { computes = true }
        let bytes = Array(name.utf8)
        switch bytes.withView(self.action(for:)) {
        case .descend(let child): return child.add(action, at: path.dropFirst())
        case .some: return path.count == 1 ? .withSameOrLonger : .withPrefix
        case nil:
            let child = path.count == 1 ? nil : ProjectionNode()
            byName.insert(entries.count, at: bytes.withView(position(of:)))
            entries.append((name, bytes, child.map(Action.descend) ?? action))
            switch entries.last?.action {
            case .keep? where selection?.kept.add(bytes) == true, .drop? where selection?.dropped.add(bytes) == true: break
            default: selection = nil
            }
            return child?.add(action, at: path.dropFirst())
        }
    }

    private func position(of name: ByteView) -> Int {
        byName.prefixCount { entries[$0].bytes.withView { $0.compare(name) < 0 } }
    }

    private func index(of name: ByteView) -> Int? {
        let position = position(of: name)
        return position < byName.count && entries[byName[position]].bytes.withView(name.equals) ? byName[position] : nil
    }

    private func action(for name: ByteView) -> Action? { index(of: name).map { entries[$0].action } }

    /// The field that each entry names; empty if there are so few entries that a search for each is cheaper.
    private func namedFields(of document: Document) -> [Field?] {
        guard entries.count > 32 else { return [] }
        var fields: [Field?] = Array(repeating: nil, count: entries.count)
        for field in document {
            if let index = index(of: field.nameBytes), fields[index] == nil { fields[index] = field }
        }
        return fields
    }

    /// Appends the projected fields of `document`.
    ///
    /// Those that stay keep their order, and new ones follow.
    func write(_ document: Document, _ mode: Mode, scope: Scope, to builder: inout DocumentBuilder) throws {
        try charge(document.size / 8 + (computes ? 4 * entries.count : 0))
        if let (kept, dropped) = selection {
            return document.forEachFieldRange { name, range in
                if mode == .inclusion ? kept.contains(name) : !dropped.contains(name) {
                    builder.append(fieldsOf: document, in: range)
                }
            }
        }
        for field in document {
            switch action(for: field.nameBytes) {
            case nil: if mode != .inclusion { builder.append(field) }
            case .keep: builder.append(field)
            case .drop: break
            case .compute(let node):
                if mode != .inclusion, let value = try node.evaluate(in: scope) { try builder.appendWithinLimit(field.name, value) }
            case .descend(let child): try child.write(field, as: field.name, mode, scope: scope, to: &builder)
            }
        }
        guard computes else { return }
        let named: [Field?] = namedFields(of: document)
        for (index, entry) in entries.enumerated() {
            var existing: Field? { named.isEmpty ? document.field(entry.name) : named[index] }
            switch entry.action {
            case .compute(let node) where mode == .inclusion || existing == nil:
                if let value = try node.evaluate(in: scope) { try builder.appendWithinLimit(entry.name, value) }
            case .descend(let child) where child.computes:
                let field = existing
                guard field == nil || (mode == .inclusion && field?.container == nil) else { break }
                try child.writeDocument(Document(), as: entry.name, mode, scope: scope, to: &builder)
            default: break
            }
        }
    }

    /// Projects the value of a field that a path goes through.
    ///
    /// Returns whether anything was appended.
    @discardableResult
    private func write(
        _ field: Field,
        as name: String,
        _ mode: Mode,
        scope: Scope,
        to builder: inout DocumentBuilder
    ) throws -> Bool {
        guard let container = field.container else {
            switch mode {
            case .inclusion: return false
            case .exclusion where !computes: builder.append(name, valueOf: field)
            case .exclusion, .addition: try writeDocument(Document(), as: name, mode, scope: scope, to: &builder)
            }
            return true
        }
        guard field.type == .array else {
            try writeDocument(container, as: name, mode, scope: scope, to: &builder)
            return true
        }
        let mark = builder.begin(name, isArray: true)
        var count = 0
        for element in container {
            // In an array, computed fields turn scalars into documents.
            let elementMode = computes && element.container == nil ? .addition : mode
            if try write(element, as: String(count), elementMode, scope: scope, to: &builder) { count += 1 }
        }
        builder.end(mark)
        return true
    }

    private func writeDocument(
        _ document: Document,
        as name: String,
        _ mode: Mode,
        scope: Scope,
        to builder: inout DocumentBuilder
    ) throws {
        let mark = builder.begin(name)
        try write(document, mode, scope: scope, to: &builder)
        builder.end(mark)
        // Computed fields are repeated for each element of an array.
        if builder.size > Work.held { try allocate(builder.size - Work.held) }
        try ValueLimits.checkDocumentSize(builder.size)
    }
}
