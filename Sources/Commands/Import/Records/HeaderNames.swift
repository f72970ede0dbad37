// SPDX-License-Identifier: Apache-2.0

/// Numbers the repeated and the empty names of a header row.
enum HeaderNames {
    static let noteStart: String = "repeated or empty names in the header are numbered"

    /// A second `score` becomes `score_1`, since a query would read pandas' `score.1` as a path.
    static func numbered(_ names: [String], options: ImportOptions) -> [String] {
        // Fields without a column are dropped, and a number could give them one.
        guard options.detects, !options.ignoreUnknown else { return names }
        // A single empty name is the index of a data frame. Documents name their empty columns themselves.
        let numbersEmpty = !options.isDocuments && names.count(where: \.isEmpty) > 1
        var taken = Set(names.map(FieldName.folded))
        var nextNumbers: [[UInt8]: Int] = [:]
        return names.enumerated().map { index, name in
            let isDropped = options.values.fieldColumns[name] == "-" || (name == "-" && !options.isDocuments)
            guard !isDropped, !name.isEmpty || numbersEmpty, TypedName(name) == nil, FieldMapping.cellTime(name) == nil else {
                return name
            }
            let stem = name.isEmpty ? "field\(index + 1)" : name
            var number = nextNumbers[Array(stem.utf8)] ?? 0
            var new: String { number == 0 ? stem : "\(stem)_\(number)" }
            while new != name, !taken.insert(FieldName.folded(new)).inserted { number += 1 }
            nextNumbers[Array(name.utf8)] = number + 1
            return new
        }
    }

    static func note(on numbered: [String]) -> String {
        "\(noteStart): \(FieldName.list(numbered)). If that row is a title, pass --skip"
    }
}
