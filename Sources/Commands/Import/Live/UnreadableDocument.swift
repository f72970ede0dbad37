// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// MongoDB stores documents that are not valid here, such as those with a field name in Latin-1.
///
/// A placeholder takes the place of each in a cursor's batch, so that the others are copied.
enum UnreadableDocument {
    /// The field of a placeholder that holds the reason.
    private static let marker: String = "$tholos.unreadable"

    /// Nil unless the document is a placeholder.
    static func reason(of document: Document) -> String? { document[marker]?.asString }

    /// The reply with placeholders; nil if it does not begin with a cursor's batch.
    static func replacingAll(in reply: ByteView) -> [UInt8]? {
        let names = ["firstBatch", "nextBatch"].map { Array("\u{4}\($0)\0".utf8) }
        guard reply.count > 16, reply[4..<12].buffer.elementsEqual("\u{3}cursor\0".utf8),
            let name = names.first(where: { reply.dropFirst(16).buffer.starts(with: $0) }),
            let batch = try? Validator.lengthPrefixed(reply.dropFirst(16 + name.count))
        else { return nil }
        let start = 16 + name.count
        var out = ByteWriter()
        out.append(reply.prefix(start + 4))
        var rest = batch.dropFirst(4)
        while rest.count > 1 {
            guard rest[0] == 3, let end = rest.firstIndex(of: 0), let bytes = try? Validator.lengthPrefixed(rest.dropFirst(end + 1))
            else { return nil }
            out.append(rest.prefix(end + 1))
            do {
                // The reply and the command that writes the document add some levels.
                try Validator.validate(bytes, depthMax: Validator.depthMax - 8)
                out.append(bytes)
            } catch {
                out.append(Document([("_id", id(of: bytes)), (marker, .string(error.message))]).array)
            }
            rest = rest.dropFirst(end + 1 + bytes.count)
        }
        out.append(reply.dropFirst(start + batch.count - rest.count))
        // The sizes of the reply, the cursor and the batch.
        for offset in [0, 12, start] {
            let size = Int(reply.loadLittleEndian(offset, as: Int32.self)) + out.count - reply.count
            out.putLittleEndian(Int32(truncatingIfNeeded: size), at: offset)
        }
        return out.array
    }

    /// MongoDB stores `_id` first. One that is not valid itself is given as binary data.
    private static func id(of document: ByteView) -> Value {
        guard document.count > 13, document[5..<9].buffer.elementsEqual("_id\0".utf8) else { return .null }
        let length = Int(document.loadLittleEndian(9, as: UInt32.self))
        // The sizes that a value can have; only the right one makes a valid document.
        let sizes = [0, 1, 4, 8, 12, 16, length, length + 4, length + 5].filter { 9 + $0 < document.count }
        for size in sizes {
            var alone = ByteWriter()
            alone.appendLittleEndian(Int32(size + 10))
            alone.append(document[4..<9 + size])
            alone.append(0 as UInt8)
            if let valid = alone.array.withView({ try? Document(validating: $0, depthMax: Document.depthMax) }) { return valid.id }
        }
        return .binary(subtype: 0, document[9..<min(document.count, 9 + min(length + 4, 1024))].array)
    }
}
