// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Model

/// Reads an SSTable to its end, to find everything that would stop its import before anything is written.
package final class SSTableVerifier {
    package private(set) var rowCount: Int = 0
    private let scanner: SSTableScanner
    private let validator: EntryValidator

    /// - Parameter scanner: one that has read no entry yet.
    package init(_ scanner: SSTableScanner, table: TableSchema) {
        self.scanner = scanner
        validator = EntryValidator(table)
    }

    /// Checks some more entries.
    ///
    /// Returns false when the whole file is verified.
    package func step() throws(CassandraError) -> Bool {
        for _ in 0..<256 {
            guard try scanner.advance() else {
                try scanner.verifyEnd()
                return false
            }
            if let problem = problem() { throw scanner.refusal(problem) }
        }
        return true
    }

    private func problem() -> String? {
        switch scanner.entry {
        case .partition:
            guard let deletion = scanner.deletion else { return nil }
            var value = ByteWriter()
            EntryHeader.appendPartitionDeletion(deletion, to: &value)
            return validator.problem(key: scanner.key.view, value: value.view)
        case .row:
            guard !RowMerge.isEmpty(scanner.value.view) else { return nil }
            rowCount += 1
            return validator.problem(key: scanner.key.view, value: scanner.value.view)
        case .marker:
            var problem: String?
            scanner.emitClosedRanges { problem = problem ?? validator.problem(key: $0, value: $1) }
            return problem
        }
    }
}
