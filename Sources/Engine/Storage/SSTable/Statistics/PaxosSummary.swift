// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Where an SSTable of `system.paxos` has the states of each table, so that nobody has to scan it for them.
///
/// The ranges may include too many tokens, never too few.
package struct PaxosSummary: Sendable, Equatable {
    package struct Table: Sendable, Equatable {
        package fileprivate(set) var states: [TokenRange] = []
        /// The rows with a promise to a write that no commit follows in this file. Another file may have the commit.
        package fileprivate(set) var openPromises: [TokenRange] = []
        /// Those, and the rows in which the commit after the promise is not final.
        package fileprivate(set) var unconfirmed: [TokenRange] = []
    }

    package static let promisedWriteColumn: UInt32 = 3
    package static let commitColumn: UInt32 = 5

    /// By the hash of the key suffix that names the table.
    private var tables: [UInt64: Table] = [:]
    /// When rows with half of the file's bytes have expired, in seconds since 1970.
    private(set) var medianExpiry: Int64 = 0

    /// - Parameter suffix: the part of a state's key that follows the partition.
    package func table(withSuffix suffix: ByteView) -> Table? { tables[Checksum.xxh3(suffix)] }

    /// Takes the rows in key order.
    struct Builder {
        /// Summaries stay in memory, so a longer list of tokens becomes one range.
        private static let statesMax: Int = 256
        private static let openPromisesMax: Int = 8192
        /// Once a file has `totalMax` tokens, only lists of up to `shortListMax` grow.
        private static let totalMax: Int = 16_384
        private static let shortListMax: Int = 16
        /// A final commit has a version, two ballots and the length 0.
        private static let finalCommitSize: Int = 34

        private var summary: PaxosSummary = PaxosSummary()
        private var total: Int = 0
        private var unconfirmedTotal: Int = 0
        private var sizeByExpiryMinute: [Int64: Int] = [:]

        init() {}

        mutating func add(key: ByteView, partitionLength: Int, value: ByteView) throws(MalformedBytes) {
            var row = try RowFragment(value)
            var open: Cell?
            var isUnconfirmed = false
            var expiry: Int64 = 0
            while let cell = try row.nextCell() {
                expiry = max(expiry, cell.localTime)
                guard cell.flags.hasValue else { continue }
                if cell.column == PaxosSummary.promisedWriteColumn { open = cell }
                if cell.column == PaxosSummary.commitColumn, let promise = open, Self.ends(promise, commit: cell) {
                    open = nil
                    isUnconfirmed = cell.value.count != Self.finalCommitSize
                }
            }
            sizeByExpiryMinute[min(expiry, .max / 2) / 60 + 1, default: 0] += key.count + value.count
            let table = Checksum.xxh3(key.dropFirst(partitionLength))
            let token = Key.token(of: key)
            Self.add(token, to: &summary.tables[table, default: Table()].states, limit: Self.statesMax, total: &total)
            guard open != nil || isUnconfirmed else { return }
            let limit = Self.openPromisesMax
            Self.add(token, to: &summary.tables[table, default: Table()].unconfirmed, limit: limit, total: &unconfirmedTotal)
            guard open != nil else { return }
            Self.add(token, to: &summary.tables[table, default: Table()].openPromises, limit: limit, total: &total)
        }

        /// Two ballots can share a timestamp. A commit's value has its whole ballot after a version byte.
        private static func ends(_ promise: Cell, commit: Cell) -> Bool {
            commit.timestamp > promise.timestamp || !commit.value.isEmpty && commit.value.dropFirst(1).hasPrefix(promise.value)
        }

        private static func add(_ token: Token, to ranges: inout [TokenRange], limit: Int, total: inout Int) {
            if let only = ranges.first, only.first < only.last {
                ranges[0] = TokenRange(only.first, token)
            } else if ranges.count < (total < totalMax ? limit : shortListMax) {
                ranges.append(TokenRange(token, token))
                total += 1
            } else {
                total -= ranges.count - 1
                ranges = [TokenRange(ranges[0].first, token)]
            }
        }

        func finished() -> PaxosSummary {
            var result = summary
            var left = sizeByExpiryMinute.values.reduce(0, +) / 2
            for (minute, size) in sizeByExpiryMinute.sorted(by: { $0.key < $1.key }) where left >= 0 {
                result.medianExpiry = minute * 60
                left -= size
            }
            return result
        }
    }
}

extension PaxosSummary {
    ///     summary = median-expiry (svarint) table*
    ///     table   = hash (8) states open-promises unconfirmed        each: count (varint) (first-token (8) last-token (8))*
    func append(to writer: inout ByteWriter) {
        writer.appendSignedVarint(medianExpiry)
        for (hash, table) in tables.sorted(by: { $0.key < $1.key }) {
            writer.appendBigEndian(hash)
            for ranges in [table.states, table.openPromises, table.unconfirmed] {
                writer.appendVarint(ranges.count)
                for range in ranges {
                    writer.appendBigEndian(range.first.biased)
                    writer.appendBigEndian(range.last.biased)
                }
            }
        }
    }

    init(from reader: inout ByteReader) throws(MalformedBytes) {
        medianExpiry = try reader.readSignedVarint()
        while !reader.isAtEnd {
            let hash: UInt64 = try reader.readBigEndian()
            tables[hash] = Table(
                states: try Self.readRanges(&reader),
                openPromises: try Self.readRanges(&reader),
                unconfirmed: try Self.readRanges(&reader)
            )
        }
    }

    private static func readRanges(_ reader: inout ByteReader) throws(MalformedBytes) -> [TokenRange] {
        try (0..<reader.readCount(max: reader.remaining / 16)).map { (_) throws(MalformedBytes) in
            let range = TokenRange(Token(biased: try reader.readBigEndian()), Token(biased: try reader.readBigEndian()))
            guard range.first <= range.last else { throw MalformedBytes(offset: reader.offset, expected: "ascending tokens") }
            return range
        }
    }
}

extension TableSchema {
    var holdsPaxosStates: Bool { keyspace == "system" && name == "paxos" }
}
