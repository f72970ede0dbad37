// SPDX-License-Identifier: Apache-2.0

/// Turns the name of a keyspace or table into a name that is safe in a path.
///
/// Different names may give the same result: a table's folder also has its storage id.
package enum FolderName {
    /// CQL's own limit, so that its names stay as they are.
    private static let lengthMax = 48

    /// The first 48 bytes of `name`, with `_` for each that isn't an ASCII letter, a digit or `-`.
    package static func safe(_ name: String) -> String {
        guard !name.isEmpty else { return "_" }
        return String(decoding: name.utf8.prefix(lengthMax).map { isKept($0) ? $0 : UInt8(ascii: "_") }, as: UTF8.self)
    }

    private static func isKept(_ byte: UInt8) -> Bool {
        switch Unicode.Scalar(byte) {
        case "a"..."z", "A"..."Z", "0"..."9", "-": true
        default: false
        }
    }
}
