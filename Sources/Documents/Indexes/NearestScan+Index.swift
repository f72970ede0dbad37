// SPDX-License-Identifier: Apache-2.0

internal import DocumentQuery
internal import Model
internal import Storage

extension NearestScan {
    /// Reads the rings from an index.
    ///
    /// `first` is the scan of the first one.
    func stream(first: any DocumentStream, of index: Collection.Index, _ query: Query, _ scan: ScanContext) -> any DocumentStream {
        stream(first: first, limit: query.end, context: query.context) { ranges in
            IndexStream(index.request(for: ranges, of: query), scan)
        }
    }
}
