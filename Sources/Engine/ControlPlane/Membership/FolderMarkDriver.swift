// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Runs `FolderMarks` with gossip and the file `DATA/cluster/mark`, whose format is in docs/internals/formats/node.md.
struct FolderMarkDriver {
    private static let version: UInt8 = 1
    /// The rounds of gossip from one mark to the next. A copy that is younger than that goes unnoticed.
    private static let roundsPerMark: Int = 20

    private var marks: FolderMarks
    private var roundsLeft: Int = 0

    init(_ node: Node) {
        var found: UInt64 = 0
        let failure: String? = Self.file(node).read { (reader: inout ByteReader) throws(MalformedBytes) in
            guard try reader.readByte() == Self.version else { throw MalformedBytes(offset: 0, expected: "format 1") }
            found = try reader.readBigEndian()
        }
        // A damaged file says nothing about the folder's age. The clock gives a mark above all that were counted.
        marks = FolderMarks(
            runID: UInt32(truncatingIfNeeded: node.environment.clock.microsecondsSinceEpoch()),
            found: failure == nil ? found : Self.seconds(node)
        )
    }

    var ownText: String { marks.own.text }

    /// Call it in each round of gossip.
    mutating func tick(_ node: Node, _ gossiper: Gossiper) {
        roundsLeft -= 1
        if roundsLeft <= 0 { advance(node, gossiper) }
    }

    /// Without a peer that could object, an old copy would catch up. A drained folder takes no writes, so its copies are current.
    mutating func advance(_ node: Node, _ gossiper: Gossiper) {
        guard node.isEnabled(.folderMarks), gossiper.live.count > 1, !node.isDrained else { return }
        roundsLeft = Self.roundsPerMark
        let next: UInt64 = marks.nextMark
        if store(next, node) { marks.noteDurable(next) }
    }

    mutating func reminders(_ gossiper: Gossiper) -> String {
        let peers: [EndpointState] = gossiper.states.filter { $0.id != gossiper.own.id }
        return marks.reminders(
            for: peers.map {
                FolderMarks.Peer(id: $0.id, run: $0[.folderMark], reminders: $0[.peerMarks], isAlive: gossiper.isAlive($0.id))
            }
        )
    }

    /// The address of a peer that has known a later state of this member's folder.
    func witnessOfLaterFolder(_ gossiper: Gossiper) -> NodeAddress? {
        gossiper.states.first { $0[.peerMarks].map { !$0.isEmpty && marks.isOutdated(gossiper.own.id, by: $0) } ?? false }?.address
    }

    /// Takes back this run's marks, with which the next start would take an old folder for a current one.
    mutating func retract(_ node: Node) {
        _ = store(marks.own.first, node)
        marks = FolderMarks(runID: marks.own.id, found: marks.own.first)
    }

    private func store(_ mark: UInt64, _ node: Node) -> Bool {
        var writer: ByteWriter = ByteWriter(capacity: 9)
        writer.append(Self.version)
        writer.appendBigEndian(mark)
        return Self.file(node).write(writer.view) == nil
    }

    private static func file(_ node: Node) -> CheckedFile {
        CheckedFile("\(node.options.dataDirectory)/cluster/mark", node.environment.fileSystem)
    }

    private static func seconds(_ node: Node) -> UInt64 { UInt64(max(node.environment.clock.secondsSinceEpoch(), 0)) }
}

extension ClusterMember {
    /// Stops serving clients and other nodes until the process ends.
    func refuseOldFolder(witness: NodeAddress) {
        discovery.hasOldFolder = true
        withdraw(
            .oldFolder,
            "This node serves no clients: it was started from an older copy of its data folder, since the node at \(witness) has known"
                + " a later state. It would forget writes and promises. Stop it, and start it with its current folder or an empty"
                + " one. See 'An old copy of a folder' in docs/troubleshooting.md"
        )
    }
}

extension GossipEvent {
    /// Whether some run of a peer may have ended.
    var endsRun: Bool {
        switch self {
        case .down, .shutdown, .restarted: true
        case .alive, .joined, .changed, .refused, .generationRaised: false
        }
    }
}
