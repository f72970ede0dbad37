// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import CICU
internal import CStemmer

/// The libraries that have made some terms. A node uses only terms whose mark `isCurrent` (docs/internals/search.md#libraries).
///
///     mark = release of ICU (4 bytes) identity of libstemmer (8 bytes)
package struct LibraryMark: Sendable, Equatable, CustomStringConvertible {
    package static let size: Int = 12
    /// Those of this process.
    package static let current: LibraryMark = LibraryMark(icu: icu_release(), stemmerBuild: library_identity(stemmer_code()))
    /// For a build of libstemmer, another of the same source that stands for it, so that nodes of both kinds share their terms.
    ///
    /// The packages are made with Debian 12's 2.2.0-2, whose build for x86-64 stands for that for ARM64.
    private static let equalBuilds: [UInt64: UInt64] = [0x94C7_D0D8_FAF7_7912: 0x3B1F_5D76_6534_E54A]

    private let icu: UInt32
    /// libstemmer tells no version, so its build stands for one. It is 0 for terms without stems.
    private let stemmer: UInt64

    package var withoutStemmer: LibraryMark { LibraryMark(icu: icu, stemmer: 0) }

    /// Whether this process would make the same terms.
    package var isCurrent: Bool { self == Self.current || self == Self.current.withoutStemmer }

    package var description: String {
        "ICU \(icu >> 24).\(icu >> 16 & 0xFF)" + (stemmer == 0 ? "" : " and the build \(String(stemmer, radix: 16)) of libstemmer")
    }

    package var bytes: [UInt8] {
        var writer: ByteWriter = ByteWriter(capacity: Self.size)
        writer.appendBigEndian(icu)
        writer.appendBigEndian(stemmer)
        return writer.array
    }
}

extension Analyzer.Kind {
    /// Those of a language do.
    package var usesStemmer: Bool { StopWords.lists[rawValue] != nil }
}

extension LibraryMark {
    /// - Parameter stemmerBuild: the hash of the library's build id, or of its code if it has none.
    init(icu: UInt32, stemmerBuild: UInt64) { self.init(icu: icu, stemmer: max(Self.equalBuilds[stemmerBuild] ?? stemmerBuild, 1)) }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        icu = try reader.readBigEndian()
        stemmer = try reader.readBigEndian()
    }
}
