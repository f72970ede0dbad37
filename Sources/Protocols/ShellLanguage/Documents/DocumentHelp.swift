// SPDX-License-Identifier: Apache-2.0

/// The help texts for documents.
///
/// The lists come from the tables of methods.
enum DocumentHelp {
    static var database: String {
        list("db", ["getCollection(name)", "getSiblingDB(name)"] + DatabaseMethods.all.map(\.signature))
    }

    static var collection: String { list("db.NAME", CollectionMethods.all.map(\.signature) + ["explain(verbosity?).method(…)"]) }
    static var cursor: String { list("db.NAME.find(…)", MethodChain.cursorMethods.map { $0 + "(…)" }) }

    private static func list(_ owner: String, _ signatures: [String]) -> String {
        "\n" + signatures.map { "  \(owner).\($0)\n" }.joined() + "\nHELP DOCUMENTS has examples.\n\n"
    }
}
