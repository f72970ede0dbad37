// SPDX-License-Identifier: Apache-2.0

import Testing

/// Reads the repository and fails with `file:line: sentence` for what the conventions forbid.
///
/// One line can be excused by a comment on it or above it: `// tidy: RULE: reason`.
@Suite struct TidyTests {
    private func report(_ violations: [Violation]) {
        for violation in violations {
            Issue.record("\(violation.description)")
        }
    }

    @Test func repositoryIsThere() {
        #expect(Repository.files.contains { $0.path == "Package.swift" })
        #expect(Repository.files.count { $0.target != nil } > 20)
    }

    @Test func importsFollowTheLayers() {
        report(Repository.files.flatMap(ImportRule.violations))
    }

    @Test func dependenciesLeadDown() {
        let manifest = Manifest.current
        #expect(manifest.layers == ["System", "Core", "Protocols", "Engine", "Query", "Network", "Commands", "Verification"])
        #expect(manifest.misplaced == [])
    }

    @Test func theManifestAndTheManualNameEveryTarget() throws {
        let targets = Set(Repository.files.compactMap(\.target))
        #expect(targets.symmetricDifference(Manifest.current.targets.map(\.name)) == [], "Package.swift differs from Sources")
        let page = try #require(Repository.files.first { $0.path == "docs/internals/architecture.md" })
        let section = page.lines.drop { $0 != "## Source layout" }.dropFirst().prefix { !$0.hasPrefix("## ") }
        let cells = section.filter { $0.hasPrefix("|") }.map { $0.split(separator: "|")[1] }
        let names = cells.filter { $0.contains("`") }.flatMap { $0.split { !$0.isLetter && !$0.isNumber } }
        #expect(targets.symmetricDifference(names.map(String.init)) == [], "docs/internals/architecture.md differs from Sources")
    }

    @Test func exceptionsNameTargetsOrFilesThatExist() {
        let exceptions = Set(WordRule.all.flatMap(\.except))
        #expect(exceptions.filter { Manifest.current[$0] == nil && !Repository.exists($0) } == [])
    }

    @Test func theClientLibraryNeedsNoLibraryOfTheDocuments() {
        let built = Manifest.current.closure(of: "TholosClient")
        #expect(built.isSuperset(of: ["Client", "TLS", "CLZ4"]))
        #expect(built.isDisjoint(with: ["CICU", "CDecimal", "Cluster", "Storage"]))
        #expect(Manifest.current.closure(of: "TholosDocuments").isDisjoint(with: ["Cluster", "Storage", "DocumentQuery"]))
    }

    @Test func publicDeclarationsHaveDocComments() {
        for file in Repository.files where file.target?.hasPrefix("Tholos") == true {
            for (index, line) in file.code.enumerated() where line.trimmed.hasPrefix("public ") && !line.contains(" import ") {
                let above = file.lines[..<index].last { !$0.trimmed.hasPrefix("@") }
                #expect(above?.trimmed.hasPrefix("///") == true, "\(file.path):\(index + 1): has no doc comment")
            }
        }
    }

    @Test func wordsStandWhereTheyMay() {
        report(
            Repository.files.flatMap { file in
                WordRule.all.flatMap { $0.violations(in: file) }
            }
        )
    }

    @Test func filesHaveTheirShape() {
        let files = Repository.files
        report(files.flatMap(ShapeRules.blanks))
        report(files.flatMap(ShapeRules.licence))
        report(files.flatMap(ShapeRules.unfinished))
        report(files.flatMap(ShapeRules.reasons))
        report(files.flatMap(ShapeRules.lengths))
    }

    @Test func textIsTrueEverywhere() {
        report(Repository.files.flatMap { TextRules.links($0, exists: Repository.exists) })
        report(Repository.files.flatMap(TextRules.machinePaths))
        report(Repository.files.flatMap(TextRules.examples))
    }
}
