// SPDX-License-Identifier: Apache-2.0

/// Which modules each target may import: the layers of the architecture, lowest first.
///
/// A target that isn't listed fails, and so does one that is listed and gone.
enum ImportRule {
    static let allowed: [(target: String, modules: Set<String>)] = [
        ("Bytes", ["CIntrinsics", "CLZ4", "CMessageDigest", "CSnappy", "CXXHash", "CZlib", "CZstd", "Glibc", "Synchronization"]),
        ("Model", ["Bytes", "Synchronization"]),
        ("Environment", ["Bytes", "CUIO", "Glibc", "Model", "Synchronization"]),
        ("Access", ["Bytes", "CCrypto", "CICU", "Model", "Synchronization"]),
        ("Admission", ["Bytes", "Environment", "Model", "Synchronization"]),
        ("Cluster", ["Bytes", "Model"]),
        ("BSON", ["Bytes", "CDecimal", "Glibc", "Model"]),
        (
            "DocumentQuery",
            ["BSON", "Bytes", "CICU", "CPCRE2", "CSphere", "CStemmer", "Environment", "Glibc", "Model", "Synchronization"]
        ),
        ("CQLProtocol", ["Bytes", "Model"]),
        ("MongoProtocol", ["BSON", "Bytes", "CZlib"]),
        ("TLS", ["CCrypto", "Environment", "Glibc", "NIOCore", "NIOSSL"]),
        (
            "Transport",
            [
                "Access", "BSON", "MongoProtocol", "NIOTLS", "TLS",
                "Bytes", "CQLProtocol", "Cluster", "Environment", "Glibc", "Model", "NIOCore",
                "NIOHTTP1", "NIOPosix", "NIOSSL", "Synchronization",
            ]
        ),
        (
            "Client",
            [
                "Access", "NIOSSL", "NIOTLS", "TLS", "BSON", "MongoProtocol",
                "Bytes", "CQLProtocol", "Cluster", "Environment", "Glibc", "Model", "NIOCore",
                "NIOPosix", "Synchronization",
            ]
        ),
        ("ClientOptions", ["ArgumentParser", "Bytes", "Client", "Glibc"]),
        ("CassandraSSTable", ["Bytes", "CQLProtocol", "CZlib", "Environment", "Model"]),
        ("TholosClient", ["Bytes", "CQLProtocol", "Client", "FoundationEssentials", "Model"]),
        ("Storage", ["Bytes", "CVectorSearch", "Environment", "Model", "Synchronization"]),
        ("Node", ["Access", "Admission", "Bytes", "Cluster", "Environment", "Model", "Storage", "Synchronization"]),
        (
            "CQL",
            [
                "Access", "Admission", "BSON", "Bytes", "CQLProtocol", "Cluster", "Environment", "Model", "Node", "Storage",
                "Synchronization",
            ]
        ),
        ("Assembly", ["Access", "Admission", "BSON", "CQL", "CQLProtocol", "Documents", "Environment", "Model", "Node", "Storage"]),
        (
            "Documents",
            [
                "Access", "Admission", "BSON", "Bytes", "Cluster", "DocumentQuery", "Environment", "Model", "Node", "Storage",
                "Synchronization",
            ]
        ),
        ("ShellLanguage", ["BSON", "Bytes", "CQL", "Client", "Environment", "Model"]),
        (
            "Server",
            [
                "Access", "Admission", "Assembly", "BSON", "CConsoleFiles", "Client", "ClientOptions", "Documents", "ShellLanguage",
                "AdminProtocol", "ArgumentParser", "Bytes", "CQL", "CQLProtocol", "Cluster",
                "Environment", "Foundation", "Logging", "Model", "Node", "Storage", "Synchronization", "Transport", "Yams",
            ]
        ),
        ("AdminProtocol", []),
        (
            "Admin",
            [
                "AdminProtocol", "ArgumentParser", "Bytes", "Environment", "Foundation", "Glibc", "Model", "NIOCore", "NIOHTTP1",
                "Client", "ClientOptions", "NIOPosix", "Synchronization",
            ]
        ),
        (
            "Shell",
            [
                "Assembly", "BSON", "ClientOptions", "ShellLanguage",
                "ArgumentParser", "Bytes", "CEdit", "CQL", "CQLProtocol", "Client", "Environment",
                "Export", "Glibc", "Import", "Model", "Node", "Storage", "Synchronization",
            ]
        ),
        (
            "Export",
            [
                "ArgumentParser", "Assembly", "BSON", "Bytes", "CQL", "CQLProtocol", "CZlib", "CZstd", "Client", "Environment",
                "ClientOptions", "Glibc", "Import", "Model",
            ]
        ),
        (
            "Import",
            [
                "Assembly", "BSON", "CassandraSSTable", "ClientOptions", "DocumentQuery",
                "ArgumentParser", "Bytes", "CArchive", "CQL", "CQLProtocol", "CZlib", "Client", "Environment",
                "Glibc", "Model", "Node", "Storage", "Synchronization",
            ]
        ),
        (
            "FuzzTargets",
            [
                "BSON", "MongoProtocol", "Bytes", "CQL", "CQLProtocol", "CassandraSSTable", "Cluster", "DocumentQuery",
                "Environment", "Import", "Model", "Shell", "ShellLanguage", "Storage", "Synchronization",
            ]
        ),
        ("Fuzz", ["Bytes", "FuzzTargets", "Glibc"]),
        (
            "SSTableTool",
            [
                "ArgumentParser", "Assembly", "BSON", "Bytes", "CQL", "CQLProtocol", "Documents", "Environment", "Glibc", "Model",
                "ClientOptions", "Node", "Shell", "ShellLanguage", "Storage",
            ]
        ),
        (
            "Bench",
            [
                "ArgumentParser", "Bytes", "Client", "ClientOptions", "Cluster", "Environment", "Glibc", "Model", "Node",
                "Simulator", "Storage",
            ]
        ),
        (
            "Simulator",
            [
                "Assembly", "BSON", "Documents",
                "ArgumentParser", "Bytes", "CQL", "CQLProtocol", "Cluster", "Environment", "Glibc",
                "Model", "Node", "Storage",
            ]
        ),
        (
            "tholos",
            [
                "Admin", "ArgumentParser", "Bench", "Export", "Import", "Model", "SSTableTool", "Server", "Shell",
                "Simulator",
            ]
        ),
    ]

    /// What a person runs: these may use Foundation sparingly, print, and read the time.
    static let tools: Set<String> = [
        "Admin", "Bench", "Export", "Fuzz", "Import", "SSTableTool", "Server", "Shell", "tholos",
    ]

    static func violations(in file: SourceFile) -> [Violation] {
        guard let target = file.target, file.isSwift else { return [] }
        guard let modules = allowed.first(where: { $0.target == target })?.modules else {
            let sentence = "target \(target) isn't in ImportRule.allowed"
            return [Violation(file: file.path, line: 1, sentence: sentence)]
        }
        var found: [Violation] = []
        for (index, line) in file.code.enumerated() {
            guard let module = importedModule(line), !modules.contains(module) else { continue }
            if file.isExcused("import", at: index) { continue }
            let sentence =
                "\(target) must not import \(module); it may import "
                + modules.sorted().joined(separator: ", ")
            found.append(Violation(file: file.path, line: index + 1, sentence: sentence))
        }
        return found
    }

    /// `M` of `@testable package import struct M.T`; nil for a line that imports nothing.
    static func importedModule(_ line: String) -> String? {
        var words = line.split(separator: " ")[...]
        let modifiers: Set<Substring> = [
            "package", "public", "internal", "private", "fileprivate", "@testable", "@_exported",
            "@preconcurrency", "@_implementationOnly",
        ]
        words = words.drop { modifiers.contains($0) }
        guard words.popFirst() == "import" else { return nil }
        let kinds: Set<Substring> = [
            "struct", "class", "enum", "func", "protocol", "typealias", "var", "let",
        ]
        words = words.drop { kinds.contains($0) }
        return words.first?.split(separator: ".").first.map(String.init)
    }
}
