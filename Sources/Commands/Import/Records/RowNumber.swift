// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// The field that `--row-number` adds to each record. Rejected records count too, so a resumed import gives the same numbers.
struct RowNumber: Equatable, Sendable {
    let name: String
    /// The number of the next record.
    var value: Int = 1

    /// Reads `NAME` or `NAME=FIRST`.
    init(_ text: String) throws(ImportError) {
        let parts = text.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        guard !parts[0].isEmpty, let first = parts.count == 1 ? 1 : Int(parts[1]), (0...1 << 62).contains(first) else {
            throw .usage("--row-number: expected a field name, or NAME=FIRST with a number from 0, got \"\(text)\"")
        }
        (name, value) = (String(parts[0]), first)
    }

    var conflict: String { "--row-number: there is already a field \(ExtendedJSON.quoted(name)); choose another name" }

    /// A rejected record with its number as the first field, so that it keeps the number when it is imported again.
    ///
    /// - Parameter delimiter: nil for JSON.
    func added(to record: ByteView, index: Int, delimiter: UInt8?) -> [UInt8] {
        if let delimiter { return Array("\(value + index)".utf8) + [delimiter] + record.array }
        var tokens = JSONTokens(record)
        guard tokens.next()?.isText("{") == true else { return record.array }
        let comma = tokens.peek() == UInt8(ascii: "}") ? "" : ","
        return Array("{\(ExtendedJSON.quoted(name)):\(value + index)\(comma)".utf8) + record.dropFirst(tokens.offset).array
    }
}
