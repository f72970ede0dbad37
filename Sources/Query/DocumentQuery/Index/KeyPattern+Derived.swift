// SPDX-License-Identifier: Apache-2.0

internal import BSON

extension KeyPattern {
    /// How a field gets its values, if they are not simply those at its path.
    indirect enum Derivation: Sendable {
        case text(TextIndex)
        case geo(GeoIndex)
        case wildcard(WildcardPattern)
        /// For sorts.
        case computed(Metadata.Source)
    }

    /// Passes on the values of a text or wildcard field until `body` returns false, and returns whether they meet an array.
    ///
    /// Such a field is the only derived one of its index. It may have millions of values, so they are not collected.
    func forEachValue(of number: Int, in document: Document, _ body: (Place) -> Bool) throws(DocumentError) -> Bool {
        try parts[number].text?.forEachWord(in: document) { body(.derived(.string(String(decoding: $0, as: UTF8.self)))) }
        guard let wildcard = parts[number].wildcard else { return false }
        let (count, meetsArray): (Int, Bool) = wildcard.forEachValue(in: document, body)
        // The fields before the wildcard can then serve queries by themselves.
        if count == 0, number > 0 { _ = body(.derived(.minKey)) }
        return meetsArray
    }

    /// The values of each geospatial or computed field.
    ///
    /// A document has a key for every combination, so none if one field has no value.
    func derivedPlaces(of document: Document, shapes: ShapeLimits?) throws(DocumentError) -> [(part: Int, places: [Place])] {
        var all: [(part: Int, places: [Place])] = []
        for (number, part) in parts.enumerated() {
            var places: [Place] = []
            switch part.derivation {
            case nil, .text, .wildcard: continue
            case .geo(let index):
                for (geometry, _) in try index.locations(at: part.path, in: document, limits: shapes) {
                    try charge(64)
                    places += index.cells(of: geometry).map { .derived($0.value) }
                }
            case .computed(let source): places = [.derived(try source(document) ?? .null)]
            }
            all.append((number, places))
        }
        // Of several geospatial fields, one is enough.
        return all.contains { !$0.places.isEmpty } ? all.map { ($0.part, $0.places.isEmpty ? [.missing] : $0.places) } : all
    }

    /// Text and wildcard indexes allow no arrays in their other fields.
    func arrayFault(multikeyFields: UInt32) -> Fault? {
        guard let number = parts.indices.first(where: { parts[$0].derivation == nil && multikeyFields >> $0 & 1 == 1 }) else {
            return nil
        }
        let problem = "cannot index an array in \(parts[number].path.text.excerpt), since the index also has a"
        if parts.contains(where: { $0.text != nil }) { return .refused(DocumentError(201, "\(problem) text field")) }
        return parts.contains { $0.wildcard != nil } ? .refused(DocumentError(7_246_301, "\(problem) wildcard")) : nil
    }
}

extension KeyPattern.Part {
    var text: TextIndex? { if case .text(let index) = derivation { index } else { nil } }
    var geo: GeoIndex? { if case .geo(let index) = derivation { index } else { nil } }
    var wildcard: WildcardPattern? { if case .wildcard(let pattern) = derivation { pattern } else { nil } }
}
