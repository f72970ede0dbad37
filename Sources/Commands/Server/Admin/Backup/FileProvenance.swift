// SPDX-License-Identifier: Apache-2.0

import Bytes
internal import Environment
import Foundation
internal import Node
import Storage

/// Tells copies of a node's files from the originals, by the metadata that a copy does not keep.
extension AdminContext {
    /// `INODE-PLACE`: the data folder's inode, and a hash of its machine and path.
    var folderFingerprint: String? {
        // The folder itself may be the root of a volume, which has the same inode everywhere.
        let path = URL(fileURLWithPath: "\(node.options.dataDirectory)/metadata").resolvingSymlinksInPath().path
        var status = stat()
        guard stat(path, &status) == 0 else { return nil }
        let machine = (try? SmallFile(path: "/etc/machine-id", fileSystem: node.environment.fileSystem).read()) ?? []
        return "\(status.st_ino)-" + String((machine + Array(path.utf8)).withView { Checksum.xxh3($0) }, radix: 16)
    }

    /// Whether a snapshot has appeared while the node ran. An earlier change time may be from a move of the data folder, or a `chown`.
    func isCopiedSinceStart(_ snapshot: SnapshotFacts) -> Bool {
        var status = stat()
        guard stat("\(snapshot.folder)/manifest.txt", &status) == 0 else { return false }
        let changed = Int64(status.st_ctim.tv_sec) * 1000 + Int64(status.st_ctim.tv_nsec) / 1_000_000
        return changed > node.environment.clock.microsecondsSinceEpoch() / 1000 - Int64(millisecondsSince(startedAt))
    }
}
