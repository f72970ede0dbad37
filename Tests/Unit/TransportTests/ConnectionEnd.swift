// SPDX-License-Identifier: Apache-2.0

@testable import Reactor
@testable import SteppedNetwork

/// The ways in which the connection of a client with unread answers can end.
enum ConnectionEnd: CaseIterable {
    case clientReadsAll
    case clientResets
    case clientStalls
    case serverCloses

    func happen(to client: RawPeer) throws {
        switch self {
        case .clientReadsAll:
            client.closeOutput()
            client.allow(.max)
        case .clientResets:
            client.linkSocket.sendAllowance = .max
            try client.reset()
        case .clientStalls: client.stepped.advance(seconds: 61)
        case .serverCloses: client.link.close()
        }
        try client.stepped.settle { client.link.delegate == nil }
        // No timer that is left may return anything again.
        client.stepped.advance(seconds: 3600)
    }
}
