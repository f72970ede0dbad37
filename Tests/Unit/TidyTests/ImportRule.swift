// SPDX-License-Identifier: Apache-2.0

/// A target imports only its dependencies in Package.swift.
enum ImportRule {
    /// The modules of the toolchain, which need no declaration, and who may import them.
    private static let toolchain: [String: Set<String>] = [
        "Foundation": ["Admin", "S3", "Server"],
        "FoundationEssentials": ["TholosClient", "TholosDocuments"],
        "Glibc": tools.union([
            "BSON", "Bytes", "Client", "ClientOptions", "DocumentQuery", "Environment", "Parquet", "Simulator", "TLS", "ToolSupport",
            "Arguments", "ColumnCodec", "Reactor", "Transport", "Words",
        ]),
    ]

    /// What a person runs: these may use Foundation sparingly, print, and read the time.
    static let tools: Set<String> = [
        "Admin", "Bench", "Export", "Import", "S3", "SSTableTool", "Server", "Shell", "tholos",
    ]

    static func violations(in file: SourceFile) -> [Violation] {
        guard let target = file.target, file.isSwift else { return [] }
        guard let modules = Manifest.current[target]?.dependencies else {
            return [Violation(file: file.path, line: 1, sentence: "target \(target) isn't in Package.swift")]
        }
        var found: [Violation] = []
        for (index, line) in file.code.enumerated() {
            guard let module = importedModule(line), !modules.contains(module) else { continue }
            if module == "Synchronization" || toolchain[module]?.contains(target) == true { continue }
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
