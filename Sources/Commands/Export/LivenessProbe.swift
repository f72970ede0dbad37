// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// Finds out whether a table has a row that an import cannot restore from the times of its values.
///
/// Only then does a file get the fields `ttl()` and `writetime()`, since programs rely on the header of earlier releases.
struct LivenessProbe {
    private static let pageSize: Int = 5000

    let selection: TableSelection
    /// The exported columns that are neither keys nor static, as CQL writes them.
    let columns: [String]

    /// Reads the times of the rows up to the first such row.
    func findsRow(fetch: RowExport.Fetch) async throws(ExportError) -> Bool {
        let selectors: [String] = ["ttl()"] + columns.flatMap { ["writetime(\($0))", "ttl(\($0))"] }
        let statement: String = "SELECT \(selectors.joined(separator: ", ")) FROM \(selection.table)"
        var pagingState: [UInt8]?
        var isList: [Bool] = []
        repeat {
            let page: RowsResult = try await fetch(statement, Self.pageSize, pagingState)
            if isList.isEmpty { isList = page.metadata.columns.columns.map { $0.type != .int && $0.type != .bigint } }
            if page.arrays.contains(where: { needsOwnTimes($0, isList: isList) }) { return true }
            pagingState = page.metadata.pagingState
        } while pagingState != nil
        return false
    }

    /// An import lets a row live as long as its last value. It gives a row without values the present time, and no TTL.
    private func needsOwnTimes(_ row: [[UInt8]?], isList: [Bool]) -> Bool {
        guard row[0] != nil else { return false }
        let longest: Int32? = stride(from: 1, to: row.count, by: 2).filter { row[$0] != nil }
            .map { isList[$0 + 1] ? Self.longestLifetime(in: row[$0 + 1] ?? []) : Self.lifetime(row[$0 + 1]) }.max()
        guard let longest else { return selection.includesWriteTime || Self.lifetime(row[0]) < .max }
        return selection.includesTTL && Self.lifetime(row[0]) > longest
    }

    /// In seconds; `.max` for ever.
    private static func lifetime(_ ttl: [UInt8]?) -> Int32 {
        guard let seconds = ttl?.withView({ Int32(cql: $0) }), seconds > 0 else { return .max }
        return seconds
    }

    /// After its count, a list of TTLs has a length and four bytes for each element, or a length alone for one without a TTL.
    private static func longestLifetime(in list: [UInt8]) -> Int32 {
        guard list.count > 4, let count = Array(list[..<4]).withView({ Int32(cql: $0) }), list.count == 4 + 8 * Int(count) else {
            return .max
        }
        return stride(from: 8, to: list.count, by: 8).map { lifetime(Array(list[$0..<$0 + 4])) }.max() ?? .max
    }
}
