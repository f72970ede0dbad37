// SPDX-License-Identifier: Apache-2.0

/// Divides the bytes of an object into the parts of its upload, for backups and exports.
package struct PartBuffer {
    private let chosenSize: Int?
    package private(set) var partCount: Int
    /// The bytes that follow the parts that have been taken.
    package private(set) var rest: [UInt8]

    /// Some servers need parts of one size. An upload has at most 10,000, so by default they grow after 31 GiB, to reach 2.9 TiB.
    private var partSize: Int { chosenSize ?? (8 << 20) << max(0, (partCount - 3250) / 750) }

    /// About the most bytes that it holds for an object of some size, if each part is sent before more is appended.
    package func memory(forSize size: Int) -> Int {
        // Parts grow only beyond 25 GiB, and then stay below this share of the object.
        min(size, chosenSize ?? max(partSize, size / 1000)) + (4 << 20)
    }

    package var hasPart: Bool { rest.count >= partSize }

    package init(for connection: S3Connection, partCount: Int = 0, rest: [UInt8] = []) {
        chosenSize = connection.partSize
        self.partCount = partCount
        self.rest = rest
    }

    package mutating func append(_ bytes: UnsafeBufferPointer<UInt8>) {
        if !rest.isEmpty { rest.reserveCapacity(partSize + (4 << 20)) }
        rest.append(contentsOf: bytes)
    }

    /// Nil until a whole part is there.
    package mutating func takePart() -> [UInt8]? {
        guard hasPart else { return nil }
        var part = rest
        rest = Array(part[partSize...])
        part.removeLast(rest.count)
        partCount += 1
        return part
    }
}
