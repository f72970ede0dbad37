// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Client
internal import Model

/// How a session spreads its requests over the nodes.
public struct TholosLoadBalancing: Sendable {
    /// Chooses among the replicas of a request's partition, or among all nodes if the partition is unknown.
    ///
    /// Weights are positive numbers by the IP address at which clients reach a node. A node without one has its number of shards.
    public struct Strategy: Sendable, Equatable {
        fileprivate let kind: RoutingStrategy
        fileprivate var weights: [String: Double] = [:]

        /// Of two random nodes, the one with the lower product of latency and requests in flight.
        public static let powerOfTwoChoices: Strategy = Strategy(kind: .powerOfTwoChoices)
        /// Each node in turn.
        public static let roundRobin: Strategy = Strategy(kind: .roundRobin)
        /// The node with the fewest unanswered requests of this session.
        public static let leastInFlight: Strategy = Strategy(kind: .leastInFlight)
        /// Any node.
        public static let random: Strategy = Strategy(kind: .random)
        /// A fixed node, chosen by the client's and the nodes' addresses.
        public static let addressHash: Strategy = Strategy(kind: .addressHash)

        /// Each node in turn, in proportion to its weight.
        public static func weightedRoundRobin(_ weights: [String: Double] = [:]) -> Strategy {
            Strategy(kind: .weightedRoundRobin, weights: weights)
        }

        /// The node with the fewest unanswered requests of this session for its weight.
        public static func weightedLeastInFlight(_ weights: [String: Double] = [:]) -> Strategy {
            Strategy(kind: .weightedLeastInFlight, weights: weights)
        }
    }

    /// How a node is chosen.
    public var strategy: Strategy
    /// Only its nodes get requests; nil for the data center of the first host that answers.
    public var dataCenter: String?

    /// Creates a policy; see the properties.
    public init(strategy: Strategy = .powerOfTwoChoices, dataCenter: String? = nil) {
        self.strategy = strategy
        self.dataCenter = dataCenter
    }

    func routing() throws(TholosError) -> RoutingSettings {
        var routing: RoutingSettings = RoutingSettings()
        (routing.strategy, routing.dataCenter) = (strategy.kind, dataCenter)
        for (host, weight) in strategy.weights {
            guard let address = InetText.parse(ArraySlice(host.utf8))?.withView({ InetText.text($0) }) else {
                throw TholosError(.invalidArgument, "weights: expected a node's IP address, got \(host.debugDescription)")
            }
            guard (0.001...1_000_000).contains(weight) else {
                throw TholosError(.invalidArgument, "the weight of \(host): expected 0.001 to 1000000, got \(weight)")
            }
            routing.weights[address] = weight
        }
        return routing
    }
}
