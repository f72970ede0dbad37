// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment
internal import Storage

/// The rows that the scans of a multikey index have given, by the hashes of their keys.
final class GivenRows {
    /// So many need no reservation.
    private static let notedMax: Int = 4096

    private let context: QueryContext
    private lazy var hashes: SpillingHashSet = SpillingHashSet("the scan of an index of arrays", context)
    private let seed: UInt64
    private var noted: [UInt128] = []

    init(_ scan: ScanContext) {
        context = scan.context ?? scan.operation.context
        seed = scan.operation.runtime.random.next()
    }

    /// A cheap `insert` for a scan that will hardly need it. It keeps only the first rows.
    func note(_ rows: [IndexRow]) {
        if noted.isEmpty { noted.reserveCapacity(min(rows.count, Self.notedMax)) }
        for number in rows.indices.prefix(Self.notedMax - noted.count) {
            noted.append(UInt128(hashing: rows[number].key, seed: seed))
        }
        extendLifetime(rows)
    }

    /// As `SpillingHashSet.insert`.
    func insert(_ rows: [IndexRow], limit: Int) async throws(DocumentError) -> [Bool] {
        if !noted.isEmpty { _ = try await hashes.insert(exchange(&noted, with: [])) }
        return try await hashes.insert(rows.map { UInt128(hashing: $0.key, seed: seed) }, limit: limit)
    }
}
