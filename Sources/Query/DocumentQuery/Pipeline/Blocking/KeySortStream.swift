// SPDX-License-Identifier: Apache-2.0

package import BSON

/// Sorts documents by bytes that the caller derives from each, on disk if they do not fit in memory.
package final class KeySortStream: DocumentStream {
    private let sorted: BlockingStream

    /// - Parameter name: of the work, for errors.
    package init(_ name: String, _ input: any DocumentStream, context: QueryContext, key: @escaping (Document) throws -> [UInt8]) {
        sorted = BlockingStream(input, context, Sorter(name, limit: nil, context: context, key: key))
    }

    package func next(wanted: Int) async throws(DocumentError) -> [Document]? { try await sorted.next(wanted: wanted) }
}
