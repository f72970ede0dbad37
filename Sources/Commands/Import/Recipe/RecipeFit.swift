// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Decides which steps of a recipe apply to later files.
struct RecipeFit {
    /// Whether a value in a column of some type speaks for a step or against it; nil if it does neither.
    private typealias Voter = (ByteView, CQLType?) -> Bool?

    /// The job's options with the steps that fit all files.
    private(set) var options: ImportOptions
    /// The steps that concern some file, but might misread one.
    private(set) var doubtful: [Recipe.Step] = []
    private let job: ImportJob
    /// Nil for a collection.
    private let table: ImportTable?
    private let mapping: FieldMapping?

    private static let sampleRecords: Int = 10_000

    init(_ recipe: Recipe, files: [InputFile], table: ImportTable?, job: ImportJob) throws(ImportError) {
        self.job = job
        self.table = table
        options = job.options
        if let table { mapping = try FieldMapping(table) } else { mapping = nil }
        let isAlike = files.allSatisfy { !$0.isPipe && Recipe.kind(of: $0) == recipe.input }
        for step in recipe.steps where !isOverridden(step) {
            let count = files.count { concerns(step, $0) }
            guard count > 0 else { continue }
            var fits = isAlike && (step.field == nil || count == files.count)
            for file in files where fits {
                fits = !isOutdated(step, of: recipe, file)
                if fits { fits = try !contradicts(file, step, of: recipe) }
            }
            if fits { options.reuse(step) } else { doubtful.append(step) }
        }
        // Whoever names one more text for null seldom means that the earlier ones are values now.
        if let given = job.options.nulls {
            doubtful += recipe.steps.filter { $0.option == .null && !given.contains($0.value ?? "") }
        }
    }

    private func isOverridden(_ step: Recipe.Step) -> Bool {
        func path(_ field: String?) -> String? {
            field.map { step.option == .type ? options.values.fieldColumns[$0] ?? $0 : FieldName.plain($0) ?? $0 }
        }
        return Recipe.steps(of: job.options).contains { given in
            guard given.option == step.option else { return false }
            return path(given.field) == path(step.field) || (step.option == .map && step.value != "-" && given.value == step.value)
        }
    }

    private func concerns(_ step: Recipe.Step, _ file: InputFile) -> Bool {
        let (field, value) = (step.field ?? "", step.value ?? "")
        // JSON names its fields as they come.
        func mayHave(_ name: String) -> Bool { file.header?.contains { TypedName($0)?.name ?? $0 == name } ?? true }
        switch step.option {
        case .keepZeros, .skipTotals: return file.sheet != nil
        case .map: return mayHave(field) && (value == "-" || mapping == nil || mapping?.target(value) != nil)
        case .type: return options.isDocuments && mayHave(options.field(named: field))
        case .unit: return file.unitSlot(of: field) != nil
        case .decimal, .null, .dateFormat, .timeUnit, .timeZone: return true
        }
    }

    /// Whether the first records have values that speak against a step, and none that speak for it.
    private func contradicts(_ file: InputFile, _ step: Recipe.Step, of recipe: Recipe) throws(ImportError) -> Bool {
        guard let header = file.header, let vote = try voter(on: step, of: recipe, file) else { return false }
        let types = header.map { columnType(of: $0, recipe) }
        let reader = try file.records(job.environment, again: true)
        var isOpposed = false
        for _ in 0..<Self.sampleRecords {
            let outcome = try reader.next()
            if outcome == .end { break }
            guard outcome == .record, reader.fields.pointee.count == header.count else { continue }
            for slot in header.indices {
                let field = reader.fields.pointee.view(slot).trimmed
                guard !field.isEmpty, let fits = vote(field, types[slot]) else { continue }
                if fits { return false }
                isOpposed = true
            }
        }
        return isOpposed
    }

    /// Nil if values say nothing about the step.
    private func voter(on step: Recipe.Step, of recipe: Recipe, _ file: InputFile) throws(ImportError) -> Voter? {
        switch step.option {
        // The number cells of a sheet are written with whichever separator is chosen.
        case .decimal where file.sheet == nil:
            let own: Unicode.Scalar = step.value == "," ? "," : "."
            let other: Unicode.Scalar = step.value == "," ? "." : ","
            // Another delimiter means another program, whose 1.125 may well be a fraction.
            let differs = recipe.delimiter != nil && recipe.delimiter != Recipe.delimiterText(of: file)
            let isForeign = differs && own == "," && !file.isRejectFile
            return { (field: ByteView, type: CQLType?) -> Bool? in
                // A text column may hold versions such as 1.5, which say nothing about the numbers.
                guard type != CQLType.text else { return nil }
                let fits = DecimalText.isNumber(field, decimal: own)
                if fits != DecimalText.isNumber(field, decimal: other) { return fits }
                return isForeign && fits && field.firstIndex(of: UInt8(ascii: ".")) != nil ? false : nil
            }
        case .null:
            let texts: [String] = recipe.steps.filter { $0.option == .null }.compactMap(\.value)
            let (chosen, usual) = (NullTexts(texts), NullTexts(nil))
            return { (field: ByteView, type: CQLType?) -> Bool? in
                if chosen.isChosen(field) { return true }
                return usual.contains(field, isQuoted: false, isText: type == CQLType.text) ? false : nil
            }
        case .timeUnit:
            var changed = options
            changed.reuse(step)
            let withUnit = ValueConverter(.timestamp, format: try ValueFormat(changed))
            let withoutUnit = ValueConverter(.timestamp, format: try ValueFormat(options))
            return { (field: ByteView, type: CQLType?) -> Bool? in
                guard type == CQLType.timestamp else { return nil }
                let fits = withUnit.accepts(field)
                return fits == withoutUnit.accepts(field) ? nil : fits
            }
        default: return nil
        }
    }

    /// Nil for a collection, and for a field without a column.
    private func columnType(of field: String, _ recipe: Recipe) -> CQLType? {
        let renamed = recipe.steps.first { $0.option == .map && $0.field == field }?.value
        guard let table, let index = mapping?.column(options.values.fieldColumns[field] ?? renamed ?? field) else { return nil }
        return table.columns[index].type
    }

    /// Whether a dropped field has got a column since, or the file has the field that a map would give.
    private func isOutdated(_ step: Recipe.Step, of recipe: Recipe, _ file: InputFile) -> Bool {
        guard step.option == .map, let field = step.field, let value = step.value else { return false }
        let maps = recipe.steps.filter { $0.option == .map }
        guard value == "-" else { return file.header?.contains(value) == true && !maps.contains { $0.field == value } }
        guard let mapping, let column = mapping.column(field) else { return false }
        // The field may have made way for another one.
        let rivals = maps.compactMap(\.value) + (file.header ?? []).filter { $0 != field }
        return !rivals.contains { mapping.column($0) == column }
    }
}
