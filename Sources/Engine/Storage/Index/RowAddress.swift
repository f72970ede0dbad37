// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Where a posting's row lies in the same SSTable.
///
/// An entry omits the start of its key that it shares with the one before. Only rows that omit less than their token have an address.
/// The rest of the key determines the token, so the entry alone proves whose row it is.
struct RowAddress: Equatable {
    static var none: RowAddress { RowAddress(bits: 0) }
    static var sharedMax: Int { 7 }

    /// Both offsets in one number.
    let bits: UInt64

    init(bits: UInt64) { self.bits = bits }

    /// Gives `none` if an offset is too large.
    init(blockOffset: Int, entryOffset: Int) {
        let fits = blockOffset > 0 && blockOffset < 1 << 40 && entryOffset < 1 << 24
        bits = fits ? UInt64(blockOffset) << 24 | UInt64(entryOffset) : 0
    }

    /// Reads the value of a posting, which may have no address.
    init(inPosting value: ByteView) throws(MalformedBytes) {
        var reader = ByteReader(value)
        _ = try reader.readVarint()
        self = reader.isAtEnd ? .none : RowAddress(blockOffset: try reader.readCount(), entryOffset: try reader.readCount())
    }

    /// Where the data block begins in the file.
    var blockOffset: Int { Int(bits >> 24) }
    /// Where the entry begins in the block's content.
    var entryOffset: Int { Int(bits & 0xFF_FFFF) }

    /// Appends the value of a posting with this address.
    func appendPosting(placeOffset: Int, to writer: inout ByteWriter) {
        writer.appendVarint(UInt64(placeOffset))
        guard self != .none else { return }
        writer.appendVarint(UInt64(blockOffset))
        writer.appendVarint(UInt64(entryOffset))
    }

    /// The value of the entry at this address; nil unless it has `key`.
    func value(of key: ByteView, in block: ByteView) -> ByteView? {
        guard entryOffset < block.count else { return nil }
        var reader = ByteReader(block.dropFirst(entryOffset))
        do throws(MalformedBytes) {
            let shared = try reader.readCount(max: min(Self.sharedMax, key.count))
            let unshared = try reader.readCount(max: key.count)
            let valueCount = try reader.readCount(max: block.count)
            return try reader.readView(unshared).equals(key.dropFirst(shared)) ? reader.readView(valueCount) : nil
        } catch {
            return nil
        }
    }
}

extension SSTableReader {
    /// Notes that a posting's address is not that of its row, and returns the error.
    ///
    /// On a node the read begins anew, without the file's postings.
    @inline(never)
    func wrongAddress(_ address: RowAddress, readThrough source: any BlockSource) -> StorageError {
        let handle = postings?.topHandle ?? directory
        let expected = "a posting's row at byte \(address.entryOffset) of the block at \(address.blockOffset)"
        let error = unusable(handle, corruption(handle, expected, "another key"), keys: nil, isDerived: true, isLasting: true)
        return giveUpPostings() && source.beginAnew(without: self) ? .wouldBlock : error
    }
}
