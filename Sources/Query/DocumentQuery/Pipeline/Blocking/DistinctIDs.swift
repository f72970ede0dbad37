// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

extension DocumentStream {
    /// Reads the whole stream, and then gives each `_id` once, in the order in which they first came.
    ///
    /// Each result is a document with that `_id`. They go to disk if they do not fit in memory.
    ///
    /// - Parameter name: what to call this step in errors.
    package func distinctIDs(_ name: String, in context: QueryContext) -> any DocumentStream {
        BlockingStream(self, context, DistinctIDs(name, context))
    }
}

/// Sorts by `_id` to find the repeats, and then by position to restore the order.
private final class DistinctIDs: Collector {
    /// Nil once its documents have gone to `byPosition`.
    private var byID: Sorter?
    private let byPosition: Sorter
    private var lastID: [UInt8]?

    init(_ name: String, _ context: QueryContext) {
        byID = Sorter(name, limit: nil, context: context, key: Self.key)
        byPosition = Sorter(name, limit: nil, context: context) { OrderedKey.encode($0["position"] ?? .null) }
    }

    var size: Int { (byID?.size ?? 0) + byPosition.size }
    var spills: SpillCounts { byPosition.spills }

    func add(_ document: Document) throws {
        guard let byID else { return }
        var entry = DocumentBuilder()
        if let id = document.field("_id") { entry.append(id) }
        entry.append("position", .int64(Int64(byID.count)))
        try byID.add(entry.finish())
    }

    func next() throws -> Document? {
        while let entry = try byID?.peek() {
            let id: [UInt8] = Self.key(of: entry)
            if id != lastID { try byPosition.add(entry) }
            lastID = id
            byID?.advance()
            Work.hold(0)
        }
        byID = nil
        return try byPosition.next()
    }

    private static func key(of entry: Document) -> [UInt8] { OrderedKey.encode(entry["_id"] ?? .null) }
}
