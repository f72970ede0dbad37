// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// The paths of a set's and a map's cells: the ordered encoding of the element or the key.
///
/// For most types that has no form for a value of no bytes. Its path has no bytes either, and so comes before all others, as the
/// value does.
extension OrderedEncoding {
    /// Appends the path of a set's element or of a map's key.
    package static func appendPath(_ value: ByteView, type: CQLType, to writer: inout ByteWriter) {
        if value.isEmpty, !hasEmptyForm(type) { return }
        append(value, type: type, descending: false, to: &writer)
    }

    /// Whether the ordered encoding tells no bytes from all other values. A path is never changed: what is stored under it
    /// could no longer be deleted.
    private static func hasEmptyForm(_ type: CQLType) -> Bool {
        switch type {
        case .inet, .duration: true
        default: type.hasEmptyValue
        }
    }

    /// Appends the serialized value that a path names.
    ///
    /// - Throws: when the bytes aren't a path of `type`; what was appended is then undefined.
    package static func decodePath(
        _ path: ByteView,
        type: CQLType,
        into writer: inout ByteWriter
    ) throws(MalformedBytes) {
        if path.isEmpty { return }
        var reader = ByteReader(path)
        try decode(type, descending: false, from: &reader, into: &writer)
    }
}
