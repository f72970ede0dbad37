// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Environment
internal import ShellLanguage

/// Rewrites a document in the syntax of MongoDB's shell as Extended JSON.
///
/// Only the values that JSON lacks go to the shell's parser. It would compute an unquoted 2024-12-25, and make 1.0 an integer.
struct ShellSyntax {
    let clock: any Clock
    let random: any RandomSource

    private static let constants: Set<String> = ["NaN", "Infinity", "-Infinity", "undefined", "MinKey", "MaxKey"]

    /// - Parameter quotesNumbers: whether the numbers that would become doubles are strings instead, which keep their digits.
    func parse(_ text: ByteView, quotesNumbers: Bool = false) throws(DocumentError) -> Value {
        var json: [UInt8] = []
        var tokens = JSONTokens(text)
        var isJoined = false
        while let token = tokens.next() {
            let (first, start, following) = (token[0], tokens.offset - token.count, tokens.peek() ?? 0)
            var piece = token.array
            if token.isText("+"), json.last == 0x22, JSONTokens.isQuote(following), following != 0x2F {
                // mongosh prints a string of several lines as a sum.
                json.removeLast()
                isJoined = true
                continue
            } else if token.isText(","), "]}".utf8.contains(following), !"[{,".utf8.contains(json.last ?? 0) {
                continue
            } else if JSONTokens.isQuote(first), first != 0x22 {
                piece = try translate(token)
            } else if JSONTokens.isWordPart(first) {
                let isDouble = quotesNumbers && FieldParser.isNumber(token) && FieldParser.integer(token) == nil
                if following == UInt8(ascii: ":") || isDouble {
                    piece = [0x22] + piece + [0x22]
                } else if following == UInt8(ascii: "(") || token.isText("new") {
                    let call = try readCall(named: token, &tokens, in: text)
                    piece = try call.withView { (view) throws(DocumentError) in try translate(view) }
                } else if Self.constants.contains(token.text()) {
                    piece = try translate(token)
                } else if FieldParser.isNumber(token) || token.isText("true") || token.isText("false") || token.isText("null") {
                    // Two numbers must not become one.
                    piece.append(0x20)
                } else {
                    let reason = "expected a JSON value, got \(token.text(limit: 40)); a string needs quotes"
                    throw DocumentError(.failedToParse, "invalid JSON at byte \(start + 1): \(reason)")
                }
            }
            json += piece.dropFirst(isJoined ? 1 : 0)
            isJoined = false
        }
        do {
            return try ExtendedJSON.parse(json)
        } catch {
            // The position in the message is one in the rewritten text.
            throw DocumentError(.failedToParse, "invalid JSON" + error.message.drop { $0 != ":" })
        }
    }

    /// Whether a token is a number of which a constructor keeps more digits than a double has.
    static func isExact(_ token: ByteView, in constructor: ByteView) -> Bool {
        if constructor.isText("NumberDecimal") || constructor.isText("Decimal128") { return FieldParser.isNumber(token) }
        return (constructor.isText("NumberLong") || constructor.isText("Long")) && FieldParser.integer(token) != nil
    }

    /// The text of a constructor's call, with exact numbers in quotes. Arithmetic in its arguments is refused.
    private func readCall(named name: ByteView, _ tokens: inout JSONTokens, in text: ByteView) throws(DocumentError) -> [UInt8] {
        var (depth, name, call, end, followsValue) = (0, name, name.array, tokens.offset, false)
        if name.isText("new") { call.append(0x20) }
        while let token = tokens.next() {
            call += Self.isExact(token, in: name) ? [0x22] + token.array + [0x22] : text[end..<tokens.offset].array
            end = tokens.offset
            let isValue = !"(){}[],:".utf8.contains(token[0]) && !token.isText("new")
            let isFormula = "+-.0123456789".utf8.contains(token[0]) && !FieldParser.isNumber(token) && !token.isText("-Infinity")
            guard !isFormula, !isValue || !followsValue else {
                let start = call.withView { $0.text() }
                throw DocumentError(.failedToParse, "invalid value \(start)…: expected a number, or text in quotes")
            }
            followsValue = isValue || token.isText(")")
            if token.isText(")") { depth -= 1 }
            if token.isText(")"), depth <= 0 { break }
            guard token.isText("(") else {
                name = token
                continue
            }
            depth += 1
            // A resumed import must make the same documents again.
            guard tokens.peek() != UInt8(ascii: ")") || Self.constants.contains(name.text()) else {
                throw DocumentError(.failedToParse, "\(name.text())() has no value; write one, or leave the field out")
            }
        }
        return call
    }

    private func translate(_ literal: ByteView) throws(DocumentError) -> [UInt8] {
        let text = String(decoding: literal.buffer, as: UTF8.self)
        let isReference = text.hasPrefix("DBRef(")
        let statement = "db.c.find({v: \(isReference ? "[\(text.dropFirst("DBRef(".count).dropLast())]" : text)})"
        var value: Value?
        do {
            value = try MethodChain.commands(of: statement, clock: clock, random: random).first?["filter"]?.asDocument?["v"]
        } catch {
            // The message begins with a position in the statement, and may end with advice for the prompt.
            let reason = error.message.trimmingPrefix("line ").drop { !$0.isLetter }
            let short = reason.hasPrefix("unknown name") ? reason.prefix { $0 != ":" } : reason
            throw DocumentError(.failedToParse, "invalid value \(literal.text()): \(short)")
        }
        if isReference, let parts = value?.asArray {
            value = (2...3).contains(parts.count) ? .document(Document(zip(["$ref", "$id", "$db"], parts))) : nil
        }
        guard let value else { throw DocumentError(.failedToParse, "invalid value \(literal.text())") }
        return Array(ExtendedJSON.text(value, .canonical).utf8)
    }
}
