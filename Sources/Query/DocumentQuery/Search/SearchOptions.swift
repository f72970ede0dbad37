// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// A document of options in `$search` or in the definition of its index. Null counts as absent, as in MongoDB.
struct SearchOptions {
    /// MongoDB passes on every error of its search service as `UnknownError`.
    private static let code: ErrorCode = 8

    /// Where it stands, for messages.
    let name: String
    let document: Document

    /// - Parameters:
    ///   - known: nil to take any field.
    ///   - unsupported: the fields that MongoDB has and Tholos refuses.
    init(
        _ value: Value?,
        named name: String,
        known: Set<String>?,
        unsupported: @autoclosure () -> Set<String> = []
    ) throws(DocumentError) {
        guard let document = value?.asDocument else { throw DocumentError(Self.code, name, needs: "a document", got: value) }
        (self.name, self.document) = (name, document)
        try charge(64 + document.size / 16)
        for field in document where known?.contains(field.name) == false {
            guard unsupported().contains(field.name) else { throw Self.mistake("\(name) has no option \(field.name.excerpt)") }
            if !field.value.isNullish, field.value != false { throw Self.refusal("\(name).\(field.name)") }
        }
    }

    static func mistake(_ message: String) -> DocumentError { DocumentError(code, message) }

    static func refusal(_ subject: String) -> DocumentError { DocumentError(.commandNotSupported, "\(subject) is not supported") }

    subscript(option: String) -> Value? { document[option].nonNull }

    func wrong(_ option: String, needs: String) -> DocumentError {
        DocumentError(Self.code, "\(name).\(option)", needs: needs, got: document[option])
    }

    /// Nil if the option is absent.
    func read<Output>(
        _ option: String,
        needs: @autoclosure () -> String,
        _ convert: (Value) -> Output?
    ) throws(DocumentError) -> Output? {
        guard let value = self[option] else { return nil }
        guard let converted = convert(value) else { throw wrong(option, needs: needs()) }
        return converted
    }

    func string(_ option: String) throws(DocumentError) -> String? { try read(option, needs: "a string", \.asString) }

    func bool(_ option: String) throws(DocumentError) -> Bool? { try read(option, needs: "true or false", \.asBool) }

    func integer(_ option: String, in range: ClosedRange<Int> = 0...Int(Int32.max)) throws(DocumentError) -> Int? {
        try read(option, needs: "an integer from \(range.lowerBound) to \(range.upperBound)") { value in
            (value.type == .decimal ? nil : value.asExactInt64).flatMap { range.contains(Int($0)) ? Int($0) : nil }
        }
    }

    func choice(_ option: String, among choices: [String]) throws(DocumentError) -> String? {
        try read(option, needs: "one of \(choices.joined(separator: ", "))") {
            $0.asString.flatMap { choices.contains($0) ? $0 : nil }
        }
    }

    /// The elements of an array, which must not be empty, or else the one value.
    func list(_ option: String) throws(DocumentError) -> [Value]? {
        try read(option, needs: "at least one element") { $0.asArray?.isEmpty == true ? nil : $0.asArray ?? [$0] }
    }

    /// Most options are absent, and making their sets would take longer than the rest of the parsing.
    func options(
        _ option: String,
        known: @autoclosure () -> Set<String>?,
        unsupported: @autoclosure () -> Set<String> = []
    ) throws(DocumentError) -> SearchOptions? {
        guard let value = self[option] else { return nil }
        return try SearchOptions(value, named: "\(name).\(option)", known: known(), unsupported: unsupported())
    }

    func require<Output>(_ option: String, _ value: Output?) throws(DocumentError) -> Output {
        guard let value else { throw Self.mistake("\(name) needs the option \(option)") }
        return value
    }
}
