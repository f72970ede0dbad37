// SPDX-License-Identifier: Apache-2.0

/// Which pieces of one file to ask its source for, and the order in which to write them. Many are on their way at once.
///
/// The size of a file that the source is still writing is only estimated. There, the first short piece marks the end.
package struct FilePieces: Sendable {
    private let isSizeExact: Bool
    /// Up to where pieces are asked for.
    private var limit: Int
    private var requested: Int = 0
    private var end: Int?
    private var arrived: [Int: [UInt8]] = [:]
    /// The bytes that `takeWritable` has given out.
    package private(set) var written: Int = 0

    package init(_ file: StreamOffer.File) {
        isSizeExact = !file.isPart
        // An estimate that is too low costs a round trip, and one that is too high only empty answers.
        limit = file.isPart ? file.size + file.size / 8 + 8192 : file.size
        end = file.isPart ? nil : file.size
    }

    package var unrequestedCount: Int { max(min(end ?? limit, limit) - requested, 0) }

    package var isComplete: Bool { written == end }

    /// The bytes to ask for next; nil if there are none for now.
    package func next(sizeMax: Int) -> Range<Int>? {
        unrequestedCount > 0 ? requested..<requested + min(unrequestedCount, sizeMax) : nil
    }

    package mutating func noteRequested(_ piece: Range<Int>) { requested = piece.upperBound }

    /// Takes the answer for a piece. False if the file cannot have so many bytes there.
    package mutating func take(_ bytes: [UInt8], for piece: Range<Int>) -> Bool {
        guard bytes.count == piece.count || !isSizeExact && bytes.count < piece.count else { return false }
        if bytes.count < piece.count { end = min(end ?? .max, piece.lowerBound + bytes.count) }
        if end == nil, piece.upperBound == limit { limit += limit / 2 }
        if !bytes.isEmpty { arrived[piece.lowerBound] = bytes }
        return true
    }

    /// The pieces that go on where the last ones ended, by their offsets.
    package mutating func takeWritable() -> [(offset: Int, bytes: [UInt8])] {
        var pieces: [(offset: Int, bytes: [UInt8])] = []
        while let bytes = arrived.removeValue(forKey: written) {
            pieces.append((written, bytes))
            written += bytes.count
        }
        return pieces
    }
}
