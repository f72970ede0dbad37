// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Storage
internal import TextFormat

/// The part of `tholos sstable info` that shows where a file's bytes go.
struct ByteShares {
    /// The sizes of columns are estimated from so many blocks.
    private static let sampleCount: Int = 256
    /// The text lists so many columns. Documents may have thousands of paths.
    private static let listedMax: Int = 100

    private let survey: ColumnSurvey
    private let statistics: SSTableStatistics

    init(_ reader: SSTableReader, _ table: TableSchema?) {
        statistics = reader.statistics
        survey = ColumnSurvey(reader, of: statistics.columns.blockCount > 0 ? table : nil, blockCount: Self.sampleCount)
    }

    static func codec(of statistics: SSTableStatistics) -> String {
        statistics.columns.blockCount > 0 ? "columns" : statistics.codec.name
    }

    var lines: [(String, String)] {
        var lines: [(String, String)] = [
            ("sections", survey.sections.map { "\($0.name) \(Text.size($0.size))" }.joined(separator: ", "))
        ]
        if statistics.columns.mismatchCount > 0 {
            lines.append(("failed blocks", "\(statistics.columns.mismatchCount.grouped) did not decode as columns, and have LZ4"))
        }
        var rows: [[String]] = survey.columns.prefix(Self.listedMax).map { part in
            let each: String = Text.decimal(Double(part.size) / Double(max(statistics.entryCount, 1)), digits: 2)
            return [
                TerminalText.escaped(part.name), Text.size(part.size), "\(each) a row",
                part.encodings.prefix(2).joined(separator: ", "),
            ]
        }
        if survey.columns.count > Self.listedMax {
            rows.append(["(\(survey.columns.count - Self.listedMax) more with --json)", "", "", ""])
        }
        guard !rows.isEmpty else { return lines }
        return lines + Text.table(rows, right: [1, 2]).enumerated().map { ($0 == 0 ? "bytes by column" : "", $1) }
    }

    var members: [(String, JSON)] {
        let columns: [JSON] = survey.columns.map {
            .object([("name", .text($0.name)), ("bytes", .count($0.size)), ("encodings", .array($0.encodings.map(JSON.text)))])
        }
        return [
            ("sections", .object(survey.sections.map { ($0.name, .count($0.size)) })),
            ("columnBlocks", .count(statistics.columns.blockCount)),
            ("failedColumnBlocks", .count(statistics.columns.mismatchCount)),
            ("columnBytes", .array(columns)),
        ]
    }
}
