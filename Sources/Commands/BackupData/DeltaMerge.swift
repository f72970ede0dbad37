// SPDX-License-Identifier: Apache-2.0

import Bytes
import Model

/// The mutations that the steps of an incremental backup make of those of its base (docs/internals/formats/tools.md).
///
/// Steps and mutations encode an entry alike, so it only copies bytes.
package final class DeltaMerge {
    /// Returns the next block of a file; nil after the last.
    package typealias Source = () throws -> [UInt8]?

    private static let blockSize: Int = 1 << 20

    private let nextSteps: Source
    private let nextBase: Source
    private let storageID: UUID
    private let path: String
    private var steps: [UInt8] = []
    private var stepsOffset: Int = 0
    /// What is left of the current step. `added` is the place of its entry in `steps`.
    private var keep: Int = 0
    private var skip: Int = 0
    private var added: Range<Int>?
    private var base: [UInt8] = []
    private var baseOffset: Int = 0
    /// The entries that the base's mutation still has for its current table.
    private var baseCount: UInt32 = 0

    /// `path` names the file of the steps in an error.
    package init(steps: @escaping Source, base: @escaping Source, storageID: UUID, path: String) {
        nextSteps = steps
        nextBase = base
        self.storageID = storageID
        self.path = path
    }

    /// The next mutation; nil after the last. An entry that is larger than a block gets one of its own.
    package func next() throws -> [UInt8]? {
        var output = ByteWriter(capacity: Self.blockSize + 64)
        output.appendUUID(storageID)
        let countOffset = output.count
        output.appendLittleEndian(UInt32(0))
        var count: UInt32 = 0
        while let (isOfBase, entry) = try peek(), count == 0 || output.count + entry.count <= Self.blockSize {
            (isOfBase ? base : steps).withView { output.append($0[entry]) }
            count += 1
            if isOfBase {
                keep -= 1
                pass(entry)
            } else {
                added = nil
            }
        }
        if count == 0 { return nil }
        output.putLittleEndian(count, at: countOffset)
        return output.array
    }

    /// Where the next entry of the result is.
    private func peek() throws -> (isOfBase: Bool, entry: Range<Int>)? {
        repeat {
            if keep > 0 { return (true, try baseEntry()) }
            while skip > 0 {
                pass(try baseEntry())
                skip -= 1
            }
            if let added { return (false, added) }
        } while try readStep()
        // That verifies the base's last checksum.
        while try nextBase() != nil {}
        return nil
    }

    private func readStep() throws -> Bool {
        while stepsOffset == steps.count {
            guard let block = try nextSteps() else { return false }
            (steps, stepsOffset) = (block, 0)
        }
        try steps.withView { (view) throws(MalformedBytes) in
            var reader = ByteReader(view)
            reader.offset = stepsOffset
            keep = try reader.readCount()
            skip = try reader.readCount()
            let start = reader.offset
            let hasKey = try !reader.readLengthPrefixed().isEmpty
            _ = try reader.readLengthPrefixed()
            added = hasKey ? start..<reader.offset : nil
            stepsOffset = reader.offset
        }
        return true
    }

    private func baseEntry() throws -> Range<Int> {
        while baseCount == 0 {
            guard baseOffset < base.count else {
                guard let block = try nextBase() else { throw DamagedBackup(path, "it does not fit its base") }
                (base, baseOffset) = (block, 0)
                continue
            }
            try base.withView { (view) throws(MalformedBytes) in
                var reader = ByteReader(view)
                reader.offset = baseOffset
                _ = try reader.readUUID()
                baseCount = try reader.readLittleEndian(UInt32.self)
                baseOffset = reader.offset
            }
        }
        return try base.withView { (view) throws(MalformedBytes) -> Range<Int> in
            var reader = ByteReader(view)
            reader.offset = baseOffset
            _ = try reader.readLengthPrefixed()
            _ = try reader.readLengthPrefixed()
            return baseOffset..<reader.offset
        }
    }

    private func pass(_ entry: Range<Int>) {
        baseOffset = entry.upperBound
        baseCount -= 1
    }
}
