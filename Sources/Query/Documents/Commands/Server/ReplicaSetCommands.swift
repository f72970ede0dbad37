// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import Model
internal import Node
internal import Synchronization

/// What a node with `document_replica_set` tells drivers and tools about its replica set.
///
/// Members have no log to replay, so each one reports the present as its position.
enum ReplicaSetCommands {
    static let all: [Command] = [
        Command("replSetGetStatus", needs: .monitorNode, isAdminOnly: true, run: status),
        Command("replSetGetConfig", needs: .monitorNode, isAdminOnly: true, run: configuration),
        Command(
            "replSetStepDown",
            needs: .manageNode,
            fields: ["force", "secondaryCatchUpPeriodSecs"],
            isAdminOnly: true,
            run: stepDown
        ),
        Command("replSetInitiate", needs: .manageNode, isAdminOnly: true, isWrite: true) { (invocation) throws(DocumentError) in
            let message: String = "already initialized: the set \(try replicaSet(invocation).name) follows the cluster's members"
            // Set-up scripts go on after an error of this name.
            return ["ok": 0.0, "errmsg": .string(message), "code": 23, "codeName": "AlreadyInitialized"]
        },
    ]

    /// Drivers ignore a primary whose version is below one that they have seen, and take new hosts without a new version.
    private static let setVersion: Value = 1

    /// The fields of `hello`, and of the section `repl` of `serverStatus`.
    ///
    /// - Parameter role: the name of the field that says whether this node is the primary.
    static func description(of set: ReplicaSetStatus, role: String, _ invocation: Invocation) -> Document {
        let isPrimary: Bool = set.primary == set.address
        let (position, date): (Value, Value) = (position(set, invocation), invocation.currentDate)
        var fields: DocumentBuilder = DocumentBuilder(capacity: 512)
        fields.append(contentsOf: [
            role: .bool(isPrimary), "secondary": .bool(!isPrimary), "setName": .string(set.name), "setVersion": setVersion,
            "hosts": .array(set.hosts.map(Value.string)), "me": .string(set.address),
            "lastWrite": ["opTime": position, "lastWriteDate": date, "majorityOpTime": position, "majorityWriteDate": date],
        ])
        fields.append("tags", tags(of: set.address, in: set))
        if let primary = set.primary { fields.append("primary", .string(primary)) }
        if isPrimary { fields.append("electionId", .objectID(ObjectID(seconds: 0x7FFF_FFFF, rest: UInt64(set.term)))) }
        return fields.finish()
    }

    private static func tags(of host: String, in set: ReplicaSetStatus) -> Value {
        set.locations[host].map(ReadPreference.tags) ?? [:]
    }

    private static func position(_ set: ReplicaSetStatus, _ invocation: Invocation) -> Value {
        ["ts": Value(clusterTime: invocation.service.node.clock.now()), "t": .int64(set.term)]
    }

    private static func replicaSet(_ invocation: Invocation) throws(DocumentError) -> ReplicaSetStatus {
        if let set = invocation.service.replicaSet { return set }
        // The mongo shell shows `info` in its prompt.
        throw DocumentError(
            .commandNotFound,
            "a node is no replica set member unless document_replica_set is set; see 'tholos admin status'",
            details: ["info": "mongos"]
        )
    }

    /// No member has to catch up, so it never waits.
    private static func stepDown(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let set = try replicaSet(invocation)
        let arguments = invocation.arguments
        let isForced = try arguments.flag("force") == true
        let asked = try arguments.count("replSetStepDown") ?? 0
        let seconds = asked == 0 ? 60 : asked
        guard seconds <= Int32.max else {
            throw DocumentError(.badValue, "the stepdown period can be \(Int32.max) seconds at most")
        }
        let catchUp = try arguments.count("secondaryCatchUpPeriodSecs") ?? (isForced ? 0 : 10)
        guard seconds >= catchUp else {
            throw DocumentError(
                .badValue,
                "the stepdown period of \(seconds) s must be longer than secondaryCatchUpPeriodSecs, which is \(catchUp)"
            )
        }
        guard set.primary == set.address, let stepDown = invocation.service.stepDownHandler.withLock({ $0 }) else {
            throw DocumentError(10107, "this node is not the primary, so it cannot step down")
        }
        let hasSteppedDown: Bool = await completion { stepDown(UInt64(seconds) * 1_000_000_000, isForced, $0) }
        guard hasSteppedDown else {
            throw DocumentError(.exceededTimeLimit, "no other member can become the primary; pass force: true to step down anyway")
        }
        return Document()
    }

    private static func status(_ invocation: Invocation) throws(DocumentError) -> Document {
        let set: ReplicaSetStatus = try replicaSet(invocation)
        let (position, date): (Value, Value) = (position(set, invocation), invocation.currentDate)
        let uptime: UInt64 = (invocation.service.clock.monotonicNanoseconds() - invocation.service.activity.start) / 1_000_000_000
        let members: [Value] = set.hosts.enumerated().map { index, host in
            let isUp: Bool = !set.unreachable.contains(host)
            let (state, name): (Value, Value) =
                host == set.primary ? (1, "PRIMARY") : isUp ? (2, "SECONDARY") : (8, "(not reachable/healthy)")
            var member: DocumentBuilder = DocumentBuilder()
            member.append(contentsOf: [
                "_id": .integer(index), "name": .string(host), "health": .double(isUp ? 1 : 0), "state": state, "stateStr": name,
                "configVersion": setVersion,
            ])
            if isUp { member.append(contentsOf: ["optime": position, "optimeDate": date]) }
            if host == set.address { member.append(contentsOf: ["uptime": .integer(Int(uptime)), "self": true]) }
            return .document(member.finish())
        }
        return [
            "set": .string(set.name), "date": date, "myState": set.primary == set.address ? 1 : 2, "term": .int64(set.term),
            "optimes": ["lastCommittedOpTime": position, "appliedOpTime": position, "durableOpTime": position],
            "members": .array(members),
        ]
    }

    private static func configuration(_ invocation: Invocation) throws(DocumentError) -> Document {
        let set: ReplicaSetStatus = try replicaSet(invocation)
        let members: [Value] = set.hosts.enumerated().map { index, host in
            [
                "_id": .integer(index), "host": .string(host), "arbiterOnly": false, "buildIndexes": true, "hidden": false,
                "priority": 1.0, "tags": tags(of: host, in: set), "secondaryDelaySecs": .int64(0), "votes": 1,
            ]
        }
        let configuration: Document = [
            "_id": .string(set.name), "version": setVersion, "term": .int64(set.term), "members": .array(members),
            "protocolVersion": .int64(1), "settings": [:],
        ]
        return ["config": .document(configuration)]
    }
}
