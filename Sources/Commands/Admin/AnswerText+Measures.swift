// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import TextFormat

/// Answers about how much the node has to do, and how long that takes.
extension AnswerText {
    /// - Parameters:
    ///   - listsAll: whether each connection is told of.
    ///   - withOptions: whether it is told what the drivers have said of themselves.
    static func clientstats(_ answer: ClientStatistics, listsAll: Bool, withOptions: Bool) -> String {
        var text = ""
        if listsAll || withOptions { text = connections(answer, withOptions: withOptions) + "\n" }
        text += "Total connected clients: \(answer.connections.count)\n\n"
        var users = TextTable(["User", "Connections"])
        let byUser = Dictionary(grouping: answer.connections) { $0.user ?? "anonymous" }
        for (user, own) in byUser.sorted(by: { $0.key < $1.key }) { users.add([user, String(own.count)]) }
        return text + users.text(gap: 1)
    }

    private static func connections(_ answer: ClientStatistics, withOptions: Bool) -> String {
        var names = [
            "Address", "SSL", "Cipher", "Protocol", "Version", "User", "Keyspace", "Requests", "Driver-Name",
            "Driver-Version",
        ]
        if withOptions { names.append("Client-Options") }
        var table = TextTable(names)
        for connection in answer.connections {
            var cells = ["/" + connection.address, String(connection.tls != nil), "undefined", connection.tls ?? "undefined"]
            cells += [String(connection.protocolVersion), connection.user ?? "anonymous", connection.keyspace ?? ""]
            cells.append(String(connection.requests))
            cells += ["DRIVER_NAME", "DRIVER_VERSION"].map { connection.options[$0] ?? "undefined" }
            if withOptions {
                let options = connection.options.sorted { $0.key < $1.key }.map { "\($0.key)=\($0.value)" }
                cells.append("{" + options.joined(separator: ", ") + "}")
            }
            table.add(cells)
        }
        return table.text(gap: 1)
    }

    static func proxyhistograms(_ answer: RequestTimes) -> String {
        let times = [
            ("Read Latency", answer.read), ("Write Latency", answer.write), ("Range Latency", answer.range),
            ("CAS Read Latency", answer.serialRead), ("CAS Write Latency", answer.conditionalWrite),
        ]
        let columns = times.map { Column(name: $0.0, unit: "(micros)", places: 2, numbers: $0.1) }
        return "proxy histograms\n" + percentiles(columns, width: 19) + "\n"
    }

    static func tablehistograms(_ answer: TablePercentiles) -> String {
        answer.tables.map { table in
            let columns = [
                Column(name: "Read Latency", unit: "(micros)", places: 2, numbers: table.read),
                Column(name: "Write Latency", unit: "(micros)", places: 2, numbers: table.write),
                Column(name: "SSTables", unit: "", places: 2, numbers: table.sstables),
                Column(name: "Partition Size", unit: "(bytes)", places: 0, numbers: table.partitionBytes),
                Column(name: "Row Count", unit: "", places: 0, numbers: table.partitionRows),
            ]
            return "\(table.keyspace)/\(table.name) histograms\n" + percentiles(columns, width: 18) + "\n"
        }.joined()
    }

    private struct Column {
        let name: String
        let unit: String
        let places: Int
        let numbers: Percentiles
    }

    /// Percentiles under each other, with numbers at the right ends of their columns.
    private static func percentiles(_ columns: [Column], width: Int) -> String {
        func line(_ head: String, _ cells: [String]) -> String {
            var line = head + String(repeating: " ", count: 10 - head.count)
            for cell in cells { line += String(repeating: " ", count: max(width - cell.count, 1)) + cell }
            while line.hasSuffix(" ") { line.removeLast() }
            return line + "\n"
        }
        let rows: [(String, KeyPath<Percentiles, Double>)] = [
            ("50%", \.p50), ("75%", \.p75), ("95%", \.p95), ("98%", \.p98), ("99%", \.p99), ("Min", \.min),
            ("Max", \.max),
        ]
        var text = line("Percentile", columns.map(\.name)) + line("", columns.map(\.unit))
        for (name, percentile) in rows {
            text += line(name, columns.map { decimal($0.numbers[keyPath: percentile], places: $0.places) })
        }
        return text
    }

    static func tpstats(_ answer: PoolStatistics) -> String {
        func text(_ number: Int?) -> String { number.map { String($0) } ?? "N/A" }
        var pools = TextTable(["Pool Name", "Active", "Pending", "Completed", "Blocked", "All time blocked"])
        for pool in answer.pools {
            let numbers = [pool.active, pool.pending, pool.completed, pool.blocked, pool.blockedTotal]
            pools.add([pool.name] + numbers.map(text))
        }
        var dropped = TextTable(["Message type", "Dropped"])
        for entry in answer.dropped { dropped.add([entry.message, String(entry.count)]) }
        return pools.text(gap: 1) + "\n" + dropped.text(gap: 1)
    }

    /// What nodetool's `-F json` prints; what isn't known is left out.
    static func tpstatsJSON(_ answer: PoolStatistics) -> String {
        var pools: [String: NodetoolValue] = [:]
        for pool in answer.pools {
            let numbers = [
                ("ActiveTasks", pool.active), ("PendingTasks", pool.pending), ("CompletedTasks", pool.completed),
                ("CurrentlyBlockedTasks", pool.blocked), ("TotalBlockedTasks", pool.blockedTotal),
            ]
            var values: [String: NodetoolValue] = [:]
            for (name, number) in numbers { values[name] = number.map { .count($0) } }
            pools[pool.name] = .group(values)
        }
        var dropped: [String: NodetoolValue] = [:]
        for entry in answer.dropped { dropped[entry.message] = .count(entry.count) }
        return NodetoolValue.json(["ThreadPools": .group(pools), "DroppedMessage": .group(dropped)])
    }
}
