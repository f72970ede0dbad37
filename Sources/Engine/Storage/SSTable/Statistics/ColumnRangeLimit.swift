// SPDX-License-Identifier: Apache-2.0

internal import Bytes

// Readers hold the ranges of index blocks in memory. A table with hundreds of columns must not have all of them there.

extension ColumnRangeBuilder {
    /// The most bytes that the ranges of parts have in a file of so many bytes: with the largest filter that a reader holds
    /// less than 4 MiB for each GiB.
    static func partsCountMax(fileCount: Int) -> Int { max(16_384, fileCount / 2048) }

    /// Leaves some of the ranges of parts out when they are too many: those of the columns that let the fewest parts be passed
    /// over for the bytes that they take.
    ///
    /// - Parameters:
    ///   - parts: what `endPart` has given, each with its length.
    ///   - fileCount: the bytes of the file up to here.
    mutating func limit(_ parts: inout ByteWriter, fileCount: Int) {
        let countMax = ColumnRangeBuilder.partsCountMax(fileCount: fileCount)
        guard parts.count > countMax else { return }
        var count = parts.count
        var leftOut: Set<UInt32> = []
        // Half of the room is left free, so that this isn't done again soon.
        for found in columnsByUse(parts.view) where count > countMax / 2 {
            coarsen(found.column)
            leftOut.insert(found.column)
            count -= found.byteCount
        }
        var left = ByteWriter(capacity: countMax)
        var part = ByteWriter(capacity: 256)
        var reader = ByteReader(parts.view)
        while !reader.isAtEnd, var ranges = try? ColumnRanges(try reader.readLengthPrefixed()) {
            ranges.columns = ranges.columns.filter { !leftOut.contains($0.key) }
            part.removeAll()
            ranges.append(to: &part)
            left.appendLengthPrefixed(part.view)
        }
        parts = left
    }

    /// The columns that have ranges in `parts` with the bytes of these, the least useful first.
    private func columnsByUse(_ parts: ByteView) -> [(column: UInt32, byteCount: Int)] {
        var partCount = 0.0
        var byteCounts: [UInt32: Int] = [:]
        var shares: [UInt32: Double] = [:]
        var reader = ByteReader(parts)
        while !reader.isAtEnd, let part = try? ColumnRanges(try reader.readLengthPrefixed()) {
            partCount += 1
            for (column, range) in part.columns {
                byteCounts[column, default: 0] += range.encodedCountMin
                shares[column, default: 0] += total.columns[column].map { range.share(of: $0) } ?? 1
            }
        }
        // A condition on a value passes over so many parts, if it may be any of those in the file.
        let uses = byteCounts.map { column, byteCount in
            (column: column, byteCount: byteCount, use: (partCount - (shares[column] ?? 0)) / Double(byteCount))
        }
        // Equal ones in an order of their own, so that the same rows make the same file.
        let sorted = uses.sorted { $0.use == $1.use ? $0.column > $1.column : $0.use < $1.use }
        return sorted.map { (column: $0.column, byteCount: $0.byteCount) }
    }
}

extension ColumnRange {
    /// The bytes that `append` takes, with a column's id before it: at least so many.
    fileprivate var encodedCountMin: Int { 5 + least.count + greatest.count }

    /// What part of the values between the ends of `whole` lies between the ends of this, from 0 to 1.
    fileprivate func share(of whole: ColumnRange) -> Double {
        guard isBounded else { return 1 }
        // Texts may all begin alike: what tells them apart comes behind that.
        let start = whole.least.withView { least in whole.greatest.withView { least.commonPrefixCount($0) } }
        func place(_ value: [UInt8]) -> Double { Double(value.withView { $0.leadingWord(from: start) }) }
        let width = place(whole.greatest) - place(whole.least)
        return width > 0 ? (place(greatest) - place(least)) / width : 1
    }
}
