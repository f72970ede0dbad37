// SPDX-License-Identifier: Apache-2.0

internal import TextFormat

/// Shows one result on a terminal: a screenful at a time, or through a pager if it does not fit.
final class Screen {
    private let console: any Console
    private let height: Int
    /// Nil pauses after each screenful instead.
    private let pagerCommand: String?
    private var pager: UserProgram?
    /// The text that waits until it is known whether it needs the pager.
    private var held: String = ""
    /// The lines of the terminal that are filled since the last pause.
    private var lineCount: Int = 0
    private var failure: InputError?
    /// Whether the person has seen enough, so that further text is dropped.
    private(set) var isStopped: Bool = false

    init(_ console: any Console, height: Int, pagerCommand: String?) {
        self.console = console
        // The last line is for the question, or the next prompt.
        self.height = max(height - 1, 1)
        self.pagerCommand = pagerCommand
    }

    var usesPager: Bool { pagerCommand != nil }

    func write(_ text: String) {
        guard !isStopped else { return }
        if let pager { return isStopped = !pager.write(text) }
        let width = console.width
        var rest = Substring(text)
        while !rest.isEmpty {
            let line = rest[..<(rest.firstIndex(of: "\n").map(rest.index(after:)) ?? rest.endIndex)]
            let count = max((Self.columnCount(of: line) + width - 1) / width, 1)
            let isFull = lineCount + count > height
            if let pagerCommand, isFull || count > 1 { return startPager(pagerCommand, with: held + rest) }
            if isFull, lineCount > 0, !askForMore() { return }
            if usesPager { held += line } else { console.write(String(line)) }
            lineCount += count
            rest = rest[line.endIndex...]
        }
    }

    /// Pauses between two pages of rows, unless a pager shows them. Returns whether to go on.
    func askForMore() -> Bool {
        guard !usesPager, !isStopped else { return !isStopped }
        lineCount = 0
        isStopped = !console.askForMore()
        return !isStopped
    }

    /// Waits until the person leaves the pager.
    func finish() throws(InputError) {
        console.write(held)
        try pager?.wait()
        if let failure { throw failure }
    }

    private func startPager(_ command: String, with text: String) {
        held = ""
        console.flush()
        do {
            pager = try UserProgram(command)
            write(text)
        } catch {
            failure = error
            isStopped = true
        }
    }

    /// The width of a line without its colours.
    private static func columnCount(of line: Substring) -> Int {
        let parts = line.prefix { $0 != "\n" }.split(separator: "\u{1B}", omittingEmptySubsequences: false)
        return parts.enumerated().reduce(0) { count, part in
            count + DisplayWidth.of(String(part.offset == 0 ? part.element : part.element.drop { $0 != "m" }.dropFirst()))
        }
    }
}
