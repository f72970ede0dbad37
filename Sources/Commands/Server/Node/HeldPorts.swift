// SPDX-License-Identifier: Apache-2.0

import Transport

/// The ports for clients and operators, kept from the first moment of a start: a node that joins needs them after hours, and
/// would only then fail at one that is taken.
struct HeldPorts {
    /// That for all clients, and the one where a client's own port chooses the shard.
    private let clients: [HeldPort]
    /// Nil if it is switched off.
    private let admin: HeldPort?

    /// - Throws: `TransportError` when one can't be had.
    init(_ configuration: Configuration) throws(TransportError) {
        let host = HostName.addressText(of: configuration.rpcAddress)
        var clients = [try HeldPort(host: host, port: configuration.nativeTransportPort, for: "CQL")]
        let shardAware = configuration.nativeTransportPortShardAware
        if shardAware > 0 { clients.append(try HeldPort(host: host, port: shardAware, for: "CQL")) }
        // The default port is optional, and is tried last: another of this node's listeners may be configured to have it.
        if configuration.documentPort.isExplicit, configuration.documentPort.number > 0 {
            do throws(TransportError) {
                let port = configuration.documentPort.number
                clients.append(try HeldPort(host: configuration.documentHost, port: port, for: "documents"))
            } catch {
                throw DocumentListener.explained(error)
            }
        }
        self.clients = clients
        guard let port = configuration.wantedAdminPort else {
            admin = nil
            return
        }
        do throws(TransportError) {
            admin = try HeldPort(host: configuration.adminHost, port: port, for: "tholos admin")
        } catch {
            throw TransportError("\(error); choose another port with --admin-port, or 0 to disable it")
        }
    }

    /// Gives up those for clients, who are served from now on.
    func releaseClients() { for port in clients { port.release() } }

    /// Gives up that for operators.
    func releaseAdmin() { admin?.release() }
}

extension Configuration {
    /// The port for operators, 0 for any; nil if it is switched off.
    var wantedAdminPort: Int? { choosesAdminPort ? 0 : adminPort > 0 ? adminPort : nil }
}
