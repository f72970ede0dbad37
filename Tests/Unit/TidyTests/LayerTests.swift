// SPDX-License-Identifier: Apache-2.0

import Testing

/// Keeps the order of the folders of `Node` and of `Documents` (docs/internals/architecture.md).
/// It also keeps each type of `Node` and `ControlPlane` in few folders.
@Suite struct LayerTests {
    private struct Module {
        let name: String
        /// From the lowest up. The last stands for the files at the module's top.
        let layers: [String]
        /// This list may only shrink. The layers above `Cursors` use the whole service.
        let exceptions: Set<String>
    }

    private static let node: Module = Module(
        name: "Node",
        layers: ["Base", "DataFolder", "Replica", "Messaging", "Coordination", "Proxy", "Transactions", ""],
        exceptions: ["Proxy names Node", "Transactions names Node"]
    )
    private static let documents: Module = Module(
        name: "Documents",
        layers: [
            "Base", "Schema", "Tables", "Security", "Request", "Catalog", "History", "Snapshots", "Read", "Write", "Cursors",
            "Transactions", "ChangeStreams", "Maintenance", "Admission", "Commands", "",
        ],
        exceptions: [
            "Transactions names DocumentService", "ChangeStreams names DocumentService", "Maintenance names DocumentService",
            "Admission names DocumentService", "Commands names DocumentService",
            "Request names Snapshot", "Request names Transaction", "Cursors names ChangeStream",
        ]
    )
    private static let folderCountMax: Int = 3
    private static let outlines: [Outline] =
        Repository.files.filter { $0.isSwift && ["Node", "ControlPlane", "Documents"].contains($0.target) }.map(Outline.init)

    /// The properties of `Operation` that lead to a part of `DocumentService`, with their types. To use one is to name its type.
    private static let parts: [(name: String, type: String)] =
        Repository.files.filter { $0.path.hasSuffix("Documents/Operation+Parts.swift") }.flatMap(\.code).compactMap { line in
            let words = line.split { $0 == " " || $0 == ":" }
            return words.first == "var" ? (String(words[1]), String(words[2])) : nil
        }

    /// The types that a file declares, extends and names.
    private struct Outline {
        let folder: String
        let module: String?
        let layer: String
        var declared: Set<String> = []
        var extended: Set<String> = []
        var named: Set<String> = []

        init(_ file: SourceFile) {
            let parts = file.path.split(separator: "/").dropLast()
            folder = parts.joined(separator: "/")
            module = file.target
            layer = String(parts.dropFirst(3).first ?? "")
            let kinds: Set<String> = ["struct", "class", "enum", "actor", "protocol", "typealias"]
            var own: Set<String> = []
            for line in file.code {
                let words = line.utf8.split { !Self.isInName($0) }
                for word in words where module == "Documents" && word.contains(UInt8(ascii: ".")) {
                    let members = String(Substring(word)).split(separator: ".")
                    for part in LayerTests.parts where members.contains(part.name[...]) { named.insert(part.type) }
                }
                for (index, word) in words.enumerated() where word.first.map({ $0 >= 65 && $0 <= 90 }) == true {
                    let name = String(decoding: word.prefix { $0 != UInt8(ascii: ".") }, as: UTF8.self)
                    let previous = index > 0 ? String(Substring(words[index - 1])) : ""
                    named.insert(name)
                    if previous == "extension" { extended.insert(name) }
                    guard kinds.contains(previous) else { continue }
                    own.insert(name)
                    if !line.hasPrefix(" "), !line.hasPrefix("private ") { declared.insert(name) }
                }
            }
            named.subtract(own)
        }

        /// An ASCII letter, a digit or a dot.
        private static func isInName(_ byte: UInt8) -> Bool {
            let lower = byte | 32
            return (lower >= 97 && lower <= 122) || (byte >= 48 && byte <= 57) || byte == 46
        }
    }

    private static func upwardNames(in outlines: [Outline], layers: [String]) -> Set<String> {
        var higher: Set<String> = []
        var found: Set<String> = []
        for layer in layers.reversed() {
            let files = outlines.filter { $0.layer == layer }
            for file in files { found.formUnion(file.named.intersection(higher).map { "\(layer) names \($0)" }) }
            higher.formUnion(files.flatMap(\.declared))
        }
        return found
    }

    private static func scatteredTypes(in outlines: [Outline]) -> [String: Set<String>] {
        let own = Set(outlines.flatMap(\.declared))
        var folders: [String: Set<String>] = [:]
        for file in outlines {
            for name in file.declared.union(file.extended) where own.contains(name) {
                folders[name, default: []].insert(file.folder)
            }
        }
        return folders.filter { $0.value.count > folderCountMax }
    }

    @Test func foldersNameOnlyThoseBelow() {
        for module in [Self.node, Self.documents] {
            let outlines = Self.outlines.filter { $0.module == module.name }
            #expect(Set(outlines.map(\.layer)) == Set(module.layers))
            #expect(Self.upwardNames(in: outlines, layers: module.layers).symmetricDifference(module.exceptions) == [])
        }
    }

    @Test func aPartOfTheServiceCountsAsItsType() {
        let file = SourceFile(path: "Sources/Query/Documents/Request/A.swift", text: "try operation.catalog.source(name)")
        #expect(Outline(file).named == ["Catalog"])
    }

    @Test func noTypeIsScattered() { #expect(Self.scatteredTypes(in: Self.outlines.filter { $0.module != "Documents" }) == [:]) }

    @Test func rulesFindOnlyWhatTheyForbid() {
        let outlines = [
            ("Base", "let a: Other.Middle  // Middle"), ("Replica", "let a = Middle.first"), ("Messaging", "struct Middle {}"),
            ("Proxy", "extension Middle {}"), ("Proxy/Read", "extension Middle {}"), ("Transactions", "extension Middle {}"),
        ].map { Outline(SourceFile(path: "Sources/Engine/Node/\($0.0)/A.swift", text: $0.1)) }
        #expect(Self.upwardNames(in: outlines, layers: Self.node.layers) == ["Replica names Middle"])
        #expect(Array(Self.scatteredTypes(in: outlines).keys) == ["Middle"])
        #expect(Self.scatteredTypes(in: outlines.dropLast()).isEmpty)
    }
}
