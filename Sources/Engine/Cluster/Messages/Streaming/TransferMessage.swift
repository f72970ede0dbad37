// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// How far a transfer of rows has come.
package struct TransferProgress: Sendable, Hashable, CustomStringConvertible {
    package var tablesTotal = 0
    package var tablesDone = 0
    package var rangesTotal = 0
    package var rangesDone = 0
    /// Those that were done before this process.
    package var rangesBefore = 0
    /// Of SSTables: about how many there will be, and how many have come.
    package var fileBytesTotal = 0
    package var fileBytes = 0
    package var bytes = 0
    package var rows = 0
    package var repairedBytes = 0
    /// What other replicas sent of stretches whose digests differed.
    package var comparedBytes = 0
    /// The reads that have succeeded.
    package var stretches = 0
    /// Since it began, in nanoseconds, without its pauses.
    package var duration = 0
    /// The bytes of this node's rows that were compared by digests. Other nodes are not told.
    package var scanBytes: Int = 0
    /// Why it is waiting, if an operator must act. Other nodes learn of it by a `TransferReport`.
    package var pause: String?

    package init() {}

    package var description: String {
        "\(rangesDone) ranges of \(tablesDone) tables, with \(fileBytes) bytes of SSTables and \(bytes + repairedBytes)"
            + " of rows, in \(duration / 1_000_000) ms"
    }

    /// How long the rest takes if it goes on as up to now, in seconds; nil as long as nothing tells that.
    package var secondsLeft: Double? {
        let ranges = (rangesDone - rangesBefore, max(rangesTotal - rangesDone, 0))
        // In the first seconds, only the files of the first tables may be known.
        let knowsFiles = ranges.0 > 0 || duration > 3_000_000_000
        let (done, left) = knowsFiles && fileBytes < fileBytesTotal ? (fileBytes, fileBytesTotal - fileBytes) : ranges
        // Other nodes say how far they are, and a number of seconds is made of it.
        return done <= 0 ? nil : min(Double(duration) / 1e9 * Double(left) / Double(done), 1e9)
    }

    /// Both together, if they go on at the same time.
    package func joined(with other: TransferProgress) -> TransferProgress {
        var sum = TransferProgress()
        sum.numbers = zip(numbers, other.numbers).map(+)
        sum.duration = max(duration, other.duration)
        sum.pause = pause ?? other.pause
        return sum
    }

    private var numbers: [Int] {
        get {
            [
                tablesTotal, tablesDone, rangesTotal, rangesDone, rangesBefore, fileBytesTotal, fileBytes, bytes, rows,
                repairedBytes, comparedBytes, stretches, duration,
            ]
        }
        set {
            (tablesTotal, tablesDone, rangesTotal, rangesDone) = (newValue[0], newValue[1], newValue[2], newValue[3])
            (rangesBefore, fileBytesTotal, fileBytes, bytes) = (newValue[4], newValue[5], newValue[6], newValue[7])
            (rows, repairedBytes, comparedBytes) = (newValue[8], newValue[9], newValue[10])
            (stretches, duration) = (newValue[11], newValue[12])
        }
    }

    fileprivate func append(to writer: inout ByteWriter) { for number in numbers { writer.appendVarint(number) } }

    fileprivate init(from reader: inout ByteReader) throws(MalformedBytes) {
        var numbers = self.numbers
        // So that the sum over all nodes is a number, too. The last is the duration, of which the longest counts: 2^50
        // nanoseconds are 13 days, and a transfer may take longer.
        for index in numbers.indices {
            numbers[index] = try reader.readCount(max: index == numbers.count - 1 ? 1 << 60 : 1 << 50)
        }
        self.numbers = numbers
    }
}

/// Between the node that sees a movement through and those that gain ranges by it: they are told to fetch the rows, and
/// asked how far they are, again and again until each has everything.
///
///     body = 1 movement                       the epoch at which it began (varint)
///          | 2 movement progress              13 varints
///          | 3 movement progress              all rows are here, and on the disk
package enum TransferMessage: MessageBody, Hashable {
    case fetch(movement: UInt64)
    case fetched(movement: UInt64, isDone: Bool, TransferProgress)

    package func append(to writer: inout ByteWriter) {
        switch self {
        case .fetch(let movement):
            writer.append(1)
            writer.appendVarint(movement)
        case .fetched(let movement, let isDone, let progress):
            writer.append(isDone ? 3 : 2)
            writer.appendVarint(movement)
            progress.append(to: &writer)
        }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        let kind = try reader.readByte()
        let movement = try reader.readVarint()
        switch kind {
        case 1: self = .fetch(movement: movement)
        case 2, 3: self = .fetched(movement: movement, isDone: kind == 3, try TransferProgress(from: &reader))
        default: throw MalformedBytes(offset: 0, expected: "a known message about a transfer")
        }
    }
}
