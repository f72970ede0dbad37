// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import TextFormat

extension AnswerText {
    static func gossipinfo(_ answer: GossipFacts) -> String {
        var text = ""
        for node in answer.nodes {
            text += "/\(host(node.address))\n"
            text += "  generation:\(node.generation)\n  heartbeat:\(node.heartbeat)\n  alive:\(node.isAlive)\n"
            for value in node.values { text += "  \(value.name):\(value.version):\(value.text)\n" }
        }
        return text
    }

    /// An address without its port: scripts look for the line of a node.
    private static func host(_ address: String) -> String {
        guard let colon = address.lastIndex(of: ":") else { return address }
        let host = String(address[..<colon])
        return host.filter { $0 != "[" && $0 != "]" }
    }

    static func netstats(_ answer: NetworkFacts) -> String {
        var text = "Mode: \(answer.mode)\n"
        if let reason = answer.waitsFor { text += "Waiting: \(reason)\n" }
        if answer.transfers.isEmpty { text += "Not sending any streams.\n" }
        for transfer in answer.transfers {
            text += "\(transfer.purpose): \(transfer.tablesDone) of \(transfer.tablesTotal) tables,"
                + " \(transfer.rangesDone) of \(transfer.rangesTotal) ranges; \(size(transfer.bytes)) of rows"
            if transfer.fileBytesTotal > 0 {
                text += ", \(size(transfer.fileBytes)) of \(size(transfer.fileBytesTotal)) of SSTables"
            }
            text += "; \(size(transfer.bytesPerSecond))/s"
            text += transfer.secondsLeft.map { ", about \($0) s left\n" } ?? "\n"
        }
        text += "Hints: \(answer.hintsKept) kept, \(answer.hintsDelivered) delivered,"
            + " \(answer.hintsRefused) refused\n"
        for hints in answer.hints { text += "  for \(hints.hostId): \(size(hints.bytes))\n" }
        text += "Scheduled repairs: \(answer.repairsDone) ranges done, \(answer.repairsFailed) failed,"
            + " \(answer.repairsOverdue) overdue\n"
        text += "Speculative reads: \(answer.speculativeReads)\n"
        text += "Dropped requests: \(answer.droppedRequests)\n"
        return text
    }

    static func handoff(_ answer: HandoffFacts) -> String {
        let bound = answer.throttle == 0 ? "" : ", at most \(size(answer.throttle))/s"
        return "Hinted handoff is \(answer.isEnabled ? "" : "not ")running\n"
            + "Delivery is \(answer.isPaused ? "paused" : "running\(bound)")\n"
    }

    static func listpendinghints(_ answer: PendingHints) -> String {
        guard !answer.nodes.isEmpty else { return "This node does not have any pending hints\n" }
        var table = TextTable(["Host ID", "Address", "Rack", "DC", "Status", "Total files", "Total size"])
        for node in answer.nodes {
            table.add([
                node.hostId, node.address, node.rack, node.dataCenter, node.isUp ? "UP" : "DOWN", String(node.files),
                size(node.bytes),
            ])
        }
        return table.text(gap: 1)
    }

    static func truncatehints(_ answer: PendingHints) -> String {
        guard !answer.nodes.isEmpty else { return "There were no hints\n" }
        return answer.nodes.map { node in
            "Deleted \(size(node.bytes)) of hints for \(node.address.isEmpty ? node.hostId : node.address)\n"
        }.joined()
    }

    static func removenode(_ answer: RemovalFacts) -> String {
        guard let id = answer.hostId else { return removals(answer) }
        let missing = Set(answer.removals.flatMap(\.missing)).sorted().joined(separator: ", ")
        let advice = "Some of its rows may be missing on \(missing): run 'tholos admin repair' there\n"
        let losses = (answer.lostKeyspaces ?? []).map {
            "it had the only replica of all or part of \($0), so rows may be lost; restore them from a backup"
        }
        let removed = (answer.hostIds ?? [id]).map { "Removed node \($0) in \(answer.milliseconds) ms\n" }.joined()
        return removed + (missing.isEmpty ? "" : advice) + plan([], warnings: losses + (answer.warnings ?? []))
    }

    private static func removals(_ answer: RemovalFacts) -> String {
        guard !answer.removals.isEmpty else { return "RemovalStatus: No token removals in process.\n" }
        let down = (answer.downNodes ?? []).map { "Node \($0) is down too, and a removal may need its rows: start or remove it.\n" }
        return answer.removals.map { removal -> String in
            let what = "RemovalStatus: Removing node \(removal.hostId) (\(removal.address)): "
            // Before it begins, and when its ranges are handed over.
            guard !removal.missing.isEmpty else { return what + "waiting for other topology changes.\n" }
            return what + "\(removal.rangesDone) of \(removal.rangesTotal) ranges."
                + " Waiting for replication confirmation from [\(removal.missing.joined(separator: ", "))].\n"
        }.joined() + down.joined()
    }

    static func repair(_ answer: RepairFacts) -> String {
        if let replicas = answer.otherReplicas {
            return "Nothing to repair: this node is no replica of the keyspace; run the command on \(list(replicas))\n"
        }
        guard answer.ranges > 0 else { return "Nothing to repair: no other node has these rows\n" }
        let found = answer.repairedBytes == 0
            ? "nothing differed"
            : "\(size(answer.repairedBytes)) repaired, \(size(answer.comparedBytes)) compared"
        return "Repaired \(answer.ranges) ranges in \(answer.milliseconds) ms: \(found)\n"
    }

    static func repairsessions(_ answer: RepairSessions) -> String {
        guard !answer.sessions.isEmpty else { return "no sessions\n" }
        var table = TextTable(["id", "state", "purpose", "tables", "ranges", "seconds"])
        for session in answer.sessions {
            table.add([
                String(session.id), session.isCancelled ? "CANCELLED" : "REPAIRING", session.purpose,
                "\(session.tablesDone) of \(session.tablesTotal)", "\(session.rangesDone) of \(session.rangesTotal)",
                String(session.seconds),
            ])
        }
        return table.text(gap: 2)
    }

    static func rebuild(_ answer: RebuildFacts) -> String {
        "Fetched \(answer.ranges) ranges in \(answer.milliseconds) ms: \(size(answer.bytes))\n"
    }
}
