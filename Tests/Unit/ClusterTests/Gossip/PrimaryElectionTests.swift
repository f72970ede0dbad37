// SPDX-License-Identifier: Apache-2.0

import Cluster
import Model
import Testing

@Suite struct PrimaryElectionTests {
    /// Nodes whose gossip arrives after one step, and whose clocks stand still.
    private struct World {
        let ids: [NodeID] = (1...3).map { NodeID(UUID(high: 0, low: $0)) }
        var nodes: [PrimaryElection] = []
        var down: Set<Int> = []
        var withdrawn: Set<Int> = []
        var cutLink: Set<Int> = []
        var priorities = [0, 0, 0]

        init() {
            nodes = ids.indices.map(started)
            settle()
        }

        func started(_ index: Int) -> PrimaryElection {
            PrimaryElection(id: ids[index], own: ReplicaSetMember(setName: "rs0", address: "n\(index)"))
        }

        mutating func settle(steps: Int = 10) {
            for _ in 0..<steps {
                let gossip: [ReplicaSetMember] = nodes.compactMap { ReplicaSetMember(gossipText: $0.own.gossipText) }
                for index in ids.indices where !down.contains(index) {
                    let peers: [PrimaryElection.Peer] = ids.indices.filter { $0 != index }.map { other in
                        .init(
                            id: ids[other],
                            member: gossip[other],
                            isReachable: !down.contains(other) && cutLink != [index, other],
                            priority: priorities[other]
                        )
                    }
                    nodes[index].step(peers: peers, isEligible: !withdrawn.contains(index), priority: priorities[index], now: 1)
                }
            }
        }

        var primaries: [Int] { ids.indices.filter { !down.contains($0) && nodes[$0].own.role == .primary } }
        var term: Int64 { nodes[primaries.first ?? 0].own.term }
    }

    @Test func eachFailoverTakesAHigherTermAndARestartedNodeFollows() throws {
        var world: World = World()
        for _ in 0..<4 {
            let (former, term): (Int, Int64) = (try #require(world.primaries.first), world.term)
            world.down = [former]
            world.settle()
            let primaries: [Int] = world.primaries
            #expect(primaries.count == 1 && world.term > term)
            world.nodes[former] = world.started(former)
            world.down = []
            world.settle()
            #expect(world.primaries == primaries)
            #expect(Set(world.nodes.map(\.primary)).count == 1)
        }
    }

    @Test func aPrimaryThatWithdrawsIsReplaced() throws {
        var world: World = World()
        let former: Int = try #require(world.primaries.first)
        world.withdrawn = [former]
        world.settle()
        #expect(world.primaries.count == 1 && world.primaries != [former])
    }

    @Test func theSideWithMostReplicasKeepsThePrimaryAndGetsItBack() {
        var world = World()
        world.priorities = [1, 2, 2]
        world.settle()
        #expect(world.primaries == [0])
        world.settle(steps: PrimaryElection.takeoverSteps)
        #expect(world.primaries == [1])
        for (withdrawn, primary) in [([1], 2), ([], 2), ([1, 2], 0), ([1], 2)] {
            world.withdrawn = Set(withdrawn)
            world.settle(steps: 2 * PrimaryElection.takeoverSteps)
            #expect(world.primaries == [primary])
        }
    }

    @Test func oneBrokenLinkCausesNoElection() throws {
        var world: World = World()
        let (primary, term): (Int, Int64) = (try #require(world.primaries.first), world.term)
        world.cutLink = [primary, (primary + 1) % 3]
        world.settle()
        #expect(world.primaries == [primary] && world.term == term)
    }
}
