// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery

extension DocumentValidator {
    func filter(for operation: Operation) throws(DocumentError) -> Filter {
        if let parsed { return parsed }
        return try Filter(source, context: context(operation))
    }

    /// The same changes, which fail or are logged if they would store an invalid document.
    func validating(_ changes: [DocumentChange], for operation: Operation) throws(DocumentError) -> [DocumentChange] {
        let filter: Filter = try filter(for: operation)
        let isValid: @Sendable (Document) -> Bool = { (try? filter.matches($0)) ?? false }
        return changes.map { change in
            var validated: DocumentChange = change
            validated.decide = { [self, decide = change.decide] (current) throws(DocumentError) in
                let outcome = Result { () throws(DocumentError) in try decide(current) }
                // As in MongoDB, a new document is validated before its `_id` is found to be taken.
                if case .failure(let error) = outcome, error.code == .duplicateKey, case .put(let new) = try decide(nil).0,
                    !isValid(new)
                {
                    try report(new, operation)
                }
                let (effect, result) = try outcome.get()
                if case .put(let new) = effect, !isValid(new), !isModerate || current.map(isValid) != false {
                    try report(new, operation)
                }
                return (effect, result)
            }
            return validated
        }
    }

    private func report(_ document: Document, _ operation: Operation) throws(DocumentError) {
        // A test that `Work` has stopped says nothing of the document.
        try charge(document: document)
        let isLogged: Bool = logs && takeLogTurn(now: operation.runtime.clock.monotonicNanoseconds())
        guard refuses || isLogged else { return }
        let details: Value = .document(ValidationFailure(context: context(operation)).details(of: source, on: document))
        let id: Value = document["_id"] ?? .null
        if isLogged {
            let name: String = ExtendedJSON.quoted(namespace.description)
            let reason: String = String(ExtendedJSON.text(details).unicodeScalars.prefix(1000))
            operation.runtime.settings.notice("Document \(ExtendedJSON.excerpt(id)) of \(name) fails validation: \(reason)")
        }
        guard refuses else { return }
        let info: Value = ["failingDocumentId": id, "details": details]
        throw DocumentError(.documentValidationFailure, "Document failed validation", details: ["errInfo": info])
    }

    private func context(_ operation: Operation) -> QueryContext {
        var context: QueryContext = operation.context
        context.collator = collation
        return context
    }
}
