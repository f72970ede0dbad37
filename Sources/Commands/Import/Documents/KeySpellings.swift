// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Synchronization

/// Remembers which text has matched a stored key during an import, so that "1.1" and "1.10" do not both update the number 1.1.
final class KeySpellings: Sendable {
    enum Claim { case granted, taken, notRecorded }

    /// They take 8 MiB.
    private static let countMax: Int = 390_000

    private let hashes: Mutex<[UInt64: UInt64]> = Mutex([:])

    /// Gives a stored key to the first spelling that asks for it.
    func claim(_ key: [UInt8], for spelling: [UInt8]) -> Claim {
        claim(key.withView { Checksum.xxh3($0) }, for: spelling.withView { Checksum.xxh3($0) })
    }

    func claim(_ keyHash: UInt64, for spellingHash: UInt64) -> Claim {
        hashes.withLock { hashes in
            if let owner = hashes[keyHash] { return owner == spellingHash ? .granted : .taken }
            guard hashes.count < Self.countMax else { return .notRecorded }
            hashes[keyHash] = spellingHash
            return .granted
        }
    }
}
