// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import CQLProtocol
internal import ControlPlane
internal import Node
import Transport

/// What concerns this node's CQL clients.
extension NodeCommand {
    static let clientCommands = [
        NodeCommand("statusbinary", .look, "Show whether the CQL port is open.") { (_, context) throws(AdminFailure) in
            status(context)
        },
        NodeCommand(
            "disablebinary",
            .change,
            "Close the CQL and document ports and their connections.",
            [.init("force", .flag, "Do not wait for requests in flight.")]
        ) { (arguments, context) throws(AdminFailure) in
            let isForced = arguments.flag("force", default: false)
            return try serve(context, false, await context.clients.close(isForced: isForced))
        },
        NodeCommand("enablebinary", .change, "Open the CQL and document ports.") { (_, context) throws(AdminFailure) in
            try serve(context, true, await context.clients.open())
        },
        NodeCommand("clientstats", .look, "Show the connections of CQL clients.") { (_, context) throws(AdminFailure) in
            ClientStatistics(connections: await context.clients.connections())
        },
    ]

    private static func status(_ context: AdminContext) -> TransportStatus {
        TransportStatus(isRunning: context.clients.count != nil)
    }

    /// Tells the other nodes whether this one serves clients now.
    ///
    /// - Parameter failure: what has kept it from changing that.
    private static func serve(
        _ context: AdminContext,
        _ isServing: Bool,
        _ failure: (any Error)?
    ) throws(AdminFailure) -> TransportStatus {
        if let failure { throw AdminFailure(.failed, "\(failure)") }
        context.node.member?.note(isServing: isServing)
        return status(context)
    }
}

extension ServedClients {
    func connections() async -> [ClientStatistics.Connection] { await facts().flatMap(\.connections).map { .init($0) } }
}

extension ClientStatistics.Connection {
    fileprivate init(_ facts: CQLConnectionFacts) {
        self.init(
            address: facts.connection.remoteAddress,
            shard: facts.connection.shard,
            protocolVersion: Int(facts.connection.version.rawValue),
            keyspace: facts.connection.keyspace,
            requests: facts.requestCount,
            inWork: facts.inWorkCount,
            options: facts.connection.options
        )
        user = facts.connection.user
        tls = facts.tlsVersion
    }
}
