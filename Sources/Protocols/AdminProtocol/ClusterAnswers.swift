// SPDX-License-Identifier: Apache-2.0

// What the commands that concern several nodes answer.

/// Of `gossipinfo`.
package struct GossipFacts: Codable, Sendable, Equatable {
    package struct Value: Codable, Sendable, Equatable {
        package var name: String
        package var version: Int
        package var text: String

        package init(name: String, version: Int, text: String) {
            self.name = name
            self.version = version
            self.text = text
        }
    }

    package struct Node: Codable, Sendable, Equatable {
        package var address: String
        package var isAlive: Bool
        package var generation: Int
        package var heartbeat: Int
        package var values: [Value]

        package init(
            address: String,
            isAlive: Bool,
            generation: Int,
            heartbeat: Int,
            values: [Value]
        ) {
            self.address = address
            self.isAlive = isAlive
            self.generation = generation
            self.heartbeat = heartbeat
            self.values = values
        }
    }

    package var nodes: [Node]

    package init(nodes: [Node]) { self.nodes = nodes }
}

/// Of `decommission`, `move` and `abort`.
package struct MembershipChange: Codable, Sendable, Equatable {
    /// The node that was changed.
    package var hostId: String
    package var milliseconds: Int
    /// Of `resetvoters`; nil if there are none.
    package var warnings: [String]?

    package init(hostId: String, milliseconds: Int) {
        self.hostId = hostId
        self.milliseconds = milliseconds
    }
}

/// Of `removenode`.
package struct RemovalFacts: Codable, Sendable, Equatable {
    /// A node that was given up for lost and is still to leave.
    package struct Removal: Codable, Sendable, Equatable {
        package var hostId: String
        package var address: String
        package var rangesDone: Int
        package var rangesTotal: Int
        /// The addresses of those who get its rows and don't have all.
        package var missing: [String]

        package init(hostId: String, address: String, rangesDone: Int, rangesTotal: Int, missing: [String]) {
            self.hostId = hostId
            self.address = address
            self.rangesDone = rangesDone
            self.rangesTotal = rangesTotal
            self.missing = missing
        }
    }

    /// Those that were under way when it was asked for their status, or to force them.
    package var removals: [Removal] = []
    /// The node that was removed; nil if it was asked for the status.
    package var hostId: String?
    /// All that were removed, if several were named.
    package var hostIds: [String]?
    /// The addresses of the nodes that are down, and whose rows a running removal may need; nil if there are none.
    package var downNodes: [String]?
    /// Nil if there are none.
    package var warnings: [String]?
    /// The keyspaces of which it had the only replica of some ranges; nil if there are none.
    package var lostKeyspaces: [String]?
    package var milliseconds = 0

    package init() {}
}

/// Of `repair`.
package struct RepairFacts: Codable, Sendable, Equatable {
    /// A range of one table each.
    package var ranges: Int
    /// The bytes that replicas lacked and got.
    package var repairedBytes: Int
    /// The bytes of rows that other replicas sent, since digests of their stretches differed.
    package var comparedBytes: Int
    /// The stretches of rows that were compared: what hasn't changed since an earlier repair is passed over.
    package var stretches = 0
    /// The addresses of the keyspace's replicas, if this node is none of them.
    package var otherReplicas: [String]?
    package var milliseconds: Int

    package init(ranges: Int, repairedBytes: Int, comparedBytes: Int, milliseconds: Int) {
        self.ranges = ranges
        self.repairedBytes = repairedBytes
        self.comparedBytes = comparedBytes
        self.milliseconds = milliseconds
    }
}

/// Of `repair_admin`: the repairs that the node runs, or those that it has been told to end.
package struct RepairSessions: Codable, Sendable, Equatable {
    package struct Session: Codable, Sendable, Equatable {
        /// Counted since the node's start.
        package var id: Int
        /// `repair` or `scheduled repair`.
        package var purpose: String
        /// Whether it is about to end.
        package var isCancelled = false
        package var tablesDone = 0
        package var tablesTotal = 0
        package var rangesDone = 0
        package var rangesTotal = 0
        /// Since it began.
        package var seconds = 0

        package init(id: Int, purpose: String) {
            self.id = id
            self.purpose = purpose
        }
    }

    /// The first one first.
    package var sessions: [Session]

    package init(sessions: [Session]) { self.sessions = sessions }
}

/// Of `rebuild`.
package struct RebuildFacts: Codable, Sendable, Equatable {
    /// A range of one table each.
    package var ranges: Int
    /// The bytes of the rows that were fetched.
    package var bytes: Int
    package var milliseconds: Int

    package init(ranges: Int, bytes: Int, milliseconds: Int) {
        self.ranges = ranges
        self.bytes = bytes
        self.milliseconds = milliseconds
    }
}

/// Of the commands that change how hints are kept and delivered, and of those that ask for it.
package struct HandoffFacts: Codable, Sendable, Equatable {
    package var isEnabled: Bool
    package var isPaused: Bool
    /// How long a node may be away.
    package var windowMilliseconds: Int
    /// Bytes a second; 0 without a bound.
    package var throttle: Int

    package init(isEnabled: Bool, isPaused: Bool, windowMilliseconds: Int, throttle: Int) {
        self.isEnabled = isEnabled
        self.isPaused = isPaused
        self.windowMilliseconds = windowMilliseconds
        self.throttle = throttle
    }
}

/// Of `listpendinghints`, and of `truncatehints`: what was thrown away.
package struct PendingHints: Codable, Sendable, Equatable {
    package struct Node: Codable, Sendable, Equatable {
        package var hostId: String
        /// What is known of where it stands; empty for one that has left.
        package var address = ""
        package var rack = ""
        package var dataCenter = ""
        package var isUp = false
        package var bytes: Int
        package var files: Int

        package init(hostId: String, bytes: Int, files: Int) {
            self.hostId = hostId
            self.bytes = bytes
            self.files = files
        }
    }

    package var nodes: [Node]

    package init(nodes: [Node]) { self.nodes = nodes }
}

/// Of `reloadssl`.
package struct CertificateFacts: Codable, Sendable, Equatable {
    /// Whether the files had changed since they were last read.
    package var areNew: Bool
    /// Why peers may refuse the certificates in use; nil if there is no reason.
    package var warnings: [String]?

    package init(areNew: Bool) { self.areNew = areNew }
}

/// Of `status`: the data that one node receives for a join, a removal, a move, a rebuild or a change of replication.
package struct StreamFacts: Codable, Sendable, Equatable {
    package var purpose: String
    /// Its address.
    package var receiver: String
    package var bytes: Int = 0
    package var remainingBytes: Int = 0
    package var bytesPerSecond: Int = 0
    /// Absent until there is an estimate.
    package var secondsLeft: Int?
    /// Whether it waits for room on the receiver's disk.
    package var isPaused: Bool = false

    package init(purpose: String, receiver: String) {
        self.purpose = purpose
        self.receiver = receiver
    }
}

/// Of `netstats`.
package struct NetworkFacts: Codable, Sendable, Equatable {
    /// Data on its way for a purpose: `join`, `decommission`, `repair` …
    package struct Transfer: Codable, Sendable, Equatable {
        package var purpose: String
        package var tablesDone = 0
        package var tablesTotal = 0
        package var rangesDone: Int
        package var rangesTotal: Int
        /// Of rows.
        package var bytes: Int
        /// Of SSTables that come whole, before the rows that they lack.
        package var fileBytes = 0
        package var fileBytesTotal = 0
        package var bytesPerSecond = 0
        /// If it goes on as up to now; nil as long as nothing tells that.
        package var secondsLeft: Int?

        package init(purpose: String, rangesDone: Int, rangesTotal: Int, bytes: Int) {
            self.purpose = purpose
            self.rangesDone = rangesDone
            self.rangesTotal = rangesTotal
            self.bytes = bytes
        }
    }

    /// What is kept for a node that is away.
    package struct Hints: Codable, Sendable, Equatable {
        package var hostId: String
        package var bytes: Int

        package init(hostId: String, bytes: Int) {
            self.hostId = hostId
            self.bytes = bytes
        }
    }

    /// `STARTING`, `JOINING`, `NORMAL`, `MOVING`, `LEAVING`, `DECOMMISSIONED` or `DRAINED`.
    package var mode = "NORMAL"
    /// What stands in the way of the node's next step, as of a join; nil if nothing does.
    package var waitsFor: String?
    package var transfers: [Transfer] = []
    package var hints: [Hints] = []
    package var hintsKept = 0
    package var hintsRefused = 0
    /// Ranges of tables that scheduled repairs have proven in sync since the start, couldn't, and are late with.
    package var repairsDone = 0
    package var repairsFailed = 0
    package var repairsOverdue = 0
    /// Reads that have asked another replica since those that they had asked were slow.
    package var speculativeReads = 0
    /// Requests of other nodes that came to their turn when nobody waited for them any more.
    package var droppedRequests = 0
    package var hintsDelivered = 0

    package init() {}
}
