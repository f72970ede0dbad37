// SPDX-License-Identifier: Apache-2.0

internal import Bytes
import Model

/// How far a pass over some tables has come, and how long the rest will take.
///
/// Tokens are spread evenly, so the token that a table has reached tells the share of its rows.
struct PassProgress {
    private typealias Sample = (milliseconds: Int, share: Double)

    /// The rate is that of the last one or two such periods, since a resumed run begins faster than it goes on.
    private static let periodMilliseconds: Int = 60_000
    /// Even an empty table takes a request.
    private static let tableSizeMin: Int = 16 << 10

    private let verb: String
    private let titles: [String]
    /// The size of the tables before each one, and then of all.
    private var offsets: [Double] = [0]
    private var samples: (older: Sample, newer: Sample)?

    init(_ verb: String, _ tables: [(title: String, size: Int)]) {
        self.verb = verb
        titles = tables.map(\.title)
        for (index, table) in tables.enumerated() { offsets.append(offsets[index] + Double(max(table.size, Self.tableSizeMin))) }
    }

    /// The progress line. `token` is biased, and `amount` says what is done of the table.
    mutating func line(table index: Int, token: UInt64, amount: String, milliseconds: Int) -> String {
        let done = offsets[index] + (offsets[index + 1] - offsets[index]) * Double(token) / 0x1p64
        let now: Sample = (milliseconds, done / offsets[titles.count])
        var (older, newer) = samples ?? (now, now)
        if milliseconds - newer.milliseconds >= Self.periodMilliseconds { (older, newer) = (newer, now) }
        samples = (older, newer)
        var text = "\(verb), \(Int(now.share * 100)) %"
        let seconds = Double(milliseconds - older.milliseconds) / 1000
        if seconds >= 1, now.share > older.share {
            let left = seconds * (1 - now.share) / (now.share - older.share)
            text += ", \(AnswerText.duration(Int(min(left, 1e9).rounded()))) left"
        }
        return "\(text): \(titles[index]), table \(index + 1) of \(titles.count), \(amount)"
    }

    /// The biased token that stands for a share of a table, from 0 to 1.
    static func token(atShare share: Double) -> UInt64 { share < 1 ? UInt64(max(share, 0) * 0x1p64) : .max }

    /// The biased token at which a mutation begins; nil if it has no entry.
    static func token(of mutation: [UInt8]) -> UInt64? {
        try? mutation.withView { (view) throws(MalformedBytes) in
            var reader = ByteReader(view)
            _ = try reader.readUUID()
            _ = try reader.readLittleEndian(UInt32.self)
            return try reader.readLengthPrefixed().leadingWord()
        }
    }
}
