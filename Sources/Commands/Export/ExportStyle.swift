// SPDX-License-Identifier: Apache-2.0

/// How rows or documents are written.
package struct ExportStyle: Equatable, Sendable {
    package enum Format: Sendable {
        case csv
        /// One plain JSON object per line.
        case ndjson
        /// One object per line in MongoDB's canonical Extended JSON.
        case extendedJSON
        /// The lines of JSON that `ExportFile` turns into Parquet.
        case parquet
    }

    package var format: Format = .csv
    package var hasHeader: Bool = true
    package var delimiter: UInt8 = UInt8(ascii: ",")
    package var quote: UInt8 = UInt8(ascii: "\"")
    package var null: String = ""
    /// Puts an apostrophe before text that a spreadsheet would evaluate, or take for a number or a date.
    package var isForSpreadsheet: Bool = false
    /// Writes timestamps as the shell shows them instead of in ISO 8601, and quotes only what RFC 4180 requires.
    package var isShellStyle: Bool = false

    package init() {}
}
