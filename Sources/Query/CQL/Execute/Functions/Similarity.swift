// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// How near two vectors of floats are to each other: from 0, or a little above, to 1 for the same direction or place.
enum Similarity: Hashable, Sendable {
    case cosine, euclidean
    /// As `cosine`, for vectors whose length is 1; of others it may be any number.
    case dotProduct

    /// The similarity of two vectors of as many elements.
    func of(_ a: [UInt8], _ b: [UInt8]) throws(CQLError) -> Float {
        // In doubles, so that the order of the additions doesn't show.
        var (product, distance, squareOfA, squareOfB) = (0.0, 0.0, 0.0, 0.0)
        a.withView { a in
            b.withView { b in
                for offset in stride(from: 0, to: min(a.count, b.count) - 3, by: 4) {
                    let x = Double(Float(bitPattern: a.loadBigEndian(offset, as: UInt32.self)))
                    let y = Double(Float(bitPattern: b.loadBigEndian(offset, as: UInt32.self)))
                    product += x * y
                    distance += (x - y) * (x - y)
                    squareOfA += x * x
                    squareOfB += y * y
                }
            }
        }
        switch self {
        case .euclidean: return Float(1 / (1 + distance))
        case .dotProduct: return Float((1 + product) / 2)
        case .cosine:
            guard squareOfA != 0, squareOfB != 0 else {
                throw .invalid("Function system.similarity_cosine doesn't support all-zero vectors.")
            }
            return Float((1 + product / (squareOfA * squareOfB).squareRoot()) / 2)
        }
    }
}
