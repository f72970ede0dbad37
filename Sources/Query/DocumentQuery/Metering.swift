// SPDX-License-Identifier: Apache-2.0

package import BSON
package import Environment

/// `Work.charge`, for code that throws.
///
/// Call it wherever the time depends on the size of a client's values.
package func charge(_ units: Int) throws(DocumentError) {
    guard Work.charge(units) else { throw .stopped }
}

/// Counts one pass over a document's fields.
package func charge(document: Document) throws(DocumentError) { try charge(16 + document.size / 16) }

/// One repeatable step of a loop over documents: counts the document, and frees the step's intermediate values.
///
/// It throws if `Work` has stopped the step, even if `body` has caught that.
package func step<Output>(on document: Document, _ body: () throws -> Output) throws -> Output {
    let held: Int = Work.held
    try charge(document: document)
    let output: Output = try body()
    try charge(0)
    Work.hold(held)
    return output
}

/// Draws on the memory budget for intermediate values that are about to be allocated.
///
/// They count until the enclosing operator has returned, or else until the computation ends.
package func allocate(_ size: Int) throws(DocumentError) {
    guard Work.hold(Work.held + min(size, 1 << 48)) else { throw .stopped }
}

extension DocumentError {
    /// Ends a computation that `Work` has stopped.
    ///
    /// No client sees it.
    package static var stopped: DocumentError { DocumentError(.interrupted, "the computation was stopped") }

    /// Drivers back off and retry if the shortage is temporary.
    package init(_ shortage: MemoryShortage) {
        let code: ErrorCode = shortage.isTemporary ? .temporarilyUnavailable : .exceededMemoryLimit
        self.init(code, shortage.description, details: ["memoryKind": .string(shortage.kind.name)])
    }

    package init(wrapping error: any Error) {
        self = error as? DocumentError ?? (error as? MemoryShortage).map(Self.init) ?? DocumentError(.internalError, "\(error)")
    }
}

extension QueryContext {
    /// Throws when the command's time is up or it was cancelled.
    package func checkDeadline() throws(DocumentError) { try withDocumentError { try request?.checkDeadline() } }

    /// `MeteredRequest.compute`: `body` must be repeatable, or resume at the step that failed.
    package func compute<Output>(_ body: () throws -> Output) async throws(DocumentError) -> Output {
        do {
            guard let request else { return try body() }
            var output: Output?
            if try request.computesOnShard({ output = try body() }), let output { return output }
            output = nil
            return try await request.computeOffShard(body)
        } catch {
            throw DocumentError(wrapping: error)
        }
    }

    /// `MeteredRequest.computeOffShard`.
    package func computeOffShard<Output>(
        isRepeatable: Bool = true,
        _ body: () throws -> Output
    ) async throws(DocumentError) -> Output {
        do {
            guard let request else { return try body() }
            return try await request.computeOffShard(isRepeatable: isRepeatable, body)
        } catch {
            throw DocumentError(wrapping: error)
        }
    }
}

extension QueryContext {
    /// Maps documents under `compute`, and leaves out those for which `transform` gives nil.
    package func compactMap<Output>(
        _ documents: [Document],
        _ transform: (Document) throws -> Output?
    ) async throws(DocumentError) -> [Output] {
        var (outputs, position): ([Output], Int) = ([], 0)
        try await compute {
            while position < documents.count {
                let document: Document = documents[position]
                if let output = try step(on: document, { try transform(document) }) { outputs.append(output) }
                position += 1
            }
        }
        return outputs
    }

    /// The documents that match a filter, found under `compute`.
    package func matches(of filter: Filter, among documents: [Document]) async throws(DocumentError) -> [Document] {
        filter.isEmpty || documents.isEmpty ? documents : try await compactMap(documents) { try filter.matches($0) ? $0 : nil }
    }
}
