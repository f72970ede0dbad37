// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Model

/// Warns of times that a new collection stores as text, where they compare letter by letter.
///
/// CSV has a sample of its columns. For the other formats, this type samples the documents that are imported.
final class TextTimes {
    private static let documentCountMax: Int = 10_000
    /// Names may be data, so that each is a new field.
    private static let fieldCountMax: Int = 1000
    private static let warningCountMax: Int = 10

    private let format: ValueFormat
    /// The paths of the fields that have had only times so far.
    private var candidates: [String: TypeInference] = [:]
    /// The paths that have had another value, or whose type the user chose.
    private var settled: Set<String>
    private var documentsLeft: Int = TextTimes.documentCountMax

    init(_ options: ImportOptions) throws(ImportError) {
        format = try ValueFormat(options)
        settled = Set(options.fieldTypes.map { options.values.fieldColumns[$0.name] ?? $0.name })
    }

    /// The warning for a field of strings; nil unless all of them are ISO dates or times of day.
    static func warning(for field: String, _ inference: TypeInference) -> String? {
        if inference.timeOfDay != nil {
            return "\(field) is stored as text, in which 9:30 sorts after 14:00; only a table has times of day, with "
                + "--row-number row_number --type \(TableProposal.argument("\(field)=time"))"
        }
        guard FieldType(resembling: inference.type) == .date else { return nil }
        return "\(field) is stored as text; --type \(TableProposal.argument("\(field)=date")) converts it"
    }

    /// Samples a batch. Returns the warnings once, when the sample is full or the input `isAtEnd`.
    func observe(_ records: [DocumentRecord], isAtEnd: Bool) -> [String] {
        for record in records.prefix(documentsLeft) {
            guard case .success(let document) = record.content else { continue }
            for field in document { observe(field.value, at: field.name, line: record.line) }
        }
        documentsLeft = max(0, documentsLeft - records.count)
        guard isAtEnd || documentsLeft == 0 else { return [] }
        defer { candidates = [:] }
        return candidates.sorted { $0.key < $1.key }.prefix(Self.warningCountMax).compactMap { path, inference in
            // Unlike in CSV, --date-format alone converts no field.
            let spelled: String? = inference.spelling.advice(field: path).map {
                "\(path) is stored as text; with --type \(TableProposal.argument("\(path)=date")), \($0)"
            }
            // A table has no column for a nested field, so no option converts its times of day.
            guard inference.timeOfDay == nil || !path.contains(".") else {
                return "\(path) is stored as text, in which 9:30 sorts after 14:00"
            }
            return Self.warning(for: path, inference) ?? spelled
        }
    }

    private func observe(_ value: Value, at path: String, line: Int) {
        guard candidates.count + settled.count < Self.fieldCountMax || candidates[path] != nil else { return }
        switch value {
        case .document(let inner): for field in inner { observe(field.value, at: path + "." + field.name, line: line) }
        case .array(let values): for element in values { observe(element, at: path, line: line) }
        // --type takes these as they are, or as null.
        case .null, .date, .string(""): break
        case .string(let text) where !settled.contains(path):
            var inference: TypeInference = candidates.removeValue(forKey: path) ?? TypeInference(format: format)
            _ = Array(text.utf8).withView { inference.observe($0, kind: .text, isString: false, line: line) }
            if inference.areTimes { candidates[path] = inference } else { settled.insert(path) }
        default:
            if settled.insert(path).inserted { candidates[path] = nil }
        }
    }
}
