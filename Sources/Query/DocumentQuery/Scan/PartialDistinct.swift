// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Environment

/// Reduces documents to fewer and smaller ones that give `distinct` the same result.
///
/// Of those with the same bytes at the path it keeps the one with the lowest `_id`, and of that only `_id` and the path's first field.
final class PartialDistinct {
    /// A longer path is compared at this depth.
    private static let depthMax: Int = 8

    private let path: [[UInt8]]
    private var documents: [Document] = []
    /// For a depth and the bytes of the field there, the place in `documents`.
    private var places: [[UInt8]: Int] = [:]
    private var key: [UInt8] = []
    /// An estimate of the bytes held.
    private(set) var size: Int = 0

    init(path: String) {
        self.path = path.utf8.split(separator: UInt8(ascii: "."), maxSplits: Self.depthMax, omittingEmptySubsequences: false)
            .prefix(Self.depthMax).map(Array.init)
    }

    /// Keeps nothing of the document's bytes, which may be borrowed. `Work` stops it only before any change.
    func add(_ document: Document) throws(DocumentError) {
        defer { extendLifetime(document) }
        try charge(8 + document.size / 32)
        guard let top = path[0].withView({ document.field($0) }) else { return }
        var field: Field = top
        var depth: Int = 1
        while depth < path.count, field.type == .document {
            guard let child = path[depth].withView({ Document(borrowing: field.payload).field($0) }) else { return }
            field = child
            depth += 1
        }
        key.refill(field.bytes)
        key.append(UInt8(depth))
        let id: Value = document["_id"] ?? .null
        let place: Int? = places[key]
        if let place, id.compare(documents[place]["_id"] ?? .null) >= 0 { return }
        var builder = DocumentBuilder()
        builder.append("_id", id)
        if top.name != "_id" { builder.append(top) }
        size += builder.size
        if let place {
            size -= exchange(&documents[place], with: builder.finish()).size
        } else {
            places[key.withView { $0.array }] = documents.count
            documents.append(builder.finish())
            size += key.count + 160
        }
    }

    func drain() -> [Document] {
        places = [:]
        key = []
        size = 0
        return exchange(&documents, with: [])
    }
}
