// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Environment

/// Finds the values of the properties that a `$jsonSchema` names, in time that is linear in the names and in the document.
///
/// As in MongoDB, a dot in a property's name leads into embedded documents, also those in an array.
struct SchemaProperties {
    /// A node of the trie of the names' parts.
    private struct Node {
        let name: [UInt8]
        var children: [Int] = []
        var childrenByName: [[UInt8]: Int] = [:]
    }

    /// With more children, hashing each field costs less than a search for each child.
    private static let searchCountMax: Int = 16

    /// The root is first, and each child comes after its parent.
    private var nodes: [Node] = [Node(name: [])]
    /// The node of each name.
    private var ends: [Int] = []

    init(_ names: [String]) throws(DocumentError) {
        for name in names {
            let dot = UInt8(ascii: ".")
            let parts = name.utf8.split(separator: dot, maxSplits: ValueLimits.depthMax, omittingEmptySubsequences: false)
            try charge(32 * parts.count + name.utf8.count)
            try allocate(160 * parts.count + name.utf8.count)
            var end = 0
            for part in parts { end = child(Array(part), of: end) }
            ends.append(end)
        }
    }

    private mutating func child(_ name: [UInt8], of parent: Int) -> Int {
        if let known = nodes[parent].childrenByName[name] { return known }
        let new = nodes.count
        nodes.append(Node(name: name))
        nodes[parent].children.append(new)
        nodes[parent].childrenByName[name] = new
        return new
    }

    /// `test` gets the position of each name, and its values.
    func allSatisfy(in value: Value, _ test: (Int, [Value]) throws(DocumentError) -> Bool) throws(DocumentError) -> Bool {
        guard let document = value.asDocument else { return true }
        let held = Work.held
        defer { Work.hold(held) }
        try charge(nodes.count)
        var found = [[Field]](repeating: [], count: nodes.count)
        try findChildren(of: nodes[0], in: document, &found)
        for number in nodes.indices where !nodes[number].children.isEmpty {
            for parent in found[number] {
                if let inner = parent.subdocument { try findChildren(of: nodes[number], in: inner, &found) }
                for element in parent.elements ?? Document() {
                    try charge(4)
                    if let inner = element.subdocument { try findChildren(of: nodes[number], in: inner, &found) }
                }
            }
        }
        for (position, end) in ends.enumerated() {
            try charge(found[end].reduce(32) { $0 + 1 + $1.bytes.count / 16 })
            guard try test(position, found[end].map(\.value)) else { return false }
        }
        return true
    }

    /// Of fields with the same name, the first one counts.
    private func findChildren(of node: Node, in document: Document, _ found: inout [[Field]]) throws(DocumentError) {
        func add(_ field: Field, to child: Int) throws(DocumentError) {
            try allocate(MemoryLayout<Field>.stride)
            found[child].append(field)
        }
        guard node.children.count > Self.searchCountMax else {
            for child in node.children {
                try charge(4 + document.size / 16)
                if let field = nodes[child].name.withView({ document.field($0) }) { try add(field, to: child) }
            }
            return
        }
        var seen: Set<Int> = []
        for field in document {
            try charge(16 + field.nameBytes.count / 4)
            if let child = node.childrenByName[field.nameBytes.array], seen.insert(child).inserted { try add(field, to: child) }
        }
    }
}
