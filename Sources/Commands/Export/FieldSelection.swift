// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// The fields of `--columns` in whole documents. As in mongoexport, a path to an array's element selects the array.
struct FieldSelection {
    private typealias Path = ArraySlice<Substring>

    /// It ends each path before its first number, because a projection cannot name an element.
    let projection: Document
    /// Empty if the projection selects no more than is wanted.
    private let paths: [Path]

    init(_ fields: [String]) {
        let whole = fields.map { $0.split(separator: ".", omittingEmptySubsequences: false)[...] }
        let cut = whole.map { $0.prefix(1) + $0.dropFirst().prefix { UInt($0) == nil } }
        let outermost = cut.filter { path in !cut.contains { $0.count < path.count && path.starts(with: $0) } }
        var entries = Set(outermost.map { $0.joined(separator: ".") }).sorted().map { ($0, Value.bool(true)) }
        if !fields.isEmpty, !whole.contains(where: { $0.first == "_id" }) { entries.append(("_id", false)) }
        projection = Document(entries)
        paths = cut == whole ? [] : whole
    }

    /// Removes the fields that the projection has let through beside those whose names are numbers.
    func narrowed(_ batch: ArraySlice<Document>) -> ArraySlice<Document> {
        paths.isEmpty ? batch : batch.compactMap { Self.select(paths, in: .document($0))?.asDocument }[...]
    }

    private static func select(_ paths: [Path], in value: Value) -> Value? {
        if paths.isEmpty { return nil }
        if paths.contains(where: \.isEmpty) { return value }
        if let elements = value.asArray {
            return paths.contains { UInt($0.first ?? "") != nil } ? value : .array(elements.compactMap { select(paths, in: $0) })
        }
        guard let document = value.asDocument else { return nil }
        let fields = document.compactMap { field -> (String, Value)? in
            let inner = paths.filter { $0.first == field.name[...] }.map { $0.dropFirst() }
            return select(inner, in: field.value).map { (field.name, $0) }
        }
        return .document(Document(fields))
    }
}
