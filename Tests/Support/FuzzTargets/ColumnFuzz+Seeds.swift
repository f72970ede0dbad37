// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Model

@testable internal import Storage

extension ColumnFuzz {
    /// Blocks of a few sizes, and their payloads.
    package static func seeds() -> [[UInt8]] {
        [1, 9, 40].flatMap { rowCount -> [[UInt8]] in
            let block: [UInt8] = block(rowCount: rowCount)
            let size: [UInt8] = [UInt8(block.count >> 8), UInt8(block.count & 255)]
            return [[0] + block, [1] + size + (block.withView { payload(of: $0, layout: 0) } ?? [])]
        }
    }

    private static func block(rowCount: Int) -> [UInt8] {
        var block = BlockBuilder(restartInterval: SSTableFormat.dataRestartInterval, capacity: 8192)
        var previous: [UInt8] = []
        for number in 0..<rowCount {
            var key = ByteWriter()
            var row = ByteWriter()
            ValueCoding.int32(Int32(number / 7)).withView { Key.appendPartition($0, to: &key) }
            key.append([Key.clustered, Key.component])
            key.appendBigEndian(UInt64(number * 60))
            key.append(Key.endRow)
            let document: Document = ["a": .int32(Int32(number)), "b": .array([.string("tag \(number % 3)"), .double(0.25)])]
            let values: [[UInt8]] = [
                ValueCoding.double(Double(number * number) / 10), ValueCoding.int32(number == 5 ? .max : Int32(number % 4)),
                document.array, Array("text \(number % 2)".utf8),
            ]
            RowEncoder.begin(liveness: Liveness(timestamp: Int64(1_000_000 + 3 * number)), to: &row)
            for (index, value) in values.enumerated() where (number + index) % 11 != 10 {
                value.withView { RowEncoder.append($0, of: UInt32(index + 1), to: &row) }
            }
            block.append(key: key.view, shared: zip(previous, key.array).prefix { $0 == $1 }.count, value: row.view)
            previous = key.array
        }
        return block.finish().array
    }
}
