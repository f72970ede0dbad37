// SPDX-License-Identifier: Apache-2.0

package import Environment

/// A source of random numbers as the standard library wants it.
package struct SourceGenerator: RandomNumberGenerator {
    private let source: any RandomSource

    package init(_ source: any RandomSource) { self.source = source }

    package mutating func next() -> UInt64 { source.next() }
}
