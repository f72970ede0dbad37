// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// The checksum of OP_MSG (Castagnoli, RFC 3720).
///
/// A byte at a time is enough: drivers don't send checksums by default.
struct CRC32C {
    private static let table: [UInt32] = (0..<256).map { (byte: UInt32) in
        (0..<8).reduce(byte) { crc, _ in crc & 1 == 0 ? crc >> 1 : crc >> 1 ^ 0x82F6_3B78 }
    }

    private var state = UInt32.max

    var value: UInt32 { ~state }

    mutating func add(_ bytes: ByteView) {
        let table = Self.table
        for byte in bytes.buffer { state = table[Int(UInt8(truncatingIfNeeded: state) ^ byte)] ^ state >> 8 }
    }
}
