// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import Model

/// How far an undo has come, in a file beside the undo file. Above all, it keeps an increment from being taken back twice.
struct UndoProgress {
    /// The state of a row of counters behind `position`.
    enum Step {
        case done
        /// Its write may have been sent. The totals of the changed columns were these before.
        case begun(totals: [Int64?])
    }

    /// A table of the undo file, and where it is undone.
    struct Place: Hashable {
        /// That of its record.
        let offset: Int
        /// The storage id of the table that `--force` has let stand for the repaired one.
        var substitute: String?
    }

    struct Table {
        /// The storage id that the undo file has for it.
        let storageID: String
        /// The offset of the first record that is not undone.
        var position: Int
        /// The furthest position so far, since a table with skipped rows starts over.
        var reached: Int
        var skippedCount: Int = 0
        var steps: [Int: Step] = [:]
        var name: String = ""
        /// When an undo last worked on it, in microseconds since 1970.
        var time: Int64 = 0
    }

    static let suffix: String = ".progress"
    private static let title: [UInt8] = Array("tholos-repair-undo-progress 1\n".utf8)

    /// That of the undo file.
    let startTime: Int64
    var tables: [Place: Table] = [:]
    private let file: SmallFile

    /// The readable progress files of a folder, with the paths of their undo files.
    static func all(in folder: String, _ fileSystem: any FileSystem) -> [(path: String, progress: UndoProgress)] {
        ((try? fileSystem.list(folder)) ?? []).filter { $0.hasSuffix(UndoFile.suffix + suffix) }.compactMap { name in
            let path = FilePath.join(folder, String(name.dropLast(suffix.count)))
            return (try? UndoProgress(ofUndoFile: path, startTime: nil, fileSystem)).map { (path: path, progress: $0) }
        }
    }

    /// - Parameter startTime: that of the undo file; nil takes the one in the progress file.
    init(ofUndoFile path: String, startTime: Int64?, _ fileSystem: any FileSystem) throws {
        file = SmallFile(path: path + Self.suffix, fileSystem: fileSystem)
        guard let bytes = try file.read(limit: 64 << 20) else {
            self.startTime = startTime ?? 0
            return
        }
        guard bytes.starts(with: Self.title), let saved = CopyState.document(in: bytes.dropFirst(Self.title.count)),
            let time = saved["startTime"]?.asExactInt64, time == startTime ?? time
        else {
            throw ImportError.usage(
                "\(file.path) is damaged, or of another repair. "
                    + "If you remove it, its undo starts over and takes increments back again"
            )
        }
        self.startTime = time
        for table in saved.documents("tables") {
            func number(_ name: String, in document: Document = table) -> Int { max(0, Int(document[name]?.asExactInt64 ?? 0)) }
            let steps = table.documents("steps").map { step in
                (number("offset", in: step), step["totals"]?.asArray.map { Step.begun(totals: $0.map(\.asExactInt64)) } ?? .done)
            }
            tables[Place(offset: number("offset"), substitute: table["substitute"]?.asString)] = Table(
                storageID: table["storageID"]?.asString ?? "",
                position: number("position"),
                reached: number("reached"),
                skippedCount: number("skipped"),
                steps: Dictionary(steps) { $1 },
                name: table["name"]?.asString ?? "",
                time: table["time"]?.asExactInt64 ?? 0
            )
        }
    }

    /// A substitute without progress of its own may be a copy of the repaired table, with what was undone there.
    func state(at place: Place) -> Table? { tables[place] ?? tables[Place(offset: place.offset)] }

    func save() throws {
        let list: [Value] = tables.sorted { $0.key.offset < $1.key.offset }.map { place, table in
            let steps: [Value] = table.steps.map { offset, step in
                guard case .begun(let totals) = step else { return .document(["offset": .integer(offset)]) }
                return .document(["offset": .integer(offset), "totals": .array(totals.map { $0.map(Value.int64) ?? .null })])
            }
            let substitute: Value = place.substitute.map(Value.string) ?? .null
            return .document([
                "name": .string(table.name), "time": .int64(table.time), "substitute": substitute,
                "offset": .integer(place.offset), "storageID": .string(table.storageID), "position": .integer(table.position),
                "reached": .integer(table.reached), "skipped": .integer(table.skippedCount), "steps": .array(steps),
            ])
        }
        let body: Document = ["startTime": .int64(startTime), "tables": .array(list)]
        try file.write(Self.title + body.array + CopyState.checksum(body.array))
    }
}
