// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Keeps the control characters of stored names, keys and paths from reaching the terminal.
enum AnswerEscaping {
    /// Lays out a node's JSON answer with `layout`, which may produce text, YAML or JSON.
    static func text(of body: [UInt8], layout: ([UInt8]) throws(AdminError) -> String) throws(AdminError) -> String {
        let text: String = try layout(body)
        if text.hasPrefix("{") { return TerminalText.escaped(json: text) }
        let escaped: [UInt8] = escapingLayout(in: body)
        return TerminalText.escaped(escaped == body ? text : try layout(escaped), keepingLayout: true)
    }

    /// Replaces line feeds and tabs in JSON strings with a backslash and a letter, so that a name cannot forge a line.
    private static func escapingLayout(in json: [UInt8]) -> [UInt8] {
        let backslash: UInt8 = UInt8(ascii: "\\")
        var result: [UInt8] = []
        var isEscaped: Bool = false
        for byte in json {
            if isEscaped, byte == UInt8(ascii: "n") || byte == UInt8(ascii: "t") { result.append(backslash) }
            result.append(byte)
            isEscaped = !isEscaped && byte == backslash
        }
        return result
    }
}
