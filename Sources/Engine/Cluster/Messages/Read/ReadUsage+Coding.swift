// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// A replica's usage in a `ReadAnswer`.
///
///     usage = rows-read rows-filtered tombstones blocks count file-number*        all varints
extension ReadUsage {
    /// Keeps the sums over many answers far from overflow.
    static let figureMax: Int = 1 << 32

    func append(to writer: inout ByteWriter) {
        let files: [UInt64] = files
        for figure in [rowsRead, rowsFiltered, tombstones, blocks] { writer.appendVarint(min(figure, Self.figureMax)) }
        writer.appendVarint(files.count)
        for number in files { writer.appendVarint(number) }
    }

    init(from reader: inout ByteReader) throws(MalformedBytes) {
        self.init()
        rowsRead = try reader.readCount(max: Self.figureMax)
        rowsFiltered = try reader.readCount(max: Self.figureMax)
        tombstones = try reader.readCount(max: Self.figureMax)
        blocks = try reader.readCount(max: Self.figureMax)
        for _ in 0..<(try reader.readCount(max: reader.remaining)) { note(file: try reader.readVarint()) }
    }
}
