// SPDX-License-Identifier: Apache-2.0

internal import Model

/// `manifest.txt` of a snapshot: which of the tokens each file is live for, for whoever puts them back.
///
///     tholos snapshot 1
///     created MICROSECONDS          since 1970
///     storage UUID                  the table's storage id
///     file NAME FIRST..LAST ...     tokens, both ends included; what it says of others must not be read
struct SnapshotManifest {
    static let fileName = "manifest.txt"
    private static let head = "tholos snapshot 1"

    let createdAt: Int64
    let storageID: UUID
    var files: [(name: String, ranges: [TokenRange])] = []

    init(createdAt: Int64, storageID: UUID) {
        self.createdAt = createdAt
        self.storageID = storageID
    }

    var text: String {
        var lines = [SnapshotManifest.head, "created \(createdAt)", "storage \(storageID)"]
        for file in files {
            let ranges = file.ranges.map { "\($0.first)..\($0.last)" }
            lines.append("file \(file.name) \(ranges.joined(separator: " "))")
        }
        return lines.joined(separator: "\n") + "\n"
    }

    /// What `text` says; nil if that isn't a manifest, or is the beginning of one that ends within a line.
    init?(_ text: String) {
        // Of a token that was cut, other digits would be left.
        guard text.hasSuffix("\n") else { return nil }
        let lines = text.split(separator: "\n").map { $0.split(separator: " ") }
        guard lines.count >= 3, let createdAt = SnapshotManifest.createdAt(text), lines[2].count == 2,
            lines[2][0] == "storage", let storageID = UUID(String(lines[2][1]))
        else { return nil }
        self.init(createdAt: createdAt, storageID: storageID)
        for line in lines.dropFirst(3) {
            guard line.count >= 2, line[0] == "file" else { return nil }
            var ranges: [TokenRange] = []
            for word in line.dropFirst(2) {
                let ends = word.split(separator: ".").compactMap { Int64($0) }
                guard ends.count == 2, ends[0] <= ends[1] else { return nil }
                ranges.append(TokenRange(Token(ends[0]), Token(ends[1])))
            }
            files.append((String(line[1]), ranges))
        }
    }

    /// When the snapshot was made, from the beginning of the text; nil if that doesn't stand there.
    static func createdAt(_ text: String) -> Int64? {
        let lines = text.split(separator: "\n", maxSplits: 2)
        guard lines.count >= 2, lines[0] == head, lines[1].hasPrefix("created ") else { return nil }
        return Int64(lines[1].dropFirst(8))
    }
}
