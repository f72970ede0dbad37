// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// Version 1 of MongoDB's Stable API, to which `apiStrict` limits a client. Nothing in it is deprecated.
enum StableAPI {
    private static let commands: Set<String> = [
        "abortTransaction", "aggregate", "authenticate", "bulkWrite", "collMod", "commitTransaction", "count", "create",
        "createIndexes", "delete", "drop", "dropDatabase", "dropIndexes", "endSessions", "explain", "find", "findAndModify",
        "getMore", "hello", "insert", "killCursors", "listCollections", "listDatabases", "listIndexes", "ping", "refreshSessions",
        "saslContinue", "saslStart", "update",
    ]
    private static let excludedOfFind: Set<String> = [
        "awaitData", "max", "min", "noCursorTimeout", "oplogReplay", "returnKey", "showRecordId", "tailable",
    ]
    private static let excludedStages: Set<String> = [
        "$currentOp", "$indexStats", "$listSearchIndexes", "$vectorSearch", "$search", "$searchMeta", "$rankFusion", "$scoreFusion",
    ]

    static func check(_ arguments: Arguments) throws(DocumentError) {
        guard let part = excludedPart(of: arguments.body, command: arguments.owner) else { return }
        throw DocumentError(323, "Provided apiStrict:true, but \(part) is not in API Version 1")
    }

    private static func excludedPart(of body: Document, command: String) -> String? {
        switch command {
        case "find": option(in: body, among: excludedOfFind)
        case "create":
            option(in: body, among: ["size", "indexOptionDefaults", "storageEngine"]) ?? excludedStage(in: body["pipeline"])
        case "aggregate", "collMod": excludedStage(in: body["pipeline"])
        case "createIndexes": body["indexes"]?.asArray?.compactMap(\.asDocument).compactMap(excludedPart(ofIndex:)).first
        case "listIndexes": option(in: body, among: ["includeBuildUUIDs", "includeIndexBuildInfo"])
        case "explain" where body.first?.container?.first?.name != "distinct":
            body.first?.container.flatMap { excludedPart(of: $0, command: $0.first?.name ?? "") }
        default: commands.contains(command) ? nil : "the command \(command)"
        }
    }

    private static func option(in document: Document, among names: Set<String>) -> String? {
        document.first { names.contains($0.name) }.map { "the option \($0.name)" }
    }

    private static func excludedPart(ofIndex index: Document) -> String? {
        index["key"]?.asDocument?.contains { $0.value == "text" } == true ? "a text index" : nil
    }

    private static func excludedStage(in pipeline: Value?) -> String? {
        for stage in pipeline?.asArray?.compactMap({ $0.asDocument?.first }) ?? [] {
            let operand: Document = stage.container ?? Document()
            let found: String? =
                switch stage.name {
                case "$collStats": option(in: operand, among: ["latencyStats", "queryExecStats", "storageStats"])
                case "$lookup", "$unionWith": excludedStage(in: operand["pipeline"])
                case "$facet": operand.compactMap { excludedStage(in: $0.value) }.first
                default: excludedStages.contains(stage.name) ? "the stage \(stage.name)" : nil
                }
            if let found { return found }
        }
        return nil
    }
}
