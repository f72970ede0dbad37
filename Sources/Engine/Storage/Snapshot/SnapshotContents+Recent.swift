// SPDX-License-Identifier: Apache-2.0

package import Environment

extension SnapshotContents {
    /// Only the files that may hold a write which was made and stamped after a time, in microseconds since 1970.
    package func written(after time: Int64, fileSystem: any FileSystem) throws -> SnapshotContents {
        var recent = self
        recent.files = try files.filter { file in
            let statistics = try SSTableReader.open(fileSystem: fileSystem, path: file.path).statistics
            return min(statistics.createdAt, statistics.maxTimestamp) > time
        }
        return recent
    }
}
