// SPDX-License-Identifier: Apache-2.0

/// What the Tab key offers in `db.…`: collections, methods, operators, constructors, and the field names seen in results.
package struct DocumentCompletion {
    let collections: [String]
    let fields: [String]

    package init(collections: [String], fields: [String]) { (self.collections, self.fields) = (collections, fields) }

    /// The words that `word` may become behind `statement`, and the character that follows a single match (0 for none).
    package func offers(for word: String, after statement: String) -> (matches: [String], suffix: UInt8) {
        let found = candidates(after: statement).filter { $0.word.hasPrefix(word) }
        return (Set(found.map(\.word)).sorted(), found.first?.suffix.utf8.first ?? 0)
    }

    private func candidates(after statement: String) -> [(word: String, suffix: String)] {
        func offer(_ words: [String], _ suffix: String) -> [(word: String, suffix: String)] { words.map { ($0, suffix) } }
        // The chain without its arguments, such as "db.orders.find()."
        var (chain, depth, quote) = ("", 0, Character?.none)
        for character in statement {
            if quote != nil || "'\"`".contains(character) {
                quote = quote == nil ? character : quote == character ? nil : quote
            } else if "([{".contains(character) {
                if depth == 0 { chain += "()" }
                depth += 1
            } else if ")]}".contains(character) {
                depth -= 1
            } else if depth == 0, !character.isWhitespace {
                chain.append(character)
            }
        }
        if let quote {
            return offer(chain.hasSuffix(".getCollection()") ? collections.filter(Self.isPrintable) : fields, String(quote))
        }
        if depth > 0 {
            if statement.hasSuffix("$") { return offer(Self.operators, ":") }
            return statement.last(where: { !$0.isWhitespace }) == ":"
                ? offer(Array(Constructors.table.keys).filter { !$0.contains(".") }, "(") : offer(fields, ":")
        }
        guard chain.hasSuffix(".") else { return [] }
        let path = chain.split(separator: ".").dropFirst().drop { $0 == "getSiblingDB()" }
        if path.contains(where: { $0 == "find()" || $0 == "aggregate()" }) { return offer(MethodChain.cursorMethods, "(") }
        // A name such as fs.files is completed a part at a time.
        let parts = collections.map { $0.split(separator: ".") }.filter { $0.count > path.count && $0.starts(with: path) }
            .map { String($0[path.count]) }.filter(DocumentText.isName)
        let methods =
            path.isEmpty
            ? DatabaseMethods.all.map(\.name) + ["getCollection", "getSiblingDB"] : CollectionMethods.all.map(\.name) + ["explain"]
        return offer(parts, ".") + offer(methods + ["help"], "(")
    }

    private static func isPrintable(_ name: String) -> Bool { DocumentText.quoted(name) == "'\(name)'" }

    private static let operators = """
        addFields addToSet all and avg concat cond count currentDate divide each elemMatch eq exists expr facet first group gt gte \
        ifNull in inc last limit lookup lt lte match max meta min mod mul multiply ne nin nor not options or pop project pull pullAll \
        push rankFusion regex rename replaceRoot replaceWith sample scoreFusion search searchMeta set setOnInsert size skip slice \
        sort sortByCount subtract sum text type unset unwind vectorSearch
        """.split(separator: " ").map(String.init)
}
