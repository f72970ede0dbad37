// SPDX-License-Identifier: Apache-2.0

internal import Bytes
private import CZlib

/// The algorithm of an OP_COMPRESSED message, by its number on the wire.
package enum Compressor: UInt8, Sendable, CaseIterable {
    case noop, snappy, zlib, zstd

    /// Nil for zlib, which the storage engine doesn't use.
    private var codec: Codec? {
        switch self {
        case .noop: Codec.none
        case .snappy: .snappy
        case .zlib: nil
        case .zstd: .zstd
        }
    }

    func compress(_ source: ByteView, into writer: inout ByteWriter) {
        if let codec {
            codec.compress(source, into: &writer)
            return
        }
        writer.append(upTo: Int(compressBound(uLong(source.count)))) { target in
            var length = uLongf(target.count)
            let from = source.base.assumingMemoryBound(to: Bytef.self)
            let to = target.baseAddress?.assumingMemoryBound(to: Bytef.self)
            invariant(compress2(to, &length, from, uLong(source.count), Z_BEST_SPEED) == Z_OK, "zlib refused to compress")
            return Int(length)
        }
    }

    /// Appends the original of untrusted bytes, which has to be exactly `count` bytes long.
    func decompress(_ source: ByteView, count: Int, into writer: inout ByteWriter) throws(WireError) {
        try writer.append(upTo: count) { (target) throws(WireError) in
            guard codec?.decompress(source, into: target) ?? Self.inflate(source, into: target) else {
                throw WireError("a message compressed with \(self) is damaged, or does not expand to the size that it states")
            }
            return count
        }
    }

    private static func inflate(_ source: ByteView, into target: UnsafeMutableRawBufferPointer) -> Bool {
        var length = uLongf(target.count)
        let from = source.base.assumingMemoryBound(to: Bytef.self)
        let to = target.baseAddress?.assumingMemoryBound(to: Bytef.self)
        return uncompress(to, &length, from, uLong(source.count)) == Z_OK && length == target.count
    }
}
