// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import BackupData
internal import Bytes
import Foundation
import Model

/// The history that `backup --follow` adds to a backup: a chain of segments in its folder `history`
/// (docs/internals/formats/tools.md).
///
/// A segment appears whole or not at all. It has one or more *rounds*, each with the records of a span of time.
struct HistoryLog {
    /// A file with the records after `start` and up to `end`.
    struct Segment: Equatable {
        let start: Int64
        let end: Int64

        var name: String { "\(start)-\(end)\(HistoryLog.suffix)" }
    }

    /// What ends a round.
    struct Seal: Codable {
        /// A table that the follower knows.
        struct Table: Codable {
            var title: String
            /// Whether the backup and the records so far give its rows.
            var isCovered: Bool
        }

        /// A saved write, which an earlier copy of the cluster's data folders lacks.
        struct Write: Codable {
            let time: Int64
            let storageID: String
        }

        /// The id of the backup.
        let backup: String
        let start: Int64
        let end: Int64
        /// By id, for the follower that resumes here.
        var tables: [String: Table]
        /// For that follower too; nil before release 0.4.0.
        var cluster: ClusterIdentity?
        /// The encoded records that are `isDefinition`, from `start` until after the schema was read.
        var definitions: Data?
        /// The databases for which these have the earlier definitions.
        var defined: [String]?
        /// The wall time of `end`, and the changes that were made while the hybrid clock was ahead.
        var wallTime: Int64?
        var postdated: [ChangeTime]?
        /// For the follower that resumes here.
        var lastWrite: Write?
        /// A time after the roles in the schema were read; nil if the follower could not save them.
        var rolesTime: Int64?
        /// The tables without a history, in a segment's last round.
        var unfollowed: [String]?
        /// 2 if the round has roles. It has its own kind of block, which a release that would ignore them refuses.
        var version: Int?
    }

    enum Block {
        case records([BackupRecord])
        /// The schema soon after the round's end, if it has changed.
        case schema(Schema)
        case seal(Seal)

        func encoded() throws -> [UInt8] {
            switch self {
            case .records(let records): [1] + BackupRecord.encoded(records)
            case .schema(let schema): [2] + schema.encoded
            case .seal(let seal): [seal.version == 2 ? 4 : 3] + (try JSONEncoder().encode(seal))
            }
        }

        init(_ bytes: [UInt8]) throws {
            let rest = Array(bytes.dropFirst())
            switch bytes.first {
            case 1: self = .records(try BackupRecord.decoded(rest))
            case 2: self = .schema(try Schema(rest))
            case 3, 4: self = .seal(try JSONDecoder().decode(Seal.self, from: Data(rest)))
            default: throw MalformedBytes(offset: 0, expected: "a kind of block that this version knows")
            }
        }
    }

    static let folderName: String = "history"
    static let suffix: String = ".segment"

    let store: any BackupStore
    let backupID: String
    let times: BackupManifest.Times
    /// The longest segments that follow each other from the backup's start.
    let segments: [Segment]
    /// Those whose rounds are also in a longer segment.
    let superseded: [Segment]
    /// Set if a segment is missing before others.
    let hole: DamagedBackup?

    /// Nil if the backup cannot have a history.
    init?(_ folder: BackupFolder, _ manifest: BackupManifest) throws {
        guard let times = manifest.times else { return nil }
        self.times = times
        store = folder.store.child(Self.folderName)
        backupID = manifest.id
        let all = try Self.list(store)
        let longest = Dictionary(all.map { ($0.start, $0) }) { $0.end > $1.end ? $0 : $1 }
        let chain = longest[times.start].map { Array(sequence(first: $0) { longest[$0.end] }) } ?? []
        let end = chain.last?.end ?? times.start
        let starts = Set(chain.map(\.start))
        segments = chain
        superseded = all.filter { $0.end <= end && (!starts.contains($0.start) || longest[$0.start] != $0) }
        hole = all.filter { $0.end > end }.map(\.start).min().map { [store] next in
            DamagedBackup(store.path, "it lacks the segment \(Segment(start: end, end: next).name)")
        }
    }

    private static func list(_ store: any BackupStore) throws -> [Segment] {
        try (store.list() ?? []).compactMap { name in
            let numbers = name.dropLast(suffix.count).split(separator: "-").compactMap { Int64($0) }
            guard numbers.count == 2, numbers[0] < numbers[1] else { return nil }
            return [Segment(start: numbers[0], end: numbers[1])].first { $0.name == name }
        }
    }

    /// The times that can be restored; nil if there are none.
    var range: ClosedRange<Int64>? { segments.last.flatMap { $0.end >= times.end ? times.end...$0.end : nil } }

    func lastSeal() throws -> Seal? {
        var last: Seal?
        try read(segments.suffix(1)) { if case .seal(let seal) = $0 { last = seal } }
        return last
    }

    /// The cluster that the last round was read from; nil if there is no round.
    func origin() throws -> BackupOrigin? {
        let cluster = try lastSeal()?.cluster
        var schema: Schema?
        for segment in segments.reversed() where cluster == nil && schema == nil {
            try read([segment]) { if case .schema(let later) = $0 { schema = later } }
        }
        return segments.isEmpty ? nil : BackupOrigin(cluster, schema ?? Schema())
    }

    /// Reads and verifies the blocks of some segments in their order, up to the first seal that `isLast`.
    func read(_ segments: [Segment], _ body: (Block) throws -> Void, until isLast: (Seal) -> Bool = { _ in false }) throws {
        for wanted in segments {
            var (segment, reader) = try open(wanted)
            let path = store.path(of: segment.name)
            var reached = segment.start
            while reached < wanted.end || segment == wanted, let bytes = try reader.next() {
                let isWanted = reached >= wanted.start
                let block: Block
                do { block = try Block(bytes) } catch { throw DamagedBackup(path, "\(error)") }
                if case .seal(let seal) = block {
                    guard seal.backup == backupID, seal.start == reached else {
                        throw DamagedBackup(path, "it belongs to another backup")
                    }
                    reached = seal.end
                }
                if isWanted { try body(block) }
                if isWanted, case .seal(let seal) = block, isLast(seal) { return }
            }
            guard reached == wanted.end else { throw DamagedBackup(path, "it is cut short") }
        }
    }

    /// Opens a segment, or the longer one that the follower has joined it into since it was listed.
    private func open(_ segment: Segment) throws -> (Segment, BlockFile.Reader) {
        do { return (segment, try BlockFile.Reader(segment.name, nil, in: store)) } catch let error as DamagedBackup {
            let joined = try Self.list(store).first { $0.start <= segment.start && segment.end <= $0.end }
            guard let joined else { throw error }
            return (joined, try BlockFile.Reader(joined.name, nil, in: store))
        }
    }
}
