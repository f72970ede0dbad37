// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// The format and the compression that the name of a file promises.
struct NamedFormat {
    let format: ExportCommand.FormatName?
    /// Nil if the name leaves it open.
    let compression: Compression?
    /// The ending, if it is that of a format that cannot be written.
    let foreignEnding: Substring?

    private static let formats: [Substring: ExportCommand.FormatName] = [
        "csv": .csv, "tsv": .tsv, "tab": .tsv, "json": .json, "ejson": .json, "extended-json": .json, "ndjson": .ndjson,
        "jsonl": .ndjson, "jsonlines": .ndjson, "ldjson": .ndjson, "parquet": .parquet, "parq": .parquet, "pq": .parquet,
    ]
    private static let compressions: [Substring: Compression] = ["gz": .gzip, "gzip": .gzip, "zst": .zstd, "zstd": .zstd]
    private static let foreignEndings: [Substring] = """
        orc avro arrow arrows feather ipc bson archive msgpack cbor pb h5 hdf5 nc npy npz pkl pickle rds rdata mat \
        dta sav sas7bdat xls xlsx xlsm xlsb ods dbf mdb accdb db sqlite sqlite3 duckdb sql cql xml html htm md yaml yml toml pdf \
        doc docx rtf geojson gpkg kml shp
        """.split(separator: " ")
    private static let foreignCompressions: [Substring] = "xz lzma lz lz4 lzo bz2 bzip2 br snappy sz zip 7z rar tar tgz tbz2 txz"
        .split(separator: " ")

    var isForeignCompression: Bool { foreignEnding.map(Self.foreignCompressions.contains) ?? false }

    init(path: String, isCollection: Bool = false) {
        var endings = FilePath.name(of: path).lowercased().split(separator: ".").dropFirst()
        // These endings leave a collection in Extended JSON, which also has one document on each line and keeps the types.
        let typed: [Substring] = isCollection ? ["jsonlines", "ldjson"] : []
        // One more ending may follow, as in orders.csv.tmp.
        format = endings.suffix(2).compactMap { typed.contains($0) ? .json : Self.formats[$0] }.last
        let packed = endings.last.flatMap { Self.compressions[$0] }
        if packed != nil { endings.removeLast() }
        compression = packed ?? (endings.last.flatMap { Self.formats[$0] } == nil ? nil : Compression.none)
        foreignEnding = endings.last.flatMap { (Self.foreignEndings + Self.foreignCompressions).contains($0) ? $0 : nil }
    }
}

extension ExportFile {
    /// Whether the name of a file promises something else than uncompressed CSV with this delimiter.
    package static func isMisnamed(_ path: String, forCSVWith delimiter: UInt8) -> Bool {
        let named = NamedFormat(path: path)
        let isCSV = named.format == nil || named.format == .csv || (named.format == .tsv && delimiter == 0x09)
        return !isCSV || named.foreignEnding != nil || named.compression ?? Compression.none != Compression.none
    }
}
