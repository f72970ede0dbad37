// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Bytes

/// The rules for documents in a collection.
package enum StoredDocument {
    /// Checks a new document and gives it an `_id` as its first field.
    ///
    /// - Parameter clock: if given, it replaces each top-level `Timestamp(0, 0)` except `_id`.
    package static func prepare(
        _ document: Document,
        clock: (any UpdateClock)? = nil,
        newID: () -> ObjectID
    ) throws(DocumentError) -> Document {
        if isPlain(document) { return document }
        var id: Field?
        var hasEmptyTimestamp = false
        for field in document {
            if isID(field) {
                guard id == nil else { throw DocumentError(.badValue, "a document cannot have more than one _id field") }
                try checkID(field)
                id = field
            } else if clock != nil, isEmptyTimestamp(field) {
                hasEmptyTimestamp = true
            }
            if let container = field.container, container.depth >= Document.depthMax { throw tooDeep }
        }
        var prepared = document
        if id.map(document.offset) != 4 || hasEmptyTimestamp {
            var builder = DocumentBuilder(capacity: document.size + 17)
            if let id { builder.append(id) } else { builder.append("_id", .objectID(newID())) }
            for field in document where !isID(field) {
                if let clock, isEmptyTimestamp(field) {
                    builder.append(field.name, clock.timestamp(after: nil))
                } else {
                    builder.append(field)
                }
            }
            prepared = builder.finish()
        }
        try checkSize(prepared.size)
        return prepared
    }

    /// Whether a document can be stored as it is, judged quickly: false means that it needs a closer look.
    private static func isPlain(_ document: Document) -> Bool {
        var (isPlain, isFirst) = (document.size <= Document.sizeMax && !document.isEmpty, true)
        defer { extendLifetime(document) }
        document.bytes.forEachElement { type, name, payload in
            if isID(name) != isFirst { isPlain = false }
            switch type {
            case .document, .array:
                // Each level takes at least 7 bytes.
                let mayBeDeep = payload.count >= 7 * (Document.depthMax - 1)
                if isFirst || mayBeDeep && Document(borrowing: payload).depth >= Document.depthMax { isPlain = false }
            case .timestamp, .regex, .undefined: isPlain = false
            default: break
            }
            isFirst = false
        }
        return isPlain
    }

    static var tooDeep: DocumentError {
        DocumentError(.overflow, "a document can be nested at most \(Document.depthMax) levels deep; flatten it")
    }

    static func checkSize(_ size: Int) throws(DocumentError) {
        guard size > Document.sizeMax else { return }
        throw DocumentError(
            .objectTooLarge,
            "the document takes \(size) bytes or more, and the limit is \(Document.sizeMax); split it"
        )
    }

    /// An insert may store a top-level name with "$", but in an update it is more likely a misplaced operator.
    static func checkUpdatedName(_ name: String) throws(DocumentError) {
        guard name.utf8.first == UInt8(ascii: "$"), !referenceNames.contains(name) else { return }
        let quoted = ExtendedJSON.excerpt(.string(name))
        throw DocumentError(
            .dollarPrefixedFieldName,
            "the top-level field \(quoted) begins with \"$\"; set it with a pipeline update"
        )
    }

    /// The fields of a DBRef, in their order.
    private static let referenceNames = ["$ref", "$id", "$db"]

    private static func isID(_ field: Field) -> Bool { isID(field.nameBytes) }

    private static func isID(_ name: ByteView) -> Bool {
        name.count == 3 && name[0] == UInt8(ascii: "_") && name[1] == UInt8(ascii: "i") && name[2] == UInt8(ascii: "d")
    }

    private static func isEmptyTimestamp(_ field: Field) -> Bool {
        field.type == .timestamp && field.payload.loadLittleEndian(0, as: UInt64.self) == 0
    }

    private static func checkID(_ id: Field) throws(DocumentError) {
        guard id.type != .array, id.type != .regex, id.type != .undefined else {
            throw DocumentError(.invalidIdField, "_id", needs: "a type other than array, regex and undefined", got: id.value)
        }
        if let container = id.container, hasDollarName(container) {
            throw DocumentError(.dollarPrefixedFieldName, "_id", needs: "field names that do not begin with \"$\"", got: id.value)
        }
    }

    private static func hasDollarName(_ container: Document) -> Bool {
        var referenceCount = zip(container, referenceNames).prefix { $0.name == $1 && ($1 == "$id" || $0.type == .string) }.count
        if referenceCount == 1 { referenceCount = 0 }
        return container.enumerated().contains { index, field in
            (index >= referenceCount && field.nameBytes.buffer.first == UInt8(ascii: "$"))
                || field.container.map(hasDollarName) == true
        }
    }
}
