// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// `$currentOp`: the result of the command `currentOp` as a pipeline's input.
enum CurrentOpStage {
    private static let options: Set<String> = [
        "allUsers", "idleConnections", "idleCursors", "idleSessions", "localOps", "truncateOps", "backtrace", "targetAllNodes",
    ]

    static func parse(_ operand: Value, _: QueryContext) throws -> SourceStage {
        guard let given = operand.asDocument else {
            throw DocumentError(.typeMismatch, "$currentOp", needs: "a document of options", got: operand)
        }
        for option in given {
            guard options.contains(option.name) else {
                throw DocumentError(.failedToParse, "$currentOp has no option \(option.name.excerpt)")
            }
            guard option.type == .bool else {
                throw DocumentError(.typeMismatch, "$currentOp.\(option.name)", needs: "true or false", got: option.value)
            }
        }
        guard given["targetAllNodes"] != true else {
            throw DocumentError(.failedToParse, "$currentOp lists the operations of one node; leave out targetAllNodes")
        }
        let hidesSessions: Bool = given["idleSessions"] == false
        let command: Document = [
            "currentOp": 1, "$ownOps": .bool(given["allUsers"] != true), "$all": .bool(given["idleConnections"] == true),
            "$truncateOps": .bool(given["truncateOps"] == true),
        ]
        return SourceStage(needsCollection: false) { _, access in
            guard access.database == "admin" else {
                throw DocumentError(.invalidNamespace, "$currentOp must run on the database admin, with {aggregate: 1}")
            }
            for name in ["idleCursors", "backtrace"] where given[name] == true {
                access.warn("\(name) of $currentOp has no effect")
            }
            let reply: Document = try await access.run(command, in: "admin")
            let listed: [Document] = reply["inprog"]?.asArray?.compactMap(\.asDocument) ?? []
            return listed.filter { !hidesSessions || $0["type"] != "idleSession" }
        }
    }
}
