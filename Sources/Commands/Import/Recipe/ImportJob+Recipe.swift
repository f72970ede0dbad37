// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import ToolSupport

extension ImportJob {
    /// With `--append`, adopts the stored recipe and reads the files by it. Other imports only name its options, since
    /// scripts load exports and second tries that way.
    ///
    /// It also notes the recipe for a table or collection that this job creates.
    mutating func followRecipe(_ files: inout [InputFile]) async throws(ImportError) {
        // COPY behaves as in cqlsh.
        guard options.detects else { return }
        notes[.recipe] = Recipe(options, files: files)?.json
        guard options.usesRecipe else { return }
        let stored = try await StoredTable(self)
        var json = stored?.extensions[.recipe]
        if stored == nil, options.isDocuments { json = try await collection(options.table)?.recipe() }
        if options.appends, json == nil || json.flatMap(Recipe.init(json:)) != nil,
            let later = Recipe.remembering(options, files: files, in: json.flatMap(Recipe.init(json:)))
        {
            var isStored: Bool = stored != nil
            if !isStored, options.isDocuments { isStored = try await collection(options.table)?.identity() != nil }
            laterRecipe = isStored ? later : nil
        }
        guard let json else { return }
        if files.allSatisfy({ SnapshotFile.isName(FilePath.name(of: $0.path)[...]) }) { return notes[.recipe] = json }
        guard let recipe = Recipe(json: json) else {
            return output.warn("this release cannot read the recipe of \(options.table), so pass its options yourself: \(json)")
        }
        let fit = try RecipeFit(recipe, files: files, table: stored?.isCollection == false ? stored?.table : nil, job: self)
        func subject(_ texts: [String]) -> String { "\(options.table) was imported with \(texts.joined(separator: " "))" }
        let unused: [String] =
            (fit.doubtful + (options.appends ? [] : fit.options.reusedSteps)).map(\.text)
            + recipe.reminders(missedBy: options, files: files)
        if !unused.isEmpty {
            output.warn("\(subject(unused)), which this import does not use; pass that again if it applies, or else --no-recipe")
        }
        guard options.appends, !fit.options.reusedSteps.isEmpty else { return }
        output.warn("\(subject(fit.options.reusedSteps.map(\.text))), which this import uses too; --no-recipe turns that off")
        options = fit.options
        files = try reopen(files)
    }

    private func reopen(_ files: [InputFile]) throws(ImportError) -> [InputFile] {
        var silent = self
        silent.output = ImportOutput(isTerminal: false, line: { _ in }, progress: { _ in })
        // A folder may also have the files of other tables, which lack the fields of the units.
        silent.options.units = [:]
        if files.count == 1, files[0].origin?.path == files[0].path { silent.options.files = [files[0].path] }
        let paths = Set(files.map(\.path))
        var found = try InputFinder(silent, table: files[0].table).files().filter { paths.contains($0.path) }
        guard found.count == files.count else { throw .usage("the files have changed; run the import again") }
        for index in found.indices { try found[index].setUnits(options.units) }
        return found
    }
}
