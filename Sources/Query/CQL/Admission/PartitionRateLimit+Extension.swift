// SPDX-License-Identifier: Apache-2.0

internal import Model

extension PartitionRateLimit {
    /// The blob under which ScyllaDB shows the option in the column `extensions`, in hexadecimal; nil without a limit.
    ///
    /// It is a count of pairs, then each name and value after its length. The numbers have four bytes, little-endian.
    var asExtension: String? {
        guard !isEmpty else { return nil }
        let texts: [String] = map.sorted { $0.key < $1.key }.flatMap { [$0.key, $0.value] }
        let bytes: [UInt8] = [UInt8(map.count), 0, 0, 0] + texts.flatMap { [UInt8($0.utf8.count), 0, 0, 0] + Array($0.utf8) }
        return bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    }
}
