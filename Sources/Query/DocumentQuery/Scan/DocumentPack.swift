// SPDX-License-Identifier: Apache-2.0

package import BSON
package import Bytes

/// Copies stored documents into one, so that they pass between threads without an allocation for each.
///
/// A pack has them as fields with empty names. Unlike a stored document, it has no `_id`.
package struct DocumentPack {
    private let size: Int
    private var builder: DocumentBuilder?

    /// - Parameter size: the bytes from which it is full.
    package init(size: Int) { self.size = min(size, 64 << 10) }

    package var isFull: Bool { builder?.size ?? 0 > size }

    package mutating func append(_ document: ByteView) {
        if builder == nil { builder = DocumentBuilder(capacity: size + size / 16) }
        builder?.append("", .document(Document(borrowing: document)))
    }

    /// Ends the pack; nil if it is empty.
    package mutating func take() -> Document? { builder.take()?.finish() }

    /// The documents in a pack, or a stored document itself. They are valid as long as it lives.
    static func contents(of document: Document) -> [ByteView] {
        var contents: [ByteView] = []
        var isPack = true
        document.forEachElement { _, name, payload in
            if name.isEmpty { contents.append(payload) } else { isPack = false }
        }
        return isPack ? contents : [document.bytes]
    }
}
