// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery

/// The filter that the documents written to a collection must match.
struct DocumentValidator: Sendable {
    private let filter: Filter
    /// Whether a document that is invalid already may be updated freely.
    private let isModerate: Bool

    /// Nil if the options refuse no document.
    ///
    /// Throws if the validator is no valid filter.
    init?(options: Document) throws(DocumentError) {
        guard let validator = options["validator"]?.asDocument, !validator.isEmpty else { return nil }
        var context = QueryContext()
        context.collator = try Collation.ofCollection(options: options)
        filter = try Filter(validator, context: context)
        isModerate = options["validationLevel"] == "moderate"
        guard options["validationLevel"] != "off", options["validationAction"] != "warn" else { return nil }
    }

    func check(_ new: Document, replacing old: Document?) throws(DocumentError) {
        let isValid = { (document: Document) in (try? filter.matches(document)) ?? false }
        if isValid(new) || (isModerate && old.map(isValid) == false) { return }
        let details: Document = ["failingDocumentId": new["_id"] ?? .null, "details": ["specifiedAs": .document(filter.source)]]
        throw DocumentError(.documentValidationFailure, "Document failed validation", details: ["errInfo": .document(details)])
    }
}

extension DocumentChange {
    /// The same change, which fails if it would store an invalid document.
    func validated(by validator: DocumentValidator) -> DocumentChange {
        DocumentChange(id: id, attempt: attempt, isInsert: isInsert) { [decide] (current) throws(DocumentError) in
            let (effect, result) = try decide(current)
            if case .put(let new) = effect { try validator.check(new, replacing: current) }
            return (effect, result)
        }
    }
}
