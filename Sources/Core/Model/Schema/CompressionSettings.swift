// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// What a table's option `compression` says of the SSTables of one level.
package struct CompressionSettings: Equatable, Sendable {
    package var codec = Codec.lz4
    /// Whether data blocks are stored as columns. `codec` is then for the other blocks.
    package var usesColumns: Bool = false
    /// For codecs that have levels.
    package var compressionLevel = 1
    /// How many times as long as its compressed form a block must be to be stored in that: `min_compress_ratio`.
    package var ratioMin = 1.0
    /// The uncompressed size at which a data block is closed, in bytes: `chunk_length_in_kb`.
    package var blockCount = 16_384
    /// The most bytes of a dictionary that is trained for each file; 0 for none.
    package var dictionaryCount = 0
    /// The most bytes of blocks from which it is trained.
    package var sampleCount = CompressionSettings.sampleCountDefault

    /// A dictionary's size where the option doesn't say.
    package static let dictionaryCountDefault = 32_768
    package static let sampleCountDefault = 2 << 20

    /// The compressors by their short names, Cassandra's. There is no Deflate in files: who chose it wants them small.
    package static let compressors: [String: Codec] = [
        "DeflateCompressor": .zstd, "LZ4Compressor": .lz4, "NoopCompressor": .none, "SnappyCompressor": .snappy,
        "ZstdCompressor": .zstd, "ZstdDictionaryCompressor": .zstd, columnCompressor: .lz4,
    ]
    /// The compressor that asks for the column codec. Cassandra does not have it.
    package static let columnCompressor: String = "ColumnCompressor"
    /// The compressor that trains a dictionary for each file.
    package static let dictionaryCompressor = "ZstdDictionaryCompressor"

    /// What `map`, in the form that is stored, says of files of a level; flushed ones are of level 0, and
    /// nil is the lowest level there is.
    package init(_ map: TableOptions.Map, level: Int?) {
        var name = map["class"].map(CompressionSettings.shortName)
        // The first levels may have compressors of their own.
        if let level, let levels = map["levels"].map(CompressionSettings.names),
            level < levels.count
        {
            name = levels[level]
        }
        codec = name.map { CompressionSettings.compressors[$0] ?? .none } ?? .lz4
        if map["enabled"] == "false" { codec = .none }
        usesColumns = name == CompressionSettings.columnCompressor
        compressionLevel = CompressionSettings.compressionLevel(codec, map)
        if let ratio = map["min_compress_ratio"].flatMap({ Double($0) }) { ratioMin = max(ratio, 1) }
        if let kilobytes = map["chunk_length_in_kb"].flatMap({ Int($0) }) {
            blockCount = min(max(kilobytes, 1), 1024) * 1024
        }
        let isOn = map["dictionary"].map { $0 == "true" }
        if codec == .zstd, isOn ?? (name == CompressionSettings.dictionaryCompressor) {
            let count = map["training_max_dictionary_size"]
                .flatMap(CompressionSettings.byteCount)
            dictionaryCount = count ?? CompressionSettings.dictionaryCountDefault
        }
        if let count = map["training_max_total_sample_size"].flatMap(CompressionSettings.byteCount)
        {
            sampleCount = count
        }
    }

    private static func compressionLevel(_ codec: Codec, _ map: TableOptions.Map) -> Int {
        guard codec == .lz4 else { return map["compression_level"].flatMap { Int($0) } ?? 1 }
        guard map["lz4_compressor_type"] == "high" else { return 1 }
        // Level 1 is that of the type `fast`.
        return max(map["lz4_high_compressor_level"].flatMap { Int($0) } ?? 9, 2)
    }

    /// A compressor's name without its package.
    package static func shortName(_ name: String) -> String {
        // Each SSTable that is written asks for it.
        guard let dot = name.utf8.lastIndex(of: UInt8(ascii: ".")) else { return name }
        return String(name[name.utf8.index(after: dot)...])
    }

    /// The short names of a list with commas.
    package static func names(_ list: String) -> [String] {
        list.split(separator: ",").map { part in
            shortName(String(part.filter { $0 != " " }))
        }
    }

    /// A size in bytes, with or without a unit (`B`, `KiB`, `MiB`); nil for other text and sizes above
    /// 1 GiB.
    package static func byteCount(_ text: String) -> Int? {
        let digits = text.prefix { $0.isNumber }
        let unit =
            switch text.dropFirst(digits.count) {
            case "", "B": 1
            case "KiB": 1024
            case "MiB": 1 << 20
            default: 0
            }
        guard let number = Int(digits), unit > 0, number <= (1 << 30) / unit else { return nil }
        return number * unit
    }
}

extension TableSchema {
    /// Whether its `compression` is the default, so that the files that last may use the column codec.
    ///
    /// The rows of the node's own tables do not last.
    package var leavesCompressionOpen: Bool {
        guard !name.hasPrefix("$") || name.hasPrefix("$claims."), keyspace != "system" else { return false }
        return collection != nil || options.compression == TableOptions.defaultCompression
    }

    /// Whether its `compression` names the column codec for some level.
    package var asksForColumns: Bool {
        let names: [String] = ["class", "levels"].compactMap { options.compression[$0] }.flatMap(CompressionSettings.names)
        return names.contains(CompressionSettings.columnCompressor)
    }
}
