// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model

/// Chooses how many bits of a token a node's `ShardMap` ignores, and remembers that for a member of a cluster.
///
///     DATA/shard-rule = checksum (8) version (1) ignored-bits (1)
///
/// Any rule reads any folder correctly, so a file that is lost or cannot be written costs only speed.
enum ShardRule {
    private static let version: UInt8 = 1
    /// That of a member without the file, as of earlier releases.
    private static let unrecordedBits: Int = 1
    /// So few shards differ too little to pay for interleaving.
    private static let contiguousCountMax: Int = 2

    /// - Parameter isMember: whether the folder has been that of a member before this start.
    static func map(for options: NodeOptions, isMember: Bool, _ fileSystem: any FileSystem) -> ShardMap {
        var bits: Int = options.ignoredTokenBits
        // A lone node owns all tokens, so its shards are even by any rule.
        guard options.hasSeeds else { return ShardMap(count: options.shardCount, ignoredBits: bits) }
        let file = CheckedFile("\(options.dataDirectory)/shard-rule", fileSystem)
        var recorded: Int?
        _ = file.read { (reader: inout ByteReader) throws(MalformedBytes) in
            if try reader.readByte() == version { recorded = try reader.readCount(max: 16) }
        }
        if options.choosesTokenBits { bits = recorded ?? (isMember ? unrecordedBits : ShardMap.interleavedBits) }
        if max(bits, unrecordedBits) != recorded ?? unrecordedBits {
            _ = [version, UInt8(max(bits, unrecordedBits))].withView { file.write($0) }
        }
        if options.choosesTokenBits, options.shardCount <= contiguousCountMax { bits = unrecordedBits }
        return ShardMap(count: options.shardCount, ignoredBits: bits)
    }
}
