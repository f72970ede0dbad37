// SPDX-License-Identifier: Apache-2.0

package import CQLProtocol

/// The values of a statement's markers: `[1, "lamp"]` by position, `["id": 1, "name": "lamp"]` by name, or the properties of a value.
///
/// A marker `:name` has that name, and a `?` has the name of its column. Names may differ in case and underscores.
public struct TholosArguments: Sendable, ExpressibleByArrayLiteral, ExpressibleByDictionaryLiteral {
    private enum Form {
        case positions
        case names([String])
        case properties([String])
    }

    private let form: Form
    private let values: [CodedValue]

    /// One value for each marker.
    public init(_ values: [any TholosBindable]) { self.init(positions: values.map { CodedValue($0.tholosValue) }) }

    /// One value for each marker.
    public init(arrayLiteral values: any TholosBindable...) { self.init(values) }

    /// Values by the names of their markers.
    ///
    /// A marker without a value is *unset*: its column stays as it is, where a null would delete it.
    public init(named values: [String: any TholosBindable]) { self.init(pairs: Array(values)) }

    /// Values by the names of their markers, as in `init(named:)`.
    public init(dictionaryLiteral values: (String, any TholosBindable)...) { self.init(pairs: values) }

    /// The properties of a value, which must have one for each marker and may have more. A property that is nil is null.
    public init(encoding value: some Encodable) throws(TholosError) {
        let fields = try Self.properties(of: value)
        form = .properties(fields.map(\.name))
        values = fields.map(\.value)
    }

    package init(positions: [CodedValue]) {
        form = .positions
        values = positions
    }

    private init(pairs: [(key: String, value: any TholosBindable)]) {
        form = .names(pairs.map(\.key))
        values = pairs.map { CodedValue($0.value.tholosValue) }
    }

    static func properties(of value: some Encodable) throws(TholosError) -> [CodedValue.Field] {
        guard let fields = try CodedValue(encoding: value).fields else {
            throw TholosError(.invalidArgument, "expected a value with properties, got \(type(of: value))")
        }
        return fields
    }

    /// Whether the statement can do without being prepared.
    var isNone: Bool { if case .positions = form { values.isEmpty } else { false } }

    package func bind(to markers: [ColumnSpecification]) throws(TholosError) -> BoundValues {
        var builder = BoundValuesBuilder()
        for (position, marker) in zip(try positions(for: markers.map(\.name)), markers) {
            if let position {
                builder.append(try values[position].serialized(as: marker.type, marker: marker.name))
            } else {
                builder.appendUnset()
            }
        }
        return builder.finish()
    }

    /// Where the value of each marker is; nil for one that is unset.
    private func positions(for markers: [String]) throws(TholosError) -> [Int?] {
        switch form {
        case .positions:
            guard values.count == markers.count else {
                throw TholosError(.invalidArgument, "the statement has \(markers.count) markers, but got \(values.count) values")
            }
            return Array(values.indices)
        case .names(let names):
            let positions = markers.map { names.firstIndex(resembling: $0) }
            guard let unused = names.indices.first(where: { !positions.contains($0) }) else { return positions }
            throw TholosError(.invalidArgument, "no marker takes the value \(names[unused]); the markers are \(markers)")
        case .properties(let names):
            let positions = markers.map { names.firstIndex(resembling: $0) }
            guard let missing = positions.firstIndex(of: nil) else { return positions }
            throw TholosError(.invalidArgument, "the marker \(markers[missing]) has no property; the properties are \(names)")
        }
    }
}
