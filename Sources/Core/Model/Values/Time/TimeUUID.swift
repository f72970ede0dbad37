// SPDX-License-Identifier: Apache-2.0

/// Version 1 UUIDs: 60 bits of time in units of 100 ns since 1582-10-15 (RFC 9562, section 5.1).
package enum TimeUUID {
    private static let epochOffset: Int64 = 0x01B2_1DD2_1381_4000

    /// A UUID of a moment, told apart from others by 62 random bits.
    package static func make(microseconds: Int64, clockAndNode: UInt64) -> UUID {
        // The multicast bit marks a node id that is random.
        let low = (clockAndNode & ~(3 << 62)) | (2 << 62) | (1 << 40)
        return UUID(high: high(ticks: microseconds &* 10 &+ epochOffset), low: low)
    }

    /// The least or greatest timeuuid of a millisecond, as timeuuids are compared.
    package static func bound(milliseconds: Int64, isMin: Bool) -> UUID {
        let ticks = milliseconds &* 10_000 &+ epochOffset &+ (isMin ? 0 : 9_999)
        return UUID(high: high(ticks: ticks), low: isMin ? 0x8080_8080_8080_8080 : 0x7F7F_7F7F_7F7F_7F7F)
    }

    /// The moment of a version 1 UUID, in milliseconds since 1970.
    ///
    /// It is known by the microsecond, and of these those before 1970 are rounded up, as in Cassandra.
    package static func milliseconds(_ uuid: UUID) -> Int64 {
        let timeLow = uuid.high >> 32
        let timeMiddle = (uuid.high >> 16) & 0xFFFF
        let timeHigh = uuid.high & 0x0FFF
        let ticks = Int64(bitPattern: timeHigh << 48 | timeMiddle << 32 | timeLow)
        return (ticks / 10 - epochOffset / 10) / 1000
    }

    private static func high(ticks: Int64) -> UInt64 {
        let bits = UInt64(bitPattern: ticks)
        return (bits & 0xFFFF_FFFF) << 32 | ((bits >> 32) & 0xFFFF) << 16 | 0x1000
            | ((bits >> 48) & 0x0FFF)
    }
}
