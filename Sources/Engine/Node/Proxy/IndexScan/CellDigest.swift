// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Storage

/// A hash of a row, or of its indexed cell. A replica sends it instead of a row that another one sends.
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

    /// The digest of all of a fragment; nil if it is malformed.
    ///
    /// Equal rows have equal digests, however their replicas have merged and encoded them.
    static func ofRow(_ fragment: ByteView) -> UInt64? {
        var digest: UInt64 = 0
        func add(_ number: Int64) { digest = (digest ^ digest >> 29 ^ UInt64(bitPattern: number)) &* 0x9E37_79B9_7F4A_7C15 &+ 1 }
        do throws(MalformedBytes) {
            var row: RowFragment = try RowFragment(fragment)
            add(row.liveness?.timestamp ?? .min)
            add(row.liveness?.expiry ?? 0)
            add(row.deletion?.timestamp ?? .min)
            while let cell = try row.nextCell() {
                add(Int64(cell.column) << 1 | (cell.flags.hasValue ? 1 : 0))
                add(cell.timestamp)
                add(cell.flags.hasLocalTime ? cell.localTime : 0)
                if cell.flags.contains(.path) { digest = Checksum.xxh3(cell.path, seed: digest) }
                digest = Checksum.xxh3(cell.value, seed: digest)
            }
        } catch {
            return nil
        }
        return digest
    }

    /// Appends what takes the place of a fragment; false if it lacks the cell.
    static func append(of fragment: ByteView, column: UInt32, to writer: inout ByteWriter) -> Bool {
        guard let digest = of(fragment, column: column) else { return false }
        append(digest, to: &writer)
        return true
    }

    static func appendLengthPrefixed(_ digest: UInt64, to writer: inout ByteWriter) {
        writer.appendVarint(size)
        append(digest, to: &writer)
    }

    private static func append(_ digest: UInt64, to writer: inout ByteWriter) {
        writer.append(tag)
        writer.appendBigEndian(digest)
    }
}
