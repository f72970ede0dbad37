// SPDX-License-Identifier: Apache-2.0

/// What an operator is shown of a transfer. A node gossips those that it receives, so that any other can show them.
package struct TransferReport: Hashable, Sendable {
    private static let gossipedMax: Int = 4

    package let purpose: String
    package let bytes: Int
    /// Of the SSTables that are known so far.
    package let remainingBytes: Int
    package let bytesPerSecond: Int
    package let secondsLeft: Int?
    /// Whether it waits for room on the disk.
    package let isPaused: Bool

    package init(_ purpose: String, _ progress: TransferProgress) {
        self.purpose = purpose
        bytes = progress.fileBytes + progress.bytes + progress.repairedBytes
        remainingBytes = max(progress.fileBytesTotal - progress.fileBytes, 0)
        isPaused = progress.pause != nil
        bytesPerSecond = isPaused ? 0 : Int(min(Double(bytes) / max(Double(progress.duration) / 1e9, 0.001), 1e18))
        secondsLeft = isPaused ? nil : progress.secondsLeft.map { Int($0.rounded(.up)) }
    }

    private init?(gossipText: Substring) {
        let fields = gossipText.split(separator: ",", maxSplits: 5, omittingEmptySubsequences: false)
        let numbers = fields.prefix(3).compactMap { Int($0) }.filter { 0..<1 << 60 ~= $0 }
        guard fields.count == 6, numbers.count == 3 else { return nil }
        (bytes, remainingBytes, bytesPerSecond) = (numbers[0], numbers[1], numbers[2])
        secondsLeft = UInt32(fields[3]).map { Int($0) }
        isPaused = fields[4] == "paused"
        purpose = String(fields[5])
    }

    /// `BYTES,REMAINING,RATE,SECONDS,paused,PURPOSE` of the largest ones, separated by slashes, which no keyspace's name has.
    package static func gossipText(_ reports: [TransferReport]) -> String {
        reports.sorted { ($0.remainingBytes, $0.purpose) > ($1.remainingBytes, $1.purpose) }.prefix(gossipedMax).map { report in
            let numbers = [report.bytes, report.remainingBytes, report.bytesPerSecond, report.secondsLeft]
            let fields = numbers.map { $0?.description ?? "" } + [report.isPaused ? "paused" : "", report.purpose]
            return fields.joined(separator: ",")
        }.joined(separator: "/")
    }

    package static func reports(in gossipText: String) -> [TransferReport] {
        gossipText.split(separator: "/").compactMap(TransferReport.init(gossipText:))
    }
}
