// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// Finds the sources of `$rename` in one document. Searching it for each of many paths would take quadratic time.
final class FieldFinder {
    /// So many searches cost less than a table of the fields.
    private static let plainSearchesMax: Int = 8

    private let document: Document
    private var searchCount: Int = 0
    /// The first field of each name, by the address of its container in `document`.
    private var tables: [UnsafeRawPointer: [[UInt8]: Field]] = [:]

    init(_ document: Document) { self.document = document }

    /// What the document has at a path, which names array elements only by position; and whether an array is on the way.
    func find(_ path: UpdatePath) throws(DocumentError) -> (target: UpdateTarget, crossesArray: Bool) {
        searchCount += 1
        var target = try child(path.components[0].name, of: document)
        var crossesArray = false
        for component in path.components.dropFirst() {
            if let container = target.field?.subdocument {
                target = try child(component.name, of: container)
            } else {
                if target.field?.type == .array { crossesArray = true }
                try charge((target.field?.bytes.count ?? 0) / 16)
                target = target.child(component)
            }
        }
        return (target, crossesArray)
    }

    private func child(_ name: String, of container: Document) throws(DocumentError) -> UpdateTarget {
        guard searchCount > Self.plainSearchesMax else {
            try charge(document: container)
            return container.field(name).map(UpdateTarget.field) ?? .missing
        }
        try charge(16 + name.utf8.count / 4)
        return try table(of: container)[Array(name.utf8)].map(UpdateTarget.field) ?? .missing
    }

    private func table(of container: Document) throws(DocumentError) -> [[UInt8]: Field] {
        if let known = tables[container.bytes.base] { return known }
        var table: [[UInt8]: Field] = [:]
        for field in container {
            let name = field.nameBytes.array
            try charge(16 + name.count / 4)
            try allocate(128 + name.count)
            if table[name] == nil { table[name] = field }
        }
        tables[container.bytes.base] = table
        return table
    }
}
