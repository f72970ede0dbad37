// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Storage

/// A hash of the timestamp and value of a row's indexed cell. A replica sends it instead of a row that another one sends.
enum CellDigest {
    /// No fragment of a row starts with it.
    private static var tag: UInt8 { 0xFF }
    private static var size: Int { 9 }

    /// Whether a digest has taken the place of a fragment.
    static func replaces(_ fragment: ByteView) -> Bool { fragment.count == size && fragment[0] == tag }

    /// The digest of a fragment, or the one in its place; nil if it lacks the cell.
    static func of(_ fragment: ByteView, column: UInt32) -> UInt64? {
        if replaces(fragment) { return fragment.loadBigEndian(1, as: UInt64.self) }
        guard var row = try? RowFragment(fragment) else { return nil }
        while let cell = try? row.nextCell() {
            if cell.column == column { return Checksum.xxh3(cell.value) &+ UInt64(bitPattern: cell.timestamp) }
        }
        return nil
    }

    static func appendLengthPrefixed(_ digest: UInt64, to writer: inout ByteWriter) {
        writer.appendVarint(size)
        writer.append(tag)
        writer.appendBigEndian(digest)
    }
}
