// SPDX-License-Identifier: Apache-2.0

/// A table format of data lakes. Its files also hold deleted and replaced rows, and only its log says which rows are current.
enum TableFormat: String {
    case delta = "a Delta Lake"
    case hudi = "a Hudi"
    case iceberg = "an Iceberg"

    /// Recognizes the top folder of a table.
    ///
    /// - Parameter names: returns the names in one of its subfolders; nil if there is no such subfolder.
    init?(names: (String) throws(ImportError) -> [String]?) throws(ImportError) {
        if try names(Self.delta.logFolder) != nil {
            self = .delta
        } else if try names(Self.hudi.logFolder) != nil {
            self = .hudi
        } else if try names(Self.iceberg.logFolder).map(Self.isIcebergLog) == true {
            self = .iceberg
        } else {
            return nil
        }
    }

    private static func isIcebergLog(_ names: [String]) -> Bool {
        // Versions are named like v3 or 00003-UUID. mongodump also writes NAME.metadata.json.
        !names.contains { $0.contains(".bson") }
            && names.contains { $0.contains(".metadata.json") && $0.trimmingPrefix("v").first?.isNumber == true }
    }

    var logFolder: String {
        switch self {
        case .delta: "_delta_log"
        case .hudi: ".hoodie"
        case .iceberg: "metadata"
        }
    }

    func refusal(of folder: String) -> ImportError {
        let command =
            switch self {
            case .delta: "DuckDB: COPY (FROM delta_scan('TABLE')) TO 'rows.parquet'"
            case .iceberg: "DuckDB: COPY (FROM iceberg_scan('TABLE/metadata/NEWEST.metadata.json')) TO 'rows.parquet'"
            case .hudi: "Spark: spark.read.format('hudi').load('TABLE').write.parquet('rows')"
            }
        return .usage(
            "\(folder) is \(rawValue) table, whose files also hold deleted rows. Export its current rows first, for example with "
                + "\(command). --raw-files imports the files as they are"
        )
    }
}

/// Finds the tables that files belong to, and examines each folder only once.
final class TableFormatFinder {
    private let takesRawFiles: Bool
    private let names: (String) throws(ImportError) -> [String]?
    private var formats: [String: TableFormat?] = [:]

    /// - Parameter names: returns the names in a folder; nil if there is no such folder.
    init(takesRawFiles: Bool, names: @escaping (String) throws(ImportError) -> [String]?) {
        self.takesRawFiles = takesRawFiles
        self.names = names
    }

    /// The format of a table that an admitted file is in.
    var found: TableFormat? { formats.values.lazy.compactMap(\.self).first }

    /// Refuses a file that is inside a table. If raw files are taken, it returns false for those of the table's log instead.
    func admits(_ path: String) throws(ImportError) -> Bool {
        let parts = path.split(separator: "/", omittingEmptySubsequences: false)
        let first = InputStore.isInS3(path) ? 3 : path.hasPrefix("/") ? 1 : 0
        for count in parts.indices.dropFirst(first) {
            let folder = parts[..<count].map { $0 + "/" }.joined()
            if formats[folder] == nil {
                formats[folder] = .some(try TableFormat { name throws(ImportError) in try names(folder + name) })
            }
            guard case let format?? = formats[folder] else { continue }
            guard takesRawFiles else { throw format.refusal(of: folder.isEmpty ? "the archive" : folder) }
            if parts[count] == format.logFolder { return false }
        }
        return true
    }
}
