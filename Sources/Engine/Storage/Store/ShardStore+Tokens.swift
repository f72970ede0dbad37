// SPDX-License-Identifier: Apache-2.0

package import Model

/// Which shards read an SSTable. Each token of a file is the charge of exactly one, which takes it from the manifest in the end.
extension ShardStore {
    /// This shard's tokens in a file; none if it leaves the file to others.
    ///
    /// - Parameter statistics: the file's; nil if they cannot be read.
    package func tokens(inFileWith statistics: SSTableStatistics?) -> [TokenRange] {
        guard let map = interleaving, let owners = statistics?.stripe.flatMap(map.shards) else { return tokenRanges }
        guard owners.contains(index) else { return [] }
        // The first and the last owner also take the tokens of the shards that have no keys in it.
        return map.ranges(of: (index == owners.lowerBound ? 0 : index)...(index == owners.upperBound ? map.count - 1 : index))
    }

    /// A file that is live for some tokens, as this shard sees it; nil if it has no keys here.
    package func view(of reader: SSTableReader, number: UInt64, live: [TokenRange]) -> LiveSSTable? {
        LiveSSTable(number: number, reader: reader, live: live.common(with: tokens(inFileWith: reader.statistics)), of: spans)
    }
}
