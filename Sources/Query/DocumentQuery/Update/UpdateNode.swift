// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// One operator at one path.
struct UpdateOperation: Sendable {
    var path: UpdatePath
    let modifier: Modifier
    /// The encoded size of the operand, with which the time to apply it grows.
    var operandSize: Int = 0
}

/// The operations whose paths share their first `depth` components, as a tree.
///
/// Building it finds conflicts.
struct UpdateNode: Sendable {
    /// Never empty.
    let operations: [UpdateOperation]
    let depth: Int
    /// In the order in which new fields are added.
    ///
    /// A leaf has none, and one operation.
    let children: [UpdateNode]

    /// The last of the shared components.
    ///
    /// The root has none.
    var component: UpdatePath.Component { operations[0].path.components[depth - 1] }
    /// One of the paths through this node, for error messages.
    var path: UpdatePath { operations[0].path }

    init(_ operations: [UpdateOperation], depth: Int = 0) throws(DocumentError) {
        try charge(16 * operations.count)
        try allocate(64 + operations.count * MemoryLayout<UpdateOperation>.stride)
        self.operations = operations
        self.depth = depth
        if operations.count == 1 {
            children = operations[0].path.components.count == depth ? [] : [try UpdateNode(operations, depth: depth + 1)]
            return
        }
        let first = operations[0].path
        for other in operations.dropFirst() {
            guard first.components.count > depth, other.path.components.count > depth,
                (first.components[depth].kind == .elements) == (other.path.components[depth].kind == .elements)
            else { throw Self.conflict(first, other.path) }
        }
        let components = operations.map { $0.path.components[depth] }
        var rest = try withDocumentError {
            try components.indices.sorted { a, b in
                try charge(8 + components[a].name.utf8.count / 4)
                return components[a].compare(components[b]) < 0
            }[...]
        }
        var children: [UpdateNode] = []
        children.reserveCapacity(min(operations.count, 16))
        while let next = rest.first {
            let group = rest.prefix { $0 == next || components[$0].compare(components[next]) == 0 }
            children.append(try UpdateNode(group.map { operations[$0] }, depth: depth + 1))
            rest.removeFirst(group.count)
        }
        guard components.contains(where: { $0.index != nil }) else {
            self.children = children
            return
        }
        self.children = try withDocumentError {
            try children.sorted { a, b in
                try charge(16 + (a.component.name.utf8.count + b.component.name.utf8.count) / 4)
                return Self.precedes(a.component, b.component)
            }
        }
    }

    /// One node for several that turn out to update the same array element.
    static func merging(_ nodes: [UpdateNode]) throws(DocumentError) -> UpdateNode? {
        nodes.count <= 1 ? nodes.first : try UpdateNode(nodes.flatMap(\.operations), depth: nodes[0].depth)
    }

    /// Numbers by value, other names by their bytes.
    private static func precedes(_ a: UpdatePath.Component, _ b: UpdatePath.Component) -> Bool {
        if let x = a.index, let y = b.index, a.name.first != "0", b.name.first != "0" { return x < y }
        return a.compare(b) < 0
    }

    private static func conflict(_ a: UpdatePath, _ b: UpdatePath) -> DocumentError {
        DocumentError(.conflictingUpdateOperators, "the update paths \(a) and \(b) conflict; change each field only once")
    }
}
