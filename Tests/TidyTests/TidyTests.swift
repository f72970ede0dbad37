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

    @Test func dependenciesLeadDownInTheLayout() {
        let targets = Set(Repository.files.compactMap(\.target))
        let declared = Dictionary(uniqueKeysWithValues: targets.map { ($0, ImportRule.dependencies[$0] ?? []) })
        #expect(ImportRule.misplaced(declared, rows: ImportRule.rows) == [])
        #expect(Set(ImportRule.rows.keys).subtracting(targets) == [], "docs/layout.md names targets that don't exist")
    }

    @Test func theClientLibraryNeedsNoLibraryOfTheDocuments() {
        let built = ImportRule.closure(of: "TholosClient")
        #expect(built.isSuperset(of: ["Client", "TLS", "CLZ4"]))
        #expect(built.isDisjoint(with: ["CICU", "CDecimal", "Storage"]))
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
