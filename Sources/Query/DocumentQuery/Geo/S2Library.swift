// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import CSphere

/// The library for geometry on the globe, which a build from source may lack.
///
/// The parsers of such a build refuse whatever needs it, so no later step has to check.
package enum S2Library {
    package static var isAvailable: Bool { sphere_is_available() }

    private static let advice: String =
        "needs the S2 geometry library, and this Tholos was built without it; use the .deb, the tarball or the container image,"
        + " or install S2 (libs2-dev) and make a clean build"

    package static func refusal(of subject: String) -> DocumentError { DocumentError(.notImplemented, "\(subject) \(advice)") }

    static func require(for subject: @autoclosure () -> String) throws(DocumentError) {
        guard isAvailable else { throw refusal(of: subject()) }
    }

    /// The name of a stored index, if this build cannot maintain it because of its key or its partial filter.
    package static func nameOfRefusedIndex(stored: [UInt8]) -> String? {
        guard !isAvailable, let specification = IndexDefinition.specification(stored: stored) else { return nil }
        do {
            _ = try IndexDefinition(specification: specification)
            return nil
        } catch {
            return error.code == .notImplemented ? specification["name"]?.asString : nil
        }
    }
}
