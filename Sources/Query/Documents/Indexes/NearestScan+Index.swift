// SPDX-License-Identifier: Apache-2.0

internal import DocumentQuery
internal import Model
internal import Storage

extension NearestScan {
    /// Reads the rings from an index.
    ///
    /// `first` is the scan of the first one. `wrap` may add any matches to a scan, since a ring keeps only its own.
    func stream(
        first: any DocumentStream,
        of index: Collection.Index,
        _ query: Query,
        _ scan: ScanContext,
        wrap: ((any DocumentStream) -> any DocumentStream)?
    ) -> any DocumentStream {
        stream(first: wrap?(first) ?? first, limit: query.end, context: query.context) { ranges in
            let ring: IndexStream = IndexStream(index.request(for: ranges, of: query), scan)
            return wrap?(ring) ?? ring
        }
    }
}
