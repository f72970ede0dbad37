// swift-tools-version: 6.2
// SPDX-License-Identifier: Apache-2.0

// The manifest is the architecture: a target is a layer with one job and imports only what stands
// below it. docs/layout.md says what each is for.

import PackageDescription

// Warnings are not errors here, so that a new toolchain cannot fail a user's build; tools/test fails on them.
// MemberImportVisibility stays off: which C module owns a struct of libc depends on the order in which the compiler meets the files.
let settings: [SwiftSetting] = [
    .swiftLanguageMode(.v6),
    .enableUpcomingFeature("ExistentialAny"),
    // Small functions of Bytes and Model are inlined into the engine's loops. Of what is `package`, the compiler shows other targets
    // only what is marked: `@export(implementation)` gives each its own copy, which LLVM can inline too, and that sees all files
    // of a target together only if it is told to.
    // Exclusive access is checked in debug builds, in which all tests run; a release build that
    // checks it spends some 5 % of a request on that.
    .unsafeFlags(
        ["-cross-module-optimization", "-Xfrontend", "-enable-single-module-llvm-emission", "-enforce-exclusivity=unchecked"],
        .when(configuration: .release)
    ),
]

/// For targets with no hot path, which build faster without optimization.
let unoptimized: [SwiftSetting] = settings + [.unsafeFlags(["-Onone"], .when(configuration: .release))]

/// Links the Swift runtime into the release. It then runs without a toolchain, and its calls of the runtime are direct, which makes
/// a document request about 15 % cheaper. Foundation's archives need the libraries named here, and lld finds them in any order.
let staticRuntime: LinkerSetting = .unsafeFlags(
    ["-static-stdlib", "-use-ld=lld", "-lCoreFoundation", "-l_FoundationICU", "-l_FoundationCShims", "-l_FoundationCollections"]
        + ["-lswiftSynchronization"],
    .when(configuration: .release)
)

/// tools/demo sets this, to build quickly: without the server, its TLS library, and the commands that need them.
let isEmbeddedOnly: Bool = Context.environment["THOLOS_EMBEDDED_ONLY"] != nil

/// What the client needs for TLS.
let clientTLS: [Target.Dependency] = [
    "TLS", .product(name: "NIOSSL", package: "swift-nio-ssl"), .product(name: "NIOTLS", package: "swift-nio"),
]

/// A library from the system, reached through the module map in `Sources/NAME`.
func system(_ name: String, _ package: String) -> Target {
    .systemLibrary(name: name, path: "Sources/\(name)", providers: [.apt([package])])
}

let package = Package(
    name: "tholos",
    products: [
        .executable(name: "tholos", targets: ["tholos"]),
        .library(name: "TholosClient", targets: ["TholosClient"]),
    ],
    dependencies: [
        // Connections on event loops, and TLS.
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.2"),
        .package(url: "https://github.com/apple/swift-nio-ssl", from: "2.37.6"),
        // YAML: the configuration file.
        .package(url: "https://github.com/jpsim/Yams", from: "6.2.2"),
        // Log levels and handlers.
        .package(url: "https://github.com/apple/swift-log", from: "1.16.2"),
        // Command lines: parsing, help, completion scripts.
        .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.2"),
    ],
    targets: [
        // How much tests try: a sample, or everything.
        .target(name: "TestEffort", path: "Tests/TestEffort", swiftSettings: settings),

        // Bytes: varints, checksums, hashes, arenas, codecs.
        system("CLZ4", "liblz4-dev"),
        system("CSnappy", "libsnappy-dev"),
        system("CZstd", "libzstd-dev"),
        system("CXXHash", "libxxhash-dev"),
        system("CZlib", "zlib1g-dev"),
        system("CMessageDigest", "libmd-dev"),
        .systemLibrary(name: "CIntrinsics", path: "Sources/CIntrinsics"),
        .target(
            name: "Bytes",
            dependencies: ["CIntrinsics", "CLZ4", "CMessageDigest", "CSnappy", "CZstd", "CXXHash", "CZlib"],
            // For XXH3, whose header leaves its short loops to the compiler: Swift doesn't unroll those of C.
            swiftSettings: settings
                + [.unsafeFlags(["-Xcc", "-funroll-loops"], .when(configuration: .release))]
        ),
        .testTarget(name: "BytesTests", dependencies: ["Bytes"], swiftSettings: settings),

        // Model: tokens, types, values, keys, rows, mutations, schema. Pure values.
        .target(name: "Model", dependencies: ["Bytes"], swiftSettings: settings),
        .testTarget(name: "ModelTests", dependencies: ["Model"], swiftSettings: settings),

        // TextFormat: values, numbers, tables and JSON as the tools print them.
        .target(name: "TextFormat", dependencies: ["Bytes", "Model"], swiftSettings: settings),

        // Access: roles, permissions, password verifiers and SCRAM. No I/O.
        system("CCrypto", "libssl-dev"),
        .target(name: "Access", dependencies: ["Bytes", "CCrypto", "CICU", "Model"], swiftSettings: settings),
        .testTarget(name: "AccessTests", dependencies: ["Access", "Bytes", "Environment", "Model"], swiftSettings: settings),

        // Admission: rate limits, circuit breakers and the list of running requests.
        .target(name: "Admission", dependencies: ["Bytes", "Environment", "Model"], swiftSettings: settings),
        .testTarget(name: "AdmissionTests", dependencies: ["Admission", "Environment", "Model"], swiftSettings: settings),

        // CQL: the language. Parses, plans, executes.
        .target(
            name: "CQL",
            dependencies: ["Access", "Admission", "BSON", "Bytes", "CQLProtocol", "Cluster", "Environment", "Model", "Node", "Storage"],
            swiftSettings: settings
        ),
        .testTarget(
            name: "CQLTests",
            dependencies: [
                "Bytes", "CAllocationCount", "CQL", "CQLProtocol", "Cluster", "Environment", "Model", "Node", "Storage",
                "FuzzTargets", "TestEffort",
            ],
            exclude: ["testdata"],
            swiftSettings: settings
        ),

        // BSON: values, documents, their order, Extended JSON. Pure values.
        system("CDecimal", "libintelrdfpmath-dev"),
        .target(name: "BSON", dependencies: ["Bytes", "CDecimal", "Model"], swiftSettings: settings),
        .testTarget(
            name: "BSONTests",
            dependencies: ["BSON", "Bytes", "Environment", "Model", "TestEffort"],
            swiftSettings: settings
        ),

        // DocumentQuery: MongoDB's query language: filters, updates, expressions, pipelines, index plans. No I/O.
        system("CPCRE2", "libpcre2-dev"),
        .target(name: "CICU", linkerSettings: [.linkedLibrary("icui18n"), .linkedLibrary("icuuc")]),
        system("CStemmer", "libstemmer-dev"),
        .target(name: "CSphere", linkerSettings: [.linkedLibrary("s2")]),
        .target(
            name: "DocumentQuery",
            dependencies: ["BSON", "Bytes", "CICU", "CPCRE2", "CSphere", "CStemmer", "Environment", "Model"],
            swiftSettings: settings
        ),
        .testTarget(
            name: "DocumentQueryTests",
            dependencies: ["BSON", "Bytes", "DocumentQuery", "Environment", "FuzzTargets", "Model", "TestEffort"],
            swiftSettings: settings
        ),

        // Environment: clock, files, network, randomness, executors.
        system("CUIO", "libc6-dev"),
        .target(
            name: "Environment",
            dependencies: ["Bytes", "CUIO", "Model"],
            swiftSettings: settings
        ),
        .testTarget(
            name: "EnvironmentTests",
            dependencies: ["Bytes", "Environment"],
            swiftSettings: settings
        ),

        // CQLProtocol: the CQL binary protocol's frames and messages, both directions, no I/O.
        .target(name: "CQLProtocol", dependencies: ["Bytes", "Model"], swiftSettings: settings),
        .testTarget(
            name: "CQLProtocolTests",
            dependencies: ["Bytes", "Model", "CQLProtocol"],
            swiftSettings: settings
        ),

        // MongoProtocol: the messages of MongoDB's wire protocol, both directions, no I/O.
        .target(name: "MongoProtocol", dependencies: ["BSON", "Bytes", "CZlib"], swiftSettings: settings),

        // TLS: certificates and keys, loaded and checked, and the reasons of failed handshakes.
        .target(
            name: "TLS",
            dependencies: [
                "CCrypto", "Environment",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOSSL", package: "swift-nio-ssl"),
            ],
            swiftSettings: unoptimized
        ),

        // Transport: connections on event loops.
        .target(
            name: "Transport",
            dependencies: [
                "Access", "BSON", "Bytes", "CQLProtocol", "Cluster", "Environment", "Model", "MongoProtocol", "TLS",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "NIOSSL", package: "swift-nio-ssl"),
                .product(name: "NIOTLS", package: "swift-nio"),
            ],
            swiftSettings: settings
        ),
        .testTarget(
            name: "TransportTests",
            dependencies: [
                "BSON", "Bytes", "CQLProtocol", "Cluster", "Environment", "Model", "MongoProtocol", "Transport",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOEmbedded", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ],
            swiftSettings: settings
        ),

        // Client: the Swift CQL driver.
        .target(
            name: "Client",
            dependencies: [
                "Bytes", "CQLProtocol", "Cluster", "Environment", "Model",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ] + (isEmbeddedOnly ? [] : clientTLS),
            swiftSettings: settings + (isEmbeddedOnly ? [.define("EMBEDDED_ONLY")] : [])
        ),
        .testTarget(
            name: "ClientTests",
            dependencies: [
                "Bytes", "CQLProtocol", "Client", "Cluster", "Environment", "Model", "TholosClient", "Transport",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ],
            swiftSettings: settings
        ),

        // ClientOptions: the login and TLS options of the commands that connect to a node.
        .target(
            name: "ClientOptions",
            dependencies: ["Bytes", "Client", .product(name: "ArgumentParser", package: "swift-argument-parser")],
            swiftSettings: unoptimized
        ),

        // CassandraSSTable: Cassandra's SSTables read, verified and merged into the entries of a table.
        .target(
            name: "CassandraSSTable",
            dependencies: ["Bytes", "CQLProtocol", "CZlib", "Environment", "Model"],
            swiftSettings: settings
        ),
        .testTarget(
            name: "CassandraSSTableTests",
            dependencies: ["Bytes", "CassandraSSTable", "Environment", "FuzzTargets", "Model"],
            swiftSettings: settings
        ),

        // TholosClient: the public API of the CQL driver.
        .target(name: "TholosClient", dependencies: ["Bytes", "CQLProtocol", "Client", "Model"], swiftSettings: settings),

        // Storage: the engine of one shard: commit log, memtables, SSTables, compaction.
        // Its distance kernels and hnswlib are optimized in debug builds too, which would otherwise take minutes for a graph.
        .target(name: "CVectorSearch", cxxSettings: [.unsafeFlags(["-O3", "-std=c++17"])]),
        .target(
            name: "Storage",
            dependencies: ["Bytes", "CVectorSearch", "Environment", "Model"],
            swiftSettings: settings
        ),
        // Counts a thread's allocations, for tests of what allocates nothing.
        .target(name: "CAllocationCount", path: "Tests/CAllocationCount"),
        .testTarget(
            name: "StorageTests",
            dependencies: ["Bytes", "CAllocationCount", "CVectorSearch", "Environment", "Model", "Storage", "TestEffort"],
            exclude: ["fixtures", "testdata"],
            swiftSettings: settings
        ),

        // Cluster: ring, gossip, metadata log, Paxos, coordinator, repair: state machines without I/O.
        .target(name: "Cluster", dependencies: ["Bytes", "Model"], swiftSettings: settings),
        .testTarget(
            name: "ClusterTests",
            dependencies: ["Bytes", "Cluster", "Environment", "Model", "TestEffort"],
            swiftSettings: settings
        ),

        // AdminProtocol: the commands of the admin port and their answers, as values.
        .target(name: "AdminProtocol", swiftSettings: unoptimized),

        // Assembly: a node put together with its query languages.
        .target(
            name: "Assembly",
            dependencies: ["Access", "Admission", "BSON", "CQL", "CQLProtocol", "Documents", "Environment", "Model", "Node", "Storage"],
            swiftSettings: settings
        ),

        // CConsoleFiles: the web console's files, compiled in with #embed.
        .target(name: "CConsoleFiles", exclude: ["web"]),

        // Server: configuration; listeners and service lifecycle.
        .target(
            name: "Server",
            dependencies: [
                "Access", "AdminProtocol", "Admission", "Assembly", "BSON", "Bytes", "CConsoleFiles", "CQL", "CQLProtocol",
                "ClientOptions", "Cluster", "Documents", "Environment", "Model", "MongoProtocol", "Node", "ShellLanguage",
                "Storage", "TextFormat", "Transport",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
                .product(name: "Yams", package: "Yams"),
                .product(name: "Logging", package: "swift-log"),
            ],
            swiftSettings: settings
        ),
        .testTarget(
            name: "ServerTests",
            dependencies: [
                "Admin", "AdminProtocol", "CQLProtocol", "Client", "Cluster", "Model", "Node", "Server", "Storage",
                "Environment", "TholosClient", "Transport",
            ],
            swiftSettings: settings
        ),

        // Admin: `tholos admin`, a running node looked at and looked after.
        .target(name: "CCurl"),
        system("CExpat", "libexpat1-dev"),
        .target(
            name: "Admin",
            dependencies: [
                "AdminProtocol", "Bytes", "CCrypto", "CCurl", "CExpat", "Client", "ClientOptions", "Environment", "Model", "TextFormat",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ],
            swiftSettings: unoptimized
        ),
        .testTarget(
            name: "AdminTests",
            dependencies: ["Admin", "AdminProtocol", "Environment"],
            resources: [.copy("Golden")],
            swiftSettings: settings
        ),

        // Node: shards over the engine, the schema and its log.
        .target(
            name: "Node",
            dependencies: ["Access", "Bytes", "Cluster", "Environment", "Model", "Storage"],
            swiftSettings: settings
        ),
        // A node in one thread for tests, and the engine's model test; tools/model-test runs it.
        .executableTarget(
            name: "ModelTest",
            dependencies: ["Bytes", "Environment", "Model", "Node", "Storage"],
            path: "Tests/ModelTest",
            swiftSettings: settings
        ),
        .testTarget(
            name: "NodeTests",
            dependencies: [
                "Bytes", "Cluster", "Environment", "Model", "ModelTest", "Node", "Storage", "TestEffort",
            ],
            exclude: ["fixtures"],
            swiftSettings: settings
        ),

        // Documents: MongoDB's commands over a node: catalog, reads, conditional writes, cursors. It never imports CQL.
        .target(
            name: "Documents",
            dependencies: ["Access", "Admission", "BSON", "Bytes", "Cluster", "DocumentQuery", "Environment", "Model", "Node", "Storage"],
            swiftSettings: settings
        ),

        // Simulator: whole clusters in one thread, from a seed, with faults and checkers.
        .target(
            name: "Simulator",
            dependencies: [
                "Assembly", "BSON", "Bytes", "CQL", "CQLProtocol", "Cluster", "Documents", "Environment", "Model", "Node",
                "Storage", "TextFormat",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ],
            swiftSettings: settings
        ),
        .testTarget(
            name: "SimulatorTests",
            dependencies: [
                "Assembly", "BSON", "Documents",
                "Bytes", "CQL", "CQLProtocol", "Cluster", "Environment", "Model", "Node", "Simulator", "Storage", "TestEffort",
            ],
            swiftSettings: settings
        ),

        // ToolSupport: how the shell, the import and the export reach a database, and the client for documents.
        .target(
            name: "ToolSupport",
            dependencies: [
                "Access", "Assembly", "BSON", "Bytes", "CQL", "CQLProtocol", "Client", "Environment", "Model", "MongoProtocol",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ],
            swiftSettings: settings
        ),

        // ShellLanguage: the syntax of MongoDB's shell, for the shell and the web console.
        .target(
            name: "ShellLanguage",
            dependencies: ["BSON", "Bytes", "Environment", "Model", "MongoProtocol", "TextFormat"],
            swiftSettings: settings
        ),

        // Shell: statements by hand or from a script, to a node or to an embedded database.
        system("CEdit", "libedit-dev"),
        .target(name: "CJavaScript", exclude: ["library"]),
        .target(
            name: "Shell",
            dependencies: [
                "Assembly", "BSON", "Bytes", "CEdit", "CQL", "CQLProtocol", "Client", "ClientOptions", "Environment", "Export",
                "Import", "Model", "MongoProtocol", "Node", "ShellLanguage", "Storage", "TextFormat", "ToolSupport", "CJavaScript",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ],
            swiftSettings: settings
        ),
        .testTarget(
            name: "ShellTests",
            dependencies: [
                "BSON", "Bytes", "CQL", "CQLProtocol", "Client", "Environment", "Export", "Import", "Model", "Shell",
                "ShellLanguage", "TextFormat", "ToolSupport",
            ],
            resources: [.copy("Golden")],
            swiftSettings: settings
        ),

        // Import: bulk load of CSV and NDJSON into a database behind `ImportTarget`.
        system("CArchive", "libarchive-dev"),
        .target(name: "CMongoDriver", cSettings: [.unsafeFlags(["-I/usr/include/libmongoc-1.0", "-I/usr/include/libbson-1.0"])]),
        .target(
            name: "Import",
            dependencies: [
                "Assembly", "BSON", "Bytes", "CArchive", "CMongoDriver", "CQL", "CQLProtocol", "CZlib", "CassandraSSTable",
                "Client", "ClientOptions", "Environment", "Model", "MongoProtocol", "Node", "ShellLanguage", "Storage", "TextFormat",
                "ToolSupport",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ],
            swiftSettings: settings
        ),
        .testTarget(
            name: "ImportTests",
            dependencies: ["BSON", "Bytes", "Environment", "Import", "Model", "Node", "Storage", "ToolSupport"],
            exclude: ["testdata"],
            swiftSettings: settings
        ),

        // Export: tables, queries and collections into files.
        .target(
            name: "Export",
            dependencies: [
                "Assembly", "BSON", "Bytes", "CQL", "CQLProtocol", "CZlib", "CZstd", "Client", "ClientOptions", "Environment",
                "Model", "MongoProtocol", "TextFormat", "ToolSupport",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ],
            swiftSettings: settings
        ),

        // SSTableTool: SSTables looked into, listed, dumped and checked.
        .target(
            name: "SSTableTool",
            dependencies: [
                "Assembly", "BSON", "Bytes", "CQL", "CQLProtocol", "ClientOptions", "Documents", "Environment", "Model", "Node",
                "ShellLanguage", "Storage", "TextFormat",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ],
            swiftSettings: settings
        ),
        .testTarget(
            name: "SSTableToolTests",
            dependencies: ["Bytes", "Environment", "Model", "SSTableTool", "Storage"],
            swiftSettings: settings
        ),

        // Bench: `tholos bench`, programs that measure what the layers below cost.
        .target(
            name: "Bench",
            dependencies: [
                "Bytes", "Client", "ClientOptions", "Cluster", "Environment", "Model", "Node", "Simulator", "Storage",
                "TextFormat",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ],
            swiftSettings: settings
        ),
        .testTarget(
            name: "BenchTests",
            dependencies: ["Bench", "Client", "Environment", "Model", "Storage"],
            swiftSettings: settings
        ),

        // The executable: parses arguments, builds, runs; nothing else.
        .executableTarget(
            name: "tholos",
            dependencies: [
                "Export", "Import", "Model", "SSTableTool", "Shell",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ] + (isEmbeddedOnly ? [] : ["Admin", "Bench", "Server", "Simulator"]),
            swiftSettings: settings + (isEmbeddedOnly ? [.define("EMBEDDED_ONLY")] : []),
            linkerSettings: [staticRuntime]
        ),

        // Mutated inputs for each decoder, and those that once stopped one; tools/fuzz finds more.
        .testTarget(
            name: "CrasherTests",
            dependencies: ["Bytes", "FuzzTargets"],
            exclude: ["inputs"],
            swiftSettings: settings
        ),

        // The conventions, checked on the sources.
        .testTarget(name: "TidyTests", swiftSettings: settings),
    ]
)

// FuzzTargets: every decoder of untrusted bytes behind one entry, with inputs to begin from. It uses `@testable import`, so it is a
// test target, except for tools/fuzz, which sets the variable and runs it under libFuzzer.
let fuzzed: [Target.Dependency] = [
    "BSON", "Bytes", "CQL", "CQLProtocol", "CassandraSSTable", "Cluster", "DocumentQuery", "Environment", "Import", "Model",
    "MongoProtocol", "Shell", "ShellLanguage", "Storage", "ToolSupport",
]
if Context.environment["THOLOS_FUZZ"] == nil {
    package.targets.append(.testTarget(name: "FuzzTargets", dependencies: fuzzed, swiftSettings: settings))
} else {
    package.targets += [
        .target(name: "FuzzTargets", dependencies: fuzzed, path: "Tests/FuzzTargets", swiftSettings: settings),
        .executableTarget(
            name: "Fuzz",
            dependencies: ["Bytes", "FuzzTargets"],
            path: "Tests/Fuzz",
            swiftSettings: settings + [.unsafeFlags(["-parse-as-library"])]
        ),
    ]
}

// Module names must be unique among all packages of a build, and ours are common words. So as a dependency, every internal target
// gets a prefix, and aliases keep the imports as they are. SwiftPM reads a dependency's manifest in "/" or in its folder "checkouts".
let folders: [Substring] = Context.packageDirectory.split(separator: "/")
if folders.isEmpty || folders.dropLast().last == "checkouts" {
    let internals: [Target] = package.targets.filter { [.regular, .system].contains($0.type) && $0.path?.hasPrefix("Tests") != true }
        .filter { !["TholosClient", "CConsoleFiles"].contains($0.name) }
    // The modules of C targets are named by their module maps.
    let aliases: [String] = internals.filter { $0.swiftSettings != nil }.flatMap { ["-module-alias", "\($0.name)=Tholos_\($0.name)"] }
    for target in package.targets {
        target.swiftSettings?.append(.unsafeFlags(aliases))
        target.dependencies = target.dependencies.map { dependency in
            guard case .byNameItem(let name, _) = dependency, internals.contains(where: { $0.name == name }) else { return dependency }
            return .target(name: "Tholos_\(name)")
        }
    }
    for target in internals {
        target.path = "Sources/\(target.name)"
        target.name = "Tholos_\(target.name)"
    }
}
