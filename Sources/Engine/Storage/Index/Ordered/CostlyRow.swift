// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model

/// A copy of a row whose terms take too long to extract on a shard.
package final class CostlyRow: @unchecked Sendable {  // Owner: the cursor, which waits while `extract` runs.
    let key: [UInt8]
    let fragment: [UInt8]
    private(set) var firstTerm: [UInt8]?
    private let scan: OrderedScan
    private let schema: TableSchema
    private let extractors: TermExtractorFactory?

    init(key: ByteView, fragment: ByteView, in scan: OrderedScan, of table: TableStore) {
        (self.key, self.fragment, self.scan) = (key.array, fragment.array, scan)
        (schema, extractors) = (table.schema, table.extractors)
    }

    package var size: Int { fragment.count }

    fileprivate func extract() {
        let reader: IndexTermReader? = IndexTermReader(scan.index, of: schema, extractors: extractors)
        firstTerm = key.withView { key in fragment.withView { reader?.firstTermUnbounded(key: key, fragment: $0, in: scan) } }
    }
}

extension ShardStore {
    package var monotonicNanoseconds: UInt64 { environment.clock.monotonicNanoseconds() }

    /// Finds a row's first term off the shard, and then calls `done` on it.
    package func extract(_ row: CostlyRow, done: @escaping @Sendable () -> Void) {
        environment.computing.execute { [self] in
            row.extract()
            executor.execute(done)
        }
    }
}
