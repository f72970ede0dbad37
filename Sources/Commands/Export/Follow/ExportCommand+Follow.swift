// SPDX-License-Identifier: Apache-2.0

internal import Arguments

extension ExportCommand {
    /// Refuses the options of `--follow` without it, and those that it cannot obey.
    func validateFollow() throws {
        guard follow else {
            let own: [(String, Bool)] = [("--token-file", tokenFile != nil), ("--kcat", kcat), ("--retry-for", retryFor != nil)]
            if let (name, _) = own.first(where: \.1) { throw ValidationError("\(name) needs --follow.") }
            return
        }
        let (isJSON, isCopy): (String, String) = ("it writes JSON lines", "it copies with one cursor, at QUORUM")
        let refused: [(name: String, isGiven: Bool, reason: String)] = [
            ("--embedded", embedded != nil, "nobody else could write to the folder; run tholos serve on it"),
            ("--query", query != nil, "it follows a whole table or collection; filter its lines"),
            ("--ttl", ttl, "the change of a row with a TTL has the field expiry"),
            ("--writetime", writetime, "each change has the field clusterTime"),
            ("--consistency", consistency != nil, isCopy), ("--parallel", parallel != nil, isCopy),
            ("--spreadsheet", spreadsheet, isJSON), ("--delimiter", delimiter != nil, isJSON), ("--null", null != nil, isJSON),
            ("--no-header", noHeader, isJSON), ("--parts", parts != nil, "its output has no end"),
        ]
        if let option = refused.first(where: \.isGiven) {
            throw ValidationError("--follow does not take \(option.name): \(option.reason).")
        }
        guard tokenFile?.isEmpty != true else { throw ValidationError("--token-file: the file name is empty.") }
        if let retryFor, retryFor < 0 { throw ValidationError("--retry-for: expected 0 or more seconds, got \(retryFor).") }
    }

    func followFormat() throws(ExportError) -> ExportStyle.Format {
        guard try chosenCompression() == .none else {
            throw .usage("--follow does not take --compression, nor a file named .gz or .zst: its output has no end")
        }
        if let nameWarning { throw .usage(nameWarning) }
        switch format ?? namedFormat ?? .ndjson {
        case .ndjson: return .ndjson
        case .json, .extendedJSON: return .extendedJSON
        case let name: throw .usage("--follow writes JSON lines, not \(name.rawValue); pass --format ndjson or json")
        }
    }
}
