// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// The keys of an imported non-frozen set or map, or the fields of a user-defined type, whose elements bring their write times.
///
/// A file has no tombstones, so only a comparison with the stored elements shows which ones its source has removed.
package struct ImportedKeys {
    private var paths: Set<[UInt8]> = []

    /// - Parameter value: a valid one of the type.
    package init(_ value: ByteView, of type: CQLType) {
        if case .userDefined(let definition, _) = type {
            var fields = ElementReader(tuple: value)
            for place in definition.types.indices where fields.nextField() != nil { paths.insert(UserType.path(ofField: place)) }
        } else if let keyType = type.pathType, value.count >= 4 {
            var elements = ElementReader(tuple: value.dropFirst(4))
            while let key = elements.nextField() {
                var path = ByteWriter()
                OrderedEncoding.appendPath(key, type: keyType, to: &path)
                paths.insert(path.array)
                if case .map = type { _ = elements.nextField() }
            }
        }
    }

    /// The stored elements that it lacks, unless they are newer than all of its own.
    package func removed(from stored: [ImportedList.Stored], newest: Int64) -> [ImportedList.Stored] {
        // Different values with one write time must not delete each other.
        let addsNothing = paths.isSubset(of: stored.map(\.path))
        return stored.filter { !paths.contains($0.path) && ($0.timestamp < newest || $0.timestamp == newest && addsNothing) }
    }
}

extension CQLType {
    /// Whether an import writes it as an `ImportedList`. Other non-frozen types have `ImportedKeys`.
    package var isList: Bool { if case .list = self { true } else { false } }
}
