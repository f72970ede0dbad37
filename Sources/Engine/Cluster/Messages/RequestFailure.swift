// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// Why a replica couldn't do what it was asked (Cassandra's `RequestFailureReason`), with a sentence.
///
///     body = reason (2) text
package struct RequestFailure: MessageBody, Hashable, Error {
    package enum Reason: UInt16, Sendable, CaseIterable {
        case unknown = 0
        case readTooManyTombstones = 1
        case timeout = 2
        case incompatibleSchema = 3
        case nodeDown = 5
        case overloaded = 0x100
        case diskFull = 0x101
        case corruption = 0x102
        /// The coordinator doesn't know yet that rows are elsewhere now.
        case staleEpoch = 0x103
        /// The replica doesn't know yet what the coordinator knows of the cluster.
        case behind = 0x104
        /// The replica can't take it however often it is asked: it is too large.
        case invalid = 0x105
        /// The table has an index that the write was planned without.
        case staleSchema = 0x106
    }

    package var reason: Reason
    package var text: String

    /// Whether it is of no use to ask the replica again soon.
    package var isLasting: Bool {
        switch reason {
        // A replica is at the request's epoch at least: what it doesn't know of a table is gone.
        case .diskFull, .corruption, .invalid, .readTooManyTombstones, .incompatibleSchema, .staleSchema: true
        case .unknown, .timeout, .nodeDown, .overloaded, .staleEpoch, .behind: false
        }
    }

    package init(_ reason: Reason, _ text: String) {
        self.reason = reason
        self.text = text
    }

    package func append(to writer: inout ByteWriter) {
        writer.appendBigEndian(reason.rawValue)
        writer.append(utf8: text)
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        let number: UInt16 = try reader.readBigEndian()
        // A newer node may have reasons that this one doesn't know.
        reason = Reason(rawValue: number) ?? .unknown
        text = String(decoding: try reader.readView(reader.remaining).buffer, as: UTF8.self)
    }
}
