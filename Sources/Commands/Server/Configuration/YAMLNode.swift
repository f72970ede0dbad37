// SPDX-License-Identifier: Apache-2.0

/// A value in a YAML document. Scalars stay text, and tags are ignored, because each setting knows its own type.
struct YAMLNode {
    typealias Pair = (key: YAMLNode, value: YAMLNode)

    enum Content {
        /// A plain scalar has no quotes and is no block.
        case scalar(String, isPlain: Bool)
        case sequence([YAMLNode])
        case mapping([Pair])
    }

    let content: Content
    /// Counted from 1. An alias has the line of its anchor.
    let line: Int
    /// How many levels of sequences and mappings it has.
    let height: Int

    init(_ content: Content, line: Int) {
        self.content = content
        self.line = line
        height =
            switch content {
            case .scalar: 0
            case .sequence(let items): 1 + items.reduce(0) { max($0, $1.height) }
            case .mapping(let pairs): 1 + pairs.reduce(0) { max($0, $1.key.height, $1.value.height) }
            }
    }

    var scalar: String? { if case .scalar(let text, _) = content { text } else { nil } }

    var sequence: [YAMLNode]? { if case .sequence(let items) = content { items } else { nil } }

    var mapping: [Pair]? { if case .mapping(let pairs) = content { pairs } else { nil } }

    var isNull: Bool {
        guard case .scalar(let text, isPlain: true) = content else { return false }
        return ["", "~", "null", "Null", "NULL"].contains(text)
    }
}
