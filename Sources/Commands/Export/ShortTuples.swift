// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Finds tuples that lack their last fields. With nulls added, such a tuple would be another partition key.
enum ShortTuples {
    static func mayOccur(in type: CQLType) -> Bool {
        if case .tuple = type { true } else { ParquetRows.partTypes(type).contains(where: mayOccur) }
    }

    static func occur(in value: ByteView, _ type: CQLType) throws -> Bool {
        let types = ParquetRows.partTypes(type)
        guard !types.isEmpty, !value.isEmpty else { return false }
        var reader = try ParquetRows.reader(value, type)
        var count = 0
        while !reader.isAtEnd {
            if let part = try reader.next(), try occur(in: part, types[count % types.count]) { return true }
            count += 1
        }
        guard case .tuple = type else { return false }
        return count < types.count
    }
}
