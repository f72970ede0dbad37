// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import Foundation

/// How far a backup has come, so that another run can resume it.
struct BackupCheckpoint: Codable, Equatable {
    /// The saved rows of a table.
    struct Copy: Codable, Equatable {
        /// The encoded schema of the table.
        let table: Data
        let rows: Int
        let data: BlockFile.Summary
        /// Where the scan continues; nil if the file is finished.
        let next: String?
    }

    /// An older backup starts over, in seconds, so that a new run does not yield stale data.
    private static let ageMax: Int64 = 24 * 3600
    /// Smaller tables are read again, which spares a checkpoint for each.
    static let tableSizeMin: Int = 1 << 20

    var version: Int = 1
    let keyspaces: [String]
    var consistency: String
    /// When the first run began, in seconds since 1970.
    var started: Int64
    /// The time before all copies, from which the histories must be saved.
    var historyStart: BackupTime?
    var copies: [Copy] = []

    func canResume(_ earlier: BackupCheckpoint) -> Bool {
        earlier.version == version && Set(earlier.keyspaces) == Set(keyspaces) && earlier.consistency == consistency
            && (started - Self.ageMax...started + 60).contains(earlier.started)
    }
}
