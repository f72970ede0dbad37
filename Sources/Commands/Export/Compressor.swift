// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CZlib
internal import CZstd

package enum Compression: String, CaseIterable, Sendable {
    case none, gzip, zstd
}

/// Compresses into one gzip member or zstd frame, so that a truncated output never decompresses without an error.
final class Compressor {
    private static let step: Int = 128 << 10

    /// zlib keeps the stream's address.
    private let gzip: UnsafeMutablePointer<z_stream> = .allocate(capacity: 1)
    private let zstd: OpaquePointer?

    /// Nil for no compression.
    init?(_ compression: Compression) {
        gzip.initialize(to: z_stream())
        zstd = compression == .zstd ? ZSTD_createCCtx() : nil
        switch compression {
        case .none: return nil
        case .zstd:
            invariant(zstd != nil, "no memory for zstd")
            ZSTD_CCtx_setParameter(zstd, ZSTD_c_checksumFlag, 1)
        case .gzip:
            // Level 4 is about three times as fast as zlib's default. 16 more window bits select the gzip format.
            let status = deflateInit2_(
                gzip,
                4,
                Z_DEFLATED,
                15 + 16,
                8,
                Z_DEFAULT_STRATEGY,
                ZLIB_VERSION,
                Int32(MemoryLayout<z_stream>.size)
            )
            invariant(status == Z_OK, "no memory for zlib")
        }
    }

    deinit {
        deflateEnd(gzip)
        gzip.deallocate()
        ZSTD_freeCCtx(zstd)
    }

    /// Returns the output that is ready; all the rest if `isLast`.
    func compress(_ input: ByteView, isLast: Bool) -> [UInt8] {
        var out = ByteWriter()
        var isDone = false
        var source = ZSTD_inBuffer(src: input.base, size: input.count, pos: 0)
        gzip.pointee.next_in = UnsafeMutablePointer(mutating: input.base.assumingMemoryBound(to: UInt8.self))
        gzip.pointee.avail_in = UInt32(input.count)
        while !isDone {
            out.append(upTo: Self.step) { space in
                if let zstd {
                    var target = ZSTD_outBuffer(dst: space.baseAddress, size: space.count, pos: 0)
                    let left = ZSTD_compressStream2(zstd, &target, &source, isLast ? ZSTD_e_end : ZSTD_e_continue)
                    invariant(ZSTD_isError(left) == 0, "zstd failed to compress")
                    isDone = isLast ? left == 0 : source.pos == source.size
                    return target.pos
                }
                gzip.pointee.next_out = space.baseAddress?.assumingMemoryBound(to: UInt8.self)
                gzip.pointee.avail_out = UInt32(space.count)
                let status = deflate(gzip, isLast ? Z_FINISH : Z_NO_FLUSH)
                invariant(status != Z_STREAM_ERROR, "zlib failed to compress")
                isDone = isLast ? status == Z_STREAM_END : gzip.pointee.avail_out > 0
                return space.count - Int(gzip.pointee.avail_out)
            }
        }
        return out.array
    }
}
