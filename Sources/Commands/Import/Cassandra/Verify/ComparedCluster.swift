// SPDX-License-Identifier: Apache-2.0

internal import Assembly
internal import Bytes
internal import CQLProtocol
internal import Client
internal import Environment
internal import Model
internal import ToolSupport

/// The source or the target of a verification. It only reads.
struct ComparedCluster: Sendable {
    /// A row of a system table.
    struct Record {
        fileprivate let cells: [String: (type: CQLType, value: [UInt8]?)]

        /// Empty for null.
        subscript(column: String) -> String {
            guard let (type, value) = cells[column], let value else { return "" }
            return type == .text ? String(decoding: value, as: UTF8.self) : value.withView(type.literal)
        }

        /// The elements of a collection of texts; a map's keys and values alternate.
        func texts(_ column: String) -> [String] {
            guard let value = cells[column]?.value, value.count >= 4 else { return [] }
            return value.withView { view in
                var reader = ElementReader(tuple: view.dropFirst(4))
                var texts: [String] = []
                while let text = reader.nextField() { texts.append(String(cql: text)) }
                return texts
            }
        }
    }

    /// "the source" or "the target".
    let name: String
    let user: String?
    let connection: DatabaseConnection
    var consistency: Consistency
    let clock: any Clock

    /// - Parameter folder: an embedded database to open instead of the cluster of `settings`.
    init(
        _ name: String,
        _ settings: ClientSettings,
        embedded folder: String? = nil,
        consistency: Consistency,
        clock: any Clock
    ) async throws(ImportError) {
        (self.name, self.consistency, self.clock) = (name, consistency, clock)
        user = settings.security.credentials?.user
        do {
            if let folder {
                connection = .embedded(try await EmbeddedDatabase(folder: folder))
            } else {
                connection = .cluster(try await ClusterClient.connect(settings))
            }
        } catch {
            throw .failure("\(name): \(error)")
        }
    }

    var nodeIDs: Set<NodeID> { if case .cluster(let client) = connection { client.nodeIDs } else { [] } }

    func page(_ text: String, _ parameters: QueryParameters) async throws(ImportError) -> RowsResult {
        var parameters = parameters
        return try await page(text, shrinking: &parameters)
    }

    /// Lowers the page size until the cluster serves the page. Cassandra fails one that passes too many tombstones or bytes.
    func page(_ text: String, shrinking parameters: inout QueryParameters) async throws(ImportError) -> RowsResult {
        while !Interruption.bySignal.isRequested {
            do { return try await connection.page(text, parameters) } catch {
                switch (error.serverError?.kind, parameters.pageSize ?? 1) {
                case (.readFailure, 2...), (.readTimeout, 2...): parameters.pageSize = parameters.pageSize.map { max(1, $0 / 4) }
                default:
                    let table = text.firstMatch(of: #/ FROM (\S+)/#)?.1 ?? ""
                    let advice = table.hasPrefix("system_auth.") ? "; --no-users leaves out roles and grants" : ""
                    throw .failure("cannot read \(table) in \(name): \(error.message)\(advice)")
                }
            }
        }
        throw .interrupted("stopped; the same command resumes")
    }

    /// Passes all pages of a statement to `body`.
    func forEachPage(of text: String, values: [[UInt8]] = [], _ body: (RowsResult) throws -> Void) async throws {
        var parameters = QueryParameters(consistency: consistency, values: BoundValues(values), pageSize: 5000)
        repeat {
            let page = try await page(text, shrinking: &parameters)
            try body(page)
            parameters.pagingState = page.metadata.pagingState
        } while parameters.pagingState != nil
    }

    /// The rows of a system table that differs from node to node.
    func recordsOfEachNode(of table: String) async throws -> [[Record]] {
        guard case .cluster(let client) = connection else { return [try await records(of: table)] }
        return try await client.rowsOfEachNode("SELECT * FROM \(table)").map(Self.records)
    }

    /// All rows of a system table, with whatever columns this version has.
    func records(of table: String, at level: Consistency = .one) async throws(ImportError) -> [Record] {
        var parameters = QueryParameters(consistency: level, pageSize: 1000)
        var records: [Record] = []
        repeat {
            let rows = try await page("SELECT * FROM \(table)", parameters)
            records += Self.records(in: rows)
            parameters.pagingState = rows.metadata.pagingState
        } while parameters.pagingState != nil
        return records
    }

    private static func records(in rows: RowsResult) -> [Record] {
        let columns = rows.metadata.columns.columns
        return rows.arrays.map { row in Record(cells: Dictionary(zip(columns, row).map { ($0.name, ($0.type, $1)) }) { $1 }) }
    }
}
