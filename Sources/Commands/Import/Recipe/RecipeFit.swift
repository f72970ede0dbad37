// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Decides which steps of a recipe apply to later files.
struct RecipeFit {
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
            for file in files where fits && step.option == .decimal {
                fits = try !contradicts(file, decimal: step.value == "," ? "," : ".")
            }
            if fits { options.reuse(step) } else { doubtful.append(step) }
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

    /// Whether the first records have numbers that need the other decimal separator, and none that need this one.
    private func contradicts(_ file: InputFile, decimal: Unicode.Scalar) throws(ImportError) -> Bool {
        // The number cells of a sheet are written with whichever separator is chosen.
        guard let header = file.header, file.sheet == nil else { return false }
        let slots = header.indices.filter { !isText(header[$0]) }
        let reader = try file.records(job.environment, again: true)
        var needsOther = false
        for _ in 0..<Self.sampleRecords {
            let outcome = try reader.next()
            if outcome == .end { break }
            guard outcome == .record, reader.fields.pointee.count == header.count else { continue }
            for slot in slots {
                let field = reader.fields.pointee.view(slot).trimmed
                guard !field.isEmpty, case let fits = DecimalText.isNumber(field, decimal: decimal),
                    fits != DecimalText.isNumber(field, decimal: decimal == "," ? "." : ",")
                else { continue }
                if fits { return false }
                needsOther = true
            }
        }
        return needsOther
    }

    /// A text column may hold versions such as 1.5, which say nothing about the numbers.
    private func isText(_ field: String) -> Bool { mapping?.column(field).map { table?.columns[$0].type == .text } ?? false }
}
