// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import BSON
internal import Environment
internal import Model
internal import Node

/// The commands that drivers, shells and tools send on connecting.
enum ServerCommands {
    /// The version of MongoDB whose behaviour a node presents.
    static let version = [8, 0, 0]
    static let versionText = version.map(String.init).joined(separator: ".")
    private static let compatibilityVersion: String = "\(version[0]).\(version[1])"
    private static let wireVersion = 25
    private static let compressors: [Value] = ["snappy", "zstd", "zlib"]

    static let all: [Command] = [
        Command("hello", needs: .nothing) { (invocation) throws(DocumentError) in try hello(invocation, role: "isWritablePrimary")
        },
        Command("isMaster", "ismaster", needs: .nothing) { (invocation) throws(DocumentError) in
            try hello(invocation, role: "ismaster")
        },
        Command("isdbgrid", needs: .login) { (invocation) throws(DocumentError) in
            guard invocation.service.replicaSet == nil else {
                throw DocumentError(.commandNotFound, "no such command: 'isdbgrid'; with document_replica_set a node is no router")
            }
            return ["isdbgrid": 1, "hostname": .string(invocation.service.settings.process.host)]
        },
        Command("ping", needs: .nothing) { _ in Document() },
        Command("buildInfo", "buildinfo", needs: .nothing, fields: []) { _ in buildInfo },
        Command("whatsmyuri", needs: .nothing) { ["you": .string($0.connection.client)] },
        Command("getParameter", needs: .monitorNode, isAdminOnly: true, run: getParameter),
        Command("setParameter", needs: .manageNode, isAdminOnly: true, run: setParameter),
        Command(
            "setFeatureCompatibilityVersion",
            needs: .manageNode,
            fields: ["confirm"],
            isAdminOnly: true,
            isWrite: true,
            run: setCompatibilityVersion
        ),
        Command("fsync", needs: .manageNode, fields: ["lock"], isAdminOnly: true, run: fsync),
        Command("getDefaultRWConcern", needs: .monitorNode, fields: ["inMemory"], isAdminOnly: true) { _ in defaultConcerns },
        Command("listCommands", needs: .nothing) { listCommands($0) },
        FailPoints.command,
    ]

    /// By default a node presents itself as a router, so drivers send any request to any node and wait for no election.
    ///
    /// The connection does the waiting of an awaitable `hello` (`Quiesce.delay`).
    private static func hello(_ invocation: Invocation, role: String) throws(DocumentError) -> Document {
        let arguments = invocation.arguments
        guard try (arguments.count("maxAwaitTimeMS") == nil) == (arguments.document("topologyVersion") == nil) else {
            throw DocumentError(31368, "maxAwaitTimeMS and topologyVersion must be sent together")
        }
        let quiesce: Quiesce = invocation.service.quiesce
        let isLoadBalanced: Bool = try arguments.flag("loadBalanced") == true
        // Behind a load balancer a driver cannot choose another node.
        guard quiesce.phase != .refusingHello || isLoadBalanced else { throw Quiesce.refusal }
        var reply = DocumentBuilder(capacity: 384)
        if try arguments.flag("helloOk") == true { reply.append("helloOk", true) }
        if isLoadBalanced {
            invocation.connection.isLoadBalanced.store(true, ordering: .relaxed)
            reply.append("serviceId", .objectID(invocation.service.processID))
        }
        // The version is read first, so that a driver never waits with a new version and an old state.
        if let version = quiesce.topologyVersion { reply.append("topologyVersion", .document(version)) }
        try invocation.service.cutOffSignal.checkHello(on: invocation.connection)
        if let set = invocation.service.replicaSet {
            reply.append(contentsOf: ReplicaSetCommands.description(of: set, role: role, invocation))
        } else {
            reply.append(role, true)
            reply.append("msg", "isdbgrid")
        }
        reply.append("maxBsonObjectSize", .integer(Document.sizeMax))
        // Drivers split bulk writes at this size. Larger messages are still accepted.
        let share = (invocation.operation.node.options.memory ?? .max) / 32
        reply.append("maxMessageSizeBytes", .integer(min(48_000_000, max(Document.sizeMax + (64 << 10), share))))
        reply.append("maxWriteBatchSize", 100_000)
        reply.append("localTime", invocation.currentDate)
        reply.append("logicalSessionTimeoutMinutes", SessionCommands.timeoutMinutes)
        reply.append("connectionId", .integer(invocation.connection.id))
        reply.append("minWireVersion", 0)
        reply.append("maxWireVersion", .integer(wireVersion))
        reply.append("readOnly", false)
        let agreed = try arguments.array("compression")?.filter(compressors.contains) ?? []
        if !agreed.isEmpty { reply.append("compression", .array(agreed)) }
        try LoginCommands.appendHandshake(invocation, to: &reply)
        return reply.finish()
    }

    private static let buildInfo: Document = [
        "version": .string(versionText), "versionArray": .array((version + [0]).map(Value.integer)),
        "gitVersion": "nogitversion", "modules": [], "javascriptEngine": "none", "bits": 64, "debug": false,
        "maxBsonObjectSize": .integer(Document.sizeMax), "storageEngines": ["tholos"],
        "tholos": ["version": .string(ProductVersion.text)],
    ]

    private static let defaultConcerns: Document = [
        "defaultReadConcern": ["level": "local"], "defaultWriteConcern": ["w": "majority", "wtimeout": 0],
        "defaultWriteConcernSource": "implicit", "defaultReadConcernSource": "implicit",
    ]

    private static func getParameter(_ invocation: Invocation) throws(DocumentError) -> Document {
        let parameters: Document = [
            "authenticationMechanisms": .array(SCRAMMechanism.allCases.map { .string($0.rawValue) }),
            "authSchemaVersion": 5,
            "cursorTimeoutMillis": .int64(Int64(invocation.service.settings.cursorTimeout / 1_000_000)),
            "enableTestCommands": .bool(invocation.service.failPoints != nil),
            "featureCompatibilityVersion": ["version": .string(compatibilityVersion)],
            "localLogicalSessionTimeoutMinutes": SessionCommands.timeoutMinutes,
            "logLevel": 0,
            "maxBSONDepth": .integer(Validator.depthMax),
            "quiet": false,
            "requireApiVersion": false,
            "transactionLifetimeLimitSeconds": .integer(Int(invocation.service.settings.transactionLifetime / 1_000_000_000)),
            ttlInterval: .integer(invocation.service.indexMaintenance.intervalSeconds),
        ]
        let options = Arguments(invocation.subject.asDocument ?? Document(), of: "getParameter")
        try options.allow(only: ["allParameters", "showDetails"])
        let wantsAll = try options.bool("allParameters") == true || invocation.subject == "*"
        let wanted = parameters.filter { wantsAll || invocation.arguments.body.field($0.name) != nil }
        guard !wanted.isEmpty else {
            throw DocumentError(.invalidOptions, "no such parameter; {getParameter: '*'} lists those that exist")
        }
        guard try options.bool("showDetails") == true else { return Document(wanted.map { ($0.name, $0.value) }) }
        return Document(
            wanted.map { field in
                let isSettable = Value.bool(field.name == ttlInterval)
                return (field.name, ["value": field.value, "settableAtRuntime": isSettable, "settableAtStartup": false])
            }
        )
    }

    private static let ttlInterval = "ttlMonitorSleepSecs"

    /// Changes a parameter of this node until it stops.
    private static func setParameter(_ invocation: Invocation) throws(DocumentError) -> Document {
        let other = invocation.arguments.body.dropFirst().first {
            $0.name != ttlInterval && !Invocation.genericFields.contains($0.name)
        }
        guard other == nil, let seconds = try invocation.arguments.integer(ttlInterval) else {
            throw DocumentError(.invalidOptions, "\(ttlInterval) is the only parameter that can be set")
        }
        guard (1...Int(Int32.max)).contains(seconds) else {
            throw DocumentError(.badValue, "\(ttlInterval) must be between 1 and \(Int32.max), got \(seconds)")
        }
        invocation.auditAsAdminCommand(on: "\(ttlInterval)=\(seconds)")
        let maintenance = invocation.service.indexMaintenance
        defer { maintenance.intervalSeconds = seconds }
        return ["was": .integer(maintenance.intervalSeconds)]
    }

    /// Scripts set the server's own version after an upgrade, which changes nothing here.
    private static func setCompatibilityVersion(_ invocation: Invocation) throws(DocumentError) -> Document {
        _ = try invocation.arguments.bool("confirm")
        guard invocation.subject == .string(compatibilityVersion) else {
            throw DocumentError(
                .commandNotSupported,
                "setFeatureCompatibilityVersion: only \"\(compatibilityVersion)\" is supported, got "
                    + "\(ExtendedJSON.excerpt(invocation.subject)); the setting feature_level holds back new formats"
            )
        }
        return Document()
    }

    /// Makes the writes durable that this node has acknowledged.
    private static func fsync(_ invocation: Invocation) async throws(DocumentError) -> Document {
        guard try invocation.arguments.flag("lock") != true else {
            throw DocumentError(.commandNotSupported, "fsync: lock is not supported; use 'tholos admin snapshot' or 'backup'")
        }
        try await invocation.service.catalog.syncWrites()
        return ["numFiles": 1]
    }

    private static func listCommands(_ invocation: Invocation) -> Document {
        let service = invocation.service
        var refused: Set<String> = UnsupportedCommands.names.union(
            service.replicaSet == nil ? ReplicaSetCommands.all.flatMap(\.names) : ["isdbgrid", "listShards"]
        )
        if service.failPoints == nil { refused.formUnion(FailPoints.command.names) }
        let commands = Command.all.filter { !refused.contains($0.names[0]) }.sorted { $0.names[0] < $1.names[0] }
        let described = commands.map { command -> (String, Value) in
            let (needsLogin, isAdminOnly) = (Value.bool(command.needs.needsLogin), Value.bool(command.isAdminOnly))
            return (command.names[0], ["help": "", "requiresAuth": needsLogin, "secondaryOk": true, "adminOnly": isAdminOnly])
        }
        return ["commands": .document(Document(described))]
    }
}

extension Invocation {
    /// The node's wall clock.
    var currentDate: Value { .date(operation.environment.clock.microsecondsSinceEpoch() / 1000) }
}
