// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery

/// The distinct values at a path, in BSON's order.
enum Distinct {
    static func query(_ invocation: Invocation) throws(DocumentError) -> Query {
        let arguments = invocation.arguments
        return try Query(filter: arguments.document("query"), hint: arguments.body["hint"], context: try invocation.context())
    }

    static func run(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let source = try invocation.service.catalog.source(try invocation.namespace())
        let key = try invocation.arguments.require("key", invocation.arguments.string("key"))
        guard !key.utf8.contains(0) else { throw DocumentError(31032, "distinct.key cannot contain NUL") }
        let path = key.utf8.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false).map {
            String(decoding: $0, as: UTF8.self)
        }
        var query = try await invocation.parse { () throws(DocumentError) in try Self.query(invocation) }
        query.needsOrder = false
        let stream = QueryStream(query, on: source, invocation.operation)
        // Of equal values, such as 1 and 1.0, that of the lowest `_id` is kept, whatever the order of the scan.
        var found: [[UInt8]: (value: Value, id: Value)] = [:]
        var size = 0
        let lease = MemoryLease("distinct", query.context, limit: .max)
        while let batch = try await stream.next(wanted: .max) {
            for document in batch {
                let id = document["_id"] ?? .null
                visit(.document(document), path[...]) { value in
                    let key = OrderedKey.encode(value, collator: query.context.collator)
                    let known = found[key]
                    guard known.map({ id.compare($0.id) < 0 }) ?? true else { return }
                    // A copy, so that it doesn't keep its whole document in memory.
                    let copy: Document = ["": value, "id": id]
                    if known == nil { size += copy.first?.bytes.count ?? 0 }
                    found[key] = (copy[""] ?? value, copy["id"] ?? id)
                }
            }
            guard size <= Document.sizeMax else {
                throw DocumentError(17217, "the distinct values take more than \(Document.sizeMax) bytes; use $group")
            }
            try lease.require(2 * size + 192 * found.count)
        }
        return ["values": .array(found.sorted { $0.key.lexicographicallyPrecedes($1.key) }.map(\.value.value))]
    }

    /// An array at the end of the path counts by its elements.
    private static func visit(_ value: Value, _ path: ArraySlice<String>, _ emit: (Value) -> Void) {
        guard let name = path.first else { return (value.asArray ?? [value]).forEach(emit) }
        switch value {
        case .document(let document): if let child = document[name] { visit(child, path.dropFirst(), emit) }
        case .array(let elements):
            if let index = Int(name), String(index) == name, index >= 0 {
                if index < elements.count { visit(elements[index], path.dropFirst(), emit) }
            } else {
                for element in elements where element.type == .document { visit(element, path, emit) }
            }
        default: break
        }
    }
}
