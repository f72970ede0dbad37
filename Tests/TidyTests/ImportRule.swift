// SPDX-License-Identifier: Apache-2.0

/// A target imports only its dependencies in Package.swift, and those stand below it in docs/layout.md.
enum ImportRule {
    /// The dependencies of each target that the manifest declares.
    static let dependencies: [String: Set<String>] = parse(manifest: lines(of: "Package.swift"))

    /// The row of each target in the first table of docs/layout.md.
    static let rows: [String: Int] = {
        let table = lines(of: "docs/layout.md").drop { !$0.hasPrefix("|") }.prefix { $0.hasPrefix("|") }
        let names = table.enumerated().flatMap { row, line in quoted(in: line.split(separator: "|")[0], by: "`").map { ($0, row) } }
        return Dictionary(names) { first, _ in first }
    }()

    /// The modules of the toolchain, which need no declaration, and who may import them.
    private static let toolchain: [String: Set<String>] = [
        "Foundation": ["Admin", "Server"],
        "FoundationEssentials": ["TholosClient"],
        "Glibc": tools.union([
            "BSON", "Bytes", "Client", "ClientOptions", "DocumentQuery", "Environment", "Simulator", "TLS", "ToolSupport", "Transport",
        ]),
    ]

    private static func lines(of path: String) -> [String] { Repository.files.first { $0.path == path }?.lines ?? [] }

    private static func quoted(in text: Substring, by mark: Character) -> [String] {
        text.split(separator: mark, omittingEmptySubsequences: false).enumerated().filter { $0.offset % 2 == 1 }.map { String($0.element) }
    }

    /// Reads the names in quotes between a target's `dependencies:` and its `swiftSettings:`, and those of `clientTLS`.
    static func parse(manifest: [String]) -> [String: Set<String>] {
        let tls: String = manifest.drop { !$0.hasPrefix("let clientTLS") }.dropFirst().first ?? ""
        let code: String = manifest.filter { !$0.trimmed.hasPrefix("//") }.joined()
        var found: [String: Set<String>] = [:]
        for declaration in code.split(separator: "arget(").dropFirst() {
            guard let name = quoted(in: declaration, by: "\"").first else { continue }
            let list = declaration.split(separator: "swiftSettings:")[0].split(separator: "dependencies:").dropFirst().first ?? ""
            // The names of packages, which are in lower case or repeat a product's, may stay: nothing imports them.
            found[name] = Set(quoted(in: list + (list.contains("clientTLS") ? tls : ""), by: "\""))
        }
        return found
    }

    /// The edges of the manifest that do not lead down in the layout, and the targets that it lacks.
    static func misplaced(_ dependencies: [String: Set<String>], rows: [String: Int]) -> [String] {
        dependencies.sorted { $0.key < $1.key }.flatMap { target, needs -> [String] in
            guard let row = rows[target] else { return ["docs/layout.md doesn't say what \(target) is for"] }
            return needs.sorted().filter { rows[$0] ?? .max <= row }.map { "\(target) depends on \($0), which is not below it" }
        }
    }

    /// Everything that is built for a target.
    static func closure(of target: String) -> Set<String> {
        (dependencies[target] ?? []).reduce([target]) { $0.union(closure(of: $1)) }
    }

    /// What a person runs: these may use Foundation sparingly, print, and read the time.
    static let tools: Set<String> = [
        "Admin", "Bench", "Export", "Import", "SSTableTool", "Server", "Shell", "tholos",
    ]

    static func violations(in file: SourceFile) -> [Violation] {
        guard let target = file.target, file.isSwift else { return [] }
        guard let modules = dependencies[target] else {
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
