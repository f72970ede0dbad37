// SPDX-License-Identifier: Apache-2.0

internal import BSON
import ShellLanguage
internal import ToolSupport

/// The options of a `mongodb://` address, and what they add to commands.
struct AddressOptions {
    private(set) var authSource: String?
    private(set) var usesTLS: Bool?
    private(set) var tlsAuthority: String?
    private(set) var tlsCertificate: String?
    private(set) var timeoutSeconds: Int?
    private(set) var handshake: DocumentClient.Handshake = DocumentClient.Handshake()
    /// The values of the options that change how the shell works, by their names as they were written.
    private(set) var effective: [String: String] = [:]
    private var connectMilliseconds: Int = .max
    private var retriesReads: Bool = false
    private var retriesWrites: Bool = false
    private var concerns: Document = Document()

    private static let reads: Set<String> = ["aggregate", "count", "distinct", "find"]
    private static let documentWrites: Set<String> = ["delete", "findAndModify", "insert", "update"]

    init() {}

    init(_ query: Substring) throws(ShellError) {
        for option in query.split(separator: "&") {
            let name: Substring = option.prefix { $0 != "=" }
            try set(String(name), to: option.dropFirst(name.count + 1).percentDecoded)
        }
    }

    private mutating func set(_ name: String, to text: String) throws(ShellError) {
        func choice(_ values: String...) throws(ShellError) -> String {
            guard values.contains(text) else {
                throw .usage("the address option \(name) takes \(values.joined(separator: " or "))")
            }
            return text
        }
        func flag() throws(ShellError) -> Bool { try choice("true", "false") == "true" }
        func number(from least: Int32 = 0) throws(ShellError) -> Int {
            guard let number = Int32(text), number >= least else {
                throw .usage("the address option \(name) takes a number from \(least) to \(Int32.max)")
            }
            return Int(number)
        }
        // 0 stands for no limit, and the shell's longest is a day.
        func milliseconds() throws(ShellError) -> Int { try number() == 0 ? 86_400_000 : min(number(), 86_400_000) }
        guard !text.isEmpty else { throw .usage("the address option \(name) has no value") }
        switch name.lowercased() {
        case "authsource": return authSource = text
        case "authmechanism": return _ = try choice("SCRAM-SHA-256", "DEFAULT")
        // The shell keeps one connection to a given host, which suits any value of these.
        case "directconnection", "loadbalanced": return _ = try flag()
        case "maxpoolsize": return _ = try number()
        case "tls", "ssl":
            let isOn: Bool = try flag()
            guard usesTLS ?? isOn == isOn else { throw .usage("the address turns tls both on and off; give tls or ssl once") }
            usesTLS = isOn
        case "tlscafile": tlsAuthority = text
        case "tlscertificatekeyfile": tlsCertificate = text
        case "appname": handshake.application = text
        case "replicaset": handshake.replicaSet = text
        case "connecttimeoutms", "serverselectiontimeoutms":
            connectMilliseconds = min(connectMilliseconds, try milliseconds())
            handshake.connectMilliseconds = Int64(connectMilliseconds)
        case "sockettimeoutms": timeoutSeconds = (try milliseconds() + 999) / 1000
        case "retryreads": retriesReads = try flag()
        case "retrywrites": retriesWrites = try flag()
        // With 0, a failed write would be shown as a success.
        case "w": add(["w": try Int(text) == nil ? .string(choice("majority")) : .integer(number(from: 1))], to: "writeConcern")
        case "journal": add(["j": .bool(try flag())], to: "writeConcern")
        case "wtimeoutms": add(["wtimeout": .integer(try number())], to: "writeConcern")
        case "readconcernlevel":
            add(["level": .string(try choice("local", "available", "majority", "snapshot", "linearizable"))], to: "readConcern")
        case "readpreference":
            let mode: String = try choice("primary", "primaryPreferred", "secondary", "secondaryPreferred", "nearest")
            add(["mode": .string(mode)], to: "$readPreference")
        case "maxstalenessseconds": add(["maxStalenessSeconds": .integer(try number(from: -1))], to: "$readPreference")
        default: throw .usage("the shell does not support the address option \(name); omit it")
        }
        effective[name] = text
    }

    private mutating func add(_ fields: Document, to name: String) {
        concerns = concerns.merging([name: .document((concerns[name]?.asDocument ?? Document()).merging(fields))])
    }

    /// The command with those of the address's concerns that it takes and does not have.
    func completing(_ command: Document) -> Document {
        let name: String = command.first?.name ?? ""
        let taken: [String] =
            if command["autocommit"] != nil {
                name == "commitTransaction" ? ["writeConcern"] : []
            } else if command["pipeline"]?.asArray?.first?.asDocument?["$changeStream"] != nil {
                // It always reads with the concern majority, and refuses others.
                ["$readPreference"]
            } else if Self.isRead(command) {
                ["readConcern", "$readPreference"]
            } else {
                Self.documentWrites.contains(name) || name == "aggregate" ? ["writeConcern"] : []
            }
        return concerns.filter { taken.contains($0.name) && command[$0.name] == nil }.reduce(command) {
            $0.merging([$1.name: $1.value])
        }
    }

    func retries(read command: Document) -> Bool { retriesReads && command["lsid"] == nil && Self.isRead(command) }

    /// A statement on many documents is not retryable.
    func retries(write command: Document) -> Bool {
        guard retriesWrites, command["lsid"] == nil, Self.documentWrites.contains(command.first?.name ?? "") else { return false }
        let statements: [Document] = ((command["updates"] ?? command["deletes"])?.asArray ?? []).compactMap(\.asDocument)
        return !statements.contains { $0["multi"]?.isTruthy == true || $0["limit"]?.isTruthy == false }
    }

    private static func isRead(_ command: Document) -> Bool {
        let lastStage: String? = command["pipeline"]?.asArray?.last?.asDocument?.first?.name
        return reads.contains(command.first?.name ?? "") && lastStage != "$out" && lastStage != "$merge"
    }
}
