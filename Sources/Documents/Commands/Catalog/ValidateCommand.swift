// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Model
internal import Storage

/// `validate`: checks that every document is well-formed, and that each index finds as many documents as have terms in it.
///
/// It takes no lock, so writes during the check can show as differences.
enum ValidateCommand {
    static func run(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let namespace = try invocation.namespace()
        guard let collection = try invocation.service.catalog.collection(namespace) else {
            throw DocumentError(.namespaceNotFound, "\(namespace) does not exist")
        }
        guard invocation.arguments.value("repair")?.isTruthy != true else {
            throw DocumentError(
                .notImplemented,
                "validate: repair is not supported; run 'tholos admin scrub' and 'tholos admin repair'"
            )
        }
        let context = try ScanContext(everythingIn: collection.table, invocation.operation)
        var (count, invalid) = (0, 0)
        var expected = collection.indexes.map { _ in (documents: 0, keys: 0) }
        let scan = TokenScan(context)
        while let documents = try await scan.next(wanted: .max) {
            count += documents.count
            let wellFormed = documents.filter { (try? Validator.validate($0.bytes)) != nil }
            invalid += documents.count - wellFormed.count
            for (position, index) in collection.indexes.enumerated() {
                let keys = wellFormed.map { (try? index.definition.terms(of: $0).count) ?? 0 }
                expected[position].documents += keys.count { $0 > 0 }
                expected[position].keys += keys.reduce(0, +)
            }
        }
        var errors = invalid == 0 ? [] : ["\(invalid) documents are not valid BSON"]
        var warnings: [String] = []
        var details = DocumentBuilder()
        for (index, (wanted, _)) in zip(collection.indexes, expected) {
            let name = index.definition.name
            guard let found = try await documentCount(in: index, context) else {
                warnings.append("index \(name) is being built and was not checked")
                continue
            }
            if found != wanted {
                errors.append("index \(name) finds \(found) of \(wanted) documents; validate again without writes")
            }
            details.append(name, ["valid": .bool(found == wanted), "spec": .document(index.definition.specification)])
        }
        let keys = zip(collection.indexes, expected).map { ($0.definition.name, Value.integer($1.keys)) }
        return [
            "ns": .string(namespace.description), "uuid": .binary(subtype: 4, collection.table.id.bytes),
            "nInvalidDocuments": .integer(invalid), "nNonCompliantDocuments": 0, "nrecords": .integer(count),
            "nIndexes": .integer(keys.count), "keysPerIndex": .document(Document(keys)),
            "indexDetails": .document(details.finish()),
            "valid": .bool(errors.isEmpty), "repaired": false, "repairMode": "None", "warnings": .array(warnings.map(Value.string)),
            "errors": .array(errors.map(Value.string)),
        ]
    }

    /// Nil if the index is not built yet.
    private static func documentCount(in index: Collection.Index, _ context: ScanContext) async throws(DocumentError) -> Int? {
        let stream = IndexStream(OrderedScan(index: index.schema.id), context)
        guard try await stream.start(wanted: .max) == nil else { return nil }
        var count = 0
        while let documents = try await stream.next(wanted: .max) { count += documents.count }
        return count
    }
}

extension ScanContext {
    convenience init(everythingIn table: TableSchema, _ operation: Operation) throws(DocumentError) {
        self.init(table, filter: try Filter(Document(), context: operation.context), operation)
    }
}
