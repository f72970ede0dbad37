// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import ColumnCodec

/// Feeds arbitrary bytes to the column codec, as a payload to decode or as a block to encode. Nothing may trap or leave its buffers.
package enum ColumnFuzz {
    /// The first byte picks what the rest is taken for. A payload stands behind two bytes with the size of its block.
    package static func run(_ input: ByteView) {
        guard input.count > 3 else { return }
        if input[0] % 4 == 0 {
            _ = payload(of: input.dropFirst(1), layout: input[0])
        } else {
            let target = UnsafeMutableRawBufferPointer.allocate(byteCount: Int(input[1]) << 8 | Int(input[2]), alignment: 8)
            defer { target.deallocate() }
            _ = ColumnDecoder.decode(input.dropFirst(3), into: target, dictionary: nil)
        }
    }

    /// Nil unless it decodes to the block.
    static func payload(of block: ByteView, layout bits: UInt8) -> [UInt8]? {
        var layout = TableLayout()
        layout.partitionKey = bits & 4 == 0 ? .int4 : .orderedKeys
        layout.clustering = [bits & 8 == 0 ? .int8 : .text]
        layout.cells = [.bytes, .double, .int4, .document, .bytes, .timeUUID, .float, .attempt]
        layout.terms = [1: .orderedKeys, 2: .int8]
        let encoder = ColumnEncoder(layout)
        guard encoder.split(block, arePostings: bits & 16 != 0) else { return nil }
        var writer = ByteWriter()
        encoder.append(to: &writer, level: 1, dictionary: nil)
        return encoder.decodes(writer.view, to: block, dictionary: nil) ? writer.array : nil
    }
}
