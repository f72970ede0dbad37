// SPDX-License-Identifier: Apache-2.0

internal import AdminProtocol
internal import Bytes
internal import CQLProtocol
internal import Environment
internal import Model
internal import Node

/// The table `system_views.clients`, whose rows all shards must report.
enum ConnectedClients {
    static func isTable(_ table: TableSchema) -> Bool { table.keyspace == "system_views" && table.name == "clients" }

    static func read(
        _ request: SelectRequest,
        _ processor: QueryProcessor,
        _ origin: StatementOrigin,
        _ completion: @escaping QueryProcessor.Completion
    ) {
        Task(executorPreference: (origin.shard ?? processor.node.shards[0]).executor) {
            let connections: [ClientStatistics.Connection] = await processor.system.clients()
            var rows: VirtualRows = VirtualRows(request.plan.table, within: request.pieces.map(\.bounds))
            for row in connections.compactMap(row(of:)) { rows.append(row) }
            do throws(CQLError) {
                try SelectExecution(
                    request,
                    question: nil,
                    of: processor,
                    virtual: rows.memtable(),
                    origin: origin,
                    completion: completion
                )
                .start()
            } catch {
                completion(StatementOutcome(.failure(error)))
            }
        }
    }

    /// Nil for a connection without an IP address.
    private static func row(of connection: ClientStatistics.Connection) -> VirtualRows.Row? {
        guard let colon = connection.address.lastIndex(of: ":"), let port = Int32(connection.address[colon...].dropFirst()),
            case let host = connection.address[..<colon].filter({ $0 != "[" && $0 != "]" }),
            let address = try? ExpressionCompiler.constant(
                Literal(.string, host, at: SourcePosition(line: 1, column: 0)),
                .inet,
                "address"
            )
        else { return nil }
        let options: [(key: [UInt8], value: [UInt8])] = connection.options.map { (ValueCoding.text($0), ValueCoding.text($1)) }
        var row: VirtualRows.Row = [
            "address": address, "port": ValueCoding.int32(port), "hostname": ValueCoding.text(host),
            "client_options": ValueCoding.map(options.sorted { $0.key.lexicographicallyPrecedes($1.key) }),
            "connection_stage": ValueCoding.text(options.isEmpty ? "established" : "ready"),
            "protocol_version": ValueCoding.int32(Int32(connection.protocolVersion)),
            "request_count": ValueCoding.int64(Int64(connection.requests)),
            "ssl_enabled": ValueCoding.boolean(connection.tls != nil),
            "username": ValueCoding.text(connection.user ?? "anonymous"),
        ]
        row["driver_name"] = connection.options["DRIVER_NAME"].map(ValueCoding.text)
        row["driver_version"] = connection.options["DRIVER_VERSION"].map(ValueCoding.text)
        row["keyspace_name"] = connection.keyspace.map(ValueCoding.text)
        row["ssl_protocol"] = connection.tls.map(ValueCoding.text)
        return row
    }
}
