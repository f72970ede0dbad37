// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// A source of random numbers as the standard library wants it.
struct SourceGenerator: RandomNumberGenerator {
    private let source: any RandomSource

    init(_ source: any RandomSource) { self.source = source }

    mutating func next() -> UInt64 { source.next() }
}
