// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment
internal import Storage

/// The rows that the scans of a multikey index have given, by the hashes of their keys.
final class GivenRows {
    /// So many need no reservation.
    private static let notedMax: Int = 4096

    private let hashes: SpillingHashSet
    private let seed: UInt64
    private var noted: [UInt128] = []

    init(_ scan: ScanContext) {
        hashes = SpillingHashSet("the scan of an index of arrays", scan.context ?? scan.operation.context)
        seed = scan.operation.service.random.next()
    }

    /// A cheap `insert` for a scan that will hardly need it. It keeps only the first rows.
    func note(_ rows: [IndexRow]) {
        for row in rows.prefix(Self.notedMax - noted.count) { noted.append(UInt128(hashing: row.key, seed: seed)) }
    }

    /// As `SpillingHashSet.insert`.
    func insert(_ rows: [IndexRow], limit: Int) async throws(DocumentError) -> [Bool] {
        if !noted.isEmpty { _ = try await hashes.insert(exchange(&noted, with: [])) }
        return try await hashes.insert(rows.map { UInt128(hashing: $0.key, seed: seed) }, limit: limit)
    }
}
