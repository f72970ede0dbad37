// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Reads an SSTable to its end, to find everything that would stop its import before anything is written.
package final class SSTableVerifier {
    package private(set) var rowCount: Int = 0
    private let scanner: SSTableScanner
    private let validator: EntryValidator
    /// The digest cannot be checked after a part of the file was read twice.
    private var hasSkipped: Bool = false
    /// Gets each entry, in the form that a mutation has.
    package var observe: (_ key: ByteView, _ value: ByteView) -> Void = { _, _ in }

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
                if !hasSkipped { try scanner.verifyEnd() }
                return false
            }
            if let problem = problem() { throw scanner.refusal(problem) }
        }
        return true
    }

    /// Like `step`, but it reports a partition that cannot be loaded, and then continues with the next one.
    package func step(refused: (CassandraError) -> Void) throws(CassandraError) -> Bool {
        do {
            return try step()
        } catch {
            guard error.isOfPartition else { throw error }
            refused(error)
            hasSkipped = true
            try scanner.skipPartition()
            return true
        }
    }

    private func check(key: ByteView, value: ByteView) -> String? {
        if let problem = validator.problem(key: key, value: value) { return problem }
        observe(key, value)
        return nil
    }

    private func problem() -> String? {
        switch scanner.entry {
        case .partition:
            guard let deletion = scanner.deletion else { return nil }
            var value = ByteWriter()
            EntryHeader.appendPartitionDeletion(deletion, to: &value)
            return check(key: scanner.key.view, value: value.view)
        case .row:
            guard !RowMerge.isEmpty(scanner.value.view) else { return nil }
            rowCount += 1
            return check(key: scanner.key.view, value: scanner.value.view)
        case .marker:
            var problem: String?
            scanner.emitClosedRanges { problem = problem ?? check(key: $0, value: $1) }
            return problem
        }
    }
}
