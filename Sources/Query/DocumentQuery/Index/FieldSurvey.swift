// SPDX-License-Identifier: Apache-2.0

internal import BSON
package import Bytes

/// What index keys do not tell of the documents of one file: the types and the order of the fields of a `CoveredKey`.
///
/// The bits are stored (docs/internals/formats/documents.md).
struct FieldTraits {
    /// What a field holds in some document.
    struct Kinds: OptionSet {
        let rawValue: UInt64

        static var int32: Kinds { Kinds(rawValue: 1) }
        static var int64: Kinds { Kinds(rawValue: 2) }
        static var double: Kinds { Kinds(rawValue: 4) }
        /// A decimal or a negative zero.
        static var otherNumber: Kinds { Kinds(rawValue: 8) }
        static var symbol: Kinds { Kinds(rawValue: 16) }
        static var null: Kinds { Kinds(rawValue: 32) }
        static var missing: Kinds { Kinds(rawValue: 64) }
    }

    /// The highest bit tells them from those of a file without a survey.
    var bits: UInt64 = 1 << 63

    func kinds(of field: Int) -> Kinds { Kinds(rawValue: bits >> (12 * field) & 127) }

    /// A bit for each field that precedes this one in some document. Its own is set if a document has it twice.
    func predecessors(of field: Int) -> UInt32 { UInt32(bits >> (12 * field + 7) & 31) }

    mutating func add(_ kinds: Kinds, predecessors: UInt32, to field: Int) {
        bits |= (kinds.rawValue | UInt64(predecessors) << 7) << (12 * field)
    }
}

/// Collects the `FieldTraits` of all indexes of a collection, in one pass over each document.
package struct FieldSurvey {
    private struct Entry {
        /// In `nameBytes`.
        let name: Range<Int>
        var kinds: FieldTraits.Kinds = []
        /// A bit for each entry.
        var predecessors: UInt64 = 0
    }

    private let keys: [CoveredKey?]
    private var names: [[UInt8]] = []
    private var nameBytes: [UInt8] = []
    private var entries: [Entry] = []
    /// The `bit` of each name, which rules out most other fields without a comparison.
    private var nameBits: UInt64 = 0
    /// The entries that every document has had; nil before the first.
    private var alwaysPresent: UInt64?

    package init(_ keys: [CoveredKey?]) {
        self.keys = keys
        for case let name? in keys.flatMap({ $0?.names ?? [] }) where !names.contains(name) && names.count < UInt64.bitWidth {
            names.append(name)
            entries.append(Entry(name: nameBytes.count..<nameBytes.count + name.count))
            nameBytes += name
            nameBits |= name.withView(Self.bit)
        }
    }

    package mutating func add(_ document: ByteView) {
        var present: UInt64 = 0
        let nameBytes = nameBytes
        nameBytes.withView { known in
            // A stored document has one `_id`, which comes first. So the other fields matter only to other indexes.
            if entries.count == 1, let id = Document(borrowing: document).first, id.nameBytes.equals(known) {
                entries[0].kinds.formUnion(Self.kind(id.type, id.payload))
                present = 1
                return
            }
            let nameBits: UInt64 = nameBits
            document.forEachElement { type, name, payload in
                guard nameBits & Self.bit(of: name) != 0,
                    let place = entries.firstIndex(where: { $0.name.count == name.count && known[$0.name].equals(name) })
                else { return }
                entries[place].kinds.formUnion(Self.kind(type, payload))
                entries[place].predecessors |= present
                present |= 1 << place
            }
        }
        alwaysPresent = present & (alwaysPresent ?? .max)
    }

    @inline(__always)
    private static func bit(of name: ByteView) -> UInt64 {
        name.isEmpty ? 1 : 1 &<< UInt64(truncatingIfNeeded: name.count &+ 5 &* Int(name[0]) &+ 11 &* Int(name[name.count &- 1]))
    }

    private static func kind(_ type: BSONType, _ payload: ByteView) -> FieldTraits.Kinds {
        switch type {
        case .int32: .int32
        case .int64: .int64
        case .double: payload.loadLittleEndian(0, as: UInt64.self) == 1 << 63 ? .otherNumber : .double
        case .decimal: .otherNumber
        case .symbol: .symbol
        case .null: .null
        default: []
        }
    }

    /// `FieldTraits.bits` for each index; 0 if they are not known.
    package var traits: [UInt64] {
        keys.map { key in
            guard let key, let alwaysPresent, key.names.allSatisfy({ $0.map(names.contains) ?? true }) else { return 0 }
            let places = key.names.map { $0.flatMap(names.firstIndex) }
            var traits = FieldTraits()
            for case (let field, let place?) in places.enumerated() {
                var predecessors: UInt32 = 0
                for case (let other, let bit?) in places.enumerated() where entries[place].predecessors >> bit & 1 == 1 {
                    predecessors |= 1 << other
                }
                let absence: FieldTraits.Kinds = alwaysPresent >> place & 1 == 1 ? [] : .missing
                traits.add(entries[place].kinds.union(absence), predecessors: predecessors, to: field)
            }
            return traits.bits
        }
    }
}
