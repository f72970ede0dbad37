// SPDX-License-Identifier: Apache-2.0

internal import BSON
public import TholosClient

/// A document or any other BSON value. Filters, updates and pipelines are literals of it, whose fields keep their order.
///
///     let filter: TholosBSON = ["shelf": "lamps", "price": ["$lte": .value(limit)]]
///
/// A value is never parsed as text. A value that BSON cannot hold fails the request that uses it.
public struct TholosBSON: Sendable {
    private let result: Result<BSON.Value, TholosError>

    init(_ value: BSON.Value) { result = .success(value) }
    private init(catching body: () throws(TholosError) -> BSON.Value) { result = Result(catching: body) }

    /// BSON's null.
    public static let null: TholosBSON = TholosBSON(BSON.Value.null)

    /// The value of a variable, for use in a literal.
    ///
    /// In a filter, compare a dictionary from outside with `$eq`, because its keys could be operators. In a pipeline, put a
    /// string from outside into `$literal`, because it could name a field.
    public static func value(_ value: some Encodable) -> TholosBSON {
        TholosBSON { () throws(TholosError) in try BSON.Value(encoding: value) }
    }

    /// A field of a document; nil if it has none of that name, or is no document.
    public subscript(field: String) -> TholosBSON? { (try? get())?.asDocument?[field].map { TholosBSON($0) } }

    /// The value as a Swift type.
    public func decode<T: Decodable>(_ type: T.Type = T.self) throws(TholosError) -> T { try get().decode(type) }

    func get() throws(TholosError) -> BSON.Value { try result.get() }

    /// The document that it must be. `role` is for the error.
    func document(for role: String) throws(TholosError) -> BSON.Value { .document(try get().document(for: role)) }
}

extension TholosBSON: ExpressibleByDictionaryLiteral, ExpressibleByArrayLiteral, ExpressibleByStringInterpolation,
    ExpressibleByIntegerLiteral, ExpressibleByFloatLiteral, ExpressibleByBooleanLiteral
{
    /// A document of these fields, in this order.
    public init(_ fields: [(name: String, value: TholosBSON)]) {
        self.init { () throws(TholosError) in
            try BSON.Value(fields: fields.map { (field) throws(TholosError) in (field.name, try field.value.get()) })
        }
    }

    /// A document.
    public init(dictionaryLiteral fields: (String, TholosBSON)...) { self.init(fields) }

    /// An array.
    public init(arrayLiteral values: TholosBSON...) { self = .value(values) }

    /// A string.
    public init(stringLiteral text: String) { self.init(BSON.Value.string(text)) }

    /// An int, or a long if it needs more than 32 bits.
    public init(integerLiteral number: Int) { self.init(BSON.Value.integer(number)) }

    /// A double.
    public init(floatLiteral number: Double) { self.init(BSON.Value.double(number)) }

    /// A boolean.
    public init(booleanLiteral flag: Bool) { self.init(BSON.Value.bool(flag)) }
}

extension TholosBSON: Equatable, CustomStringConvertible, Codable {
    /// Compares as the server does, so numbers of different types can be equal.
    public static func == (a: TholosBSON, b: TholosBSON) -> Bool {
        guard let a = try? a.get(), let b = try? b.get() else { return a.description == b.description }
        return a.compare(b) == 0
    }

    /// Relaxed Extended JSON.
    public var description: String {
        do { return ExtendedJSON.text(try get()) } catch { return "(\(error))" }
    }

    /// Outside of the database, reads a string of Extended JSON.
    public init(from decoder: any Decoder) throws { self.init(try ExtendedJSON.parse(String(from: decoder))) }

    /// Outside of the database, writes a string of canonical Extended JSON.
    public func encode(to encoder: any Encoder) throws { try ExtendedJSON.text(get(), .canonical).encode(to: encoder) }
}

extension TholosBSON: DirectlyCoded {
    package init?(coded: CodedValue) {
        guard let value = try? BSON.Value(coded: coded) else { return nil }
        self.init(value)
    }

    package func coded() throws(TholosError) -> CodedValue { CodedValue(.other, origin: try get()) }
}
