// SPDX-License-Identifier: Apache-2.0

internal import Bytes
import CEdit
import Glibc
import Synchronization

/// Line editing, history and completion by libedit, which is one to a process.
final class LineEditor {
    /// The entries that the history keeps.
    static let historySizeMax = 2000

    private let historyPath: String?
    private var lastEntry = ""

    init(historyPath: String?) {
        self.historyPath = historyPath
        // Without a locale of UTF-8, libedit refuses whatever is not ASCII.
        setlocale(LC_CTYPE, "")
        if String(cString: nl_langinfo(Int32(CODESET))) != "UTF-8" {
            setlocale(LC_CTYPE, "C.UTF-8")
        }
        edit_set_name("tholos")
        edit_set_key_reader { _ in LineEditor.readKey() }
        edit_set_completion { text, start, _ in LineEditor.complete(text, Int(start)) }
        rl_initialize()
        using_history()
        stifle_history(Int32(LineEditor.historySizeMax))
        if let historyPath { read_history(historyPath) }
    }

    /// Reads a line; the terminal is as before when it returns.
    func readLine(prompt: String, completion: Completion) -> ConsoleInput {
        LineEditor.completion.withLock { $0 = completion }
        guard let line = readline(prompt) else {
            // The key reader ends the line on Ctrl-C, too.
            let isInterrupted = Interrupts.takePress()
            _ = Glibc.write(1, "\n", 1)
            return isInterrupted ? .interrupted : .end
        }
        defer { free(line) }
        if Interrupts.takePress() {
            _ = Glibc.write(1, "\n", 1)
            return .interrupted
        }
        return .line(String(cString: line))
    }

    /// Adds an entry, with its lines, and saves it, unless it repeats the last one or may have a password in it.
    func remember(_ entry: String) {
        guard !entry.isEmpty, entry != lastEntry, !SecretText.mayHavePassword(entry) else { return }
        lastEntry = entry
        add_history(entry)
        guard let historyPath, !entry.uppercased().contains("PASSWORD") else { return }
        // The file is its owner's alone.
        let file = open(historyPath, O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
        if file >= 0 { close(file) }
        // Saved at once, so that it survives a closed window. libedit writes one entry more than it is told to.
        append_history(0, historyPath)
    }

    /// The last entries, at most `count`, oldest first.
    func history(_ count: Int) -> [String] {
        let end = edit_history_first() + edit_history_count()
        let first = max(edit_history_first(), end - Int32(clamping: count))
        return (first..<end).compactMap { index in
            history_get(index).flatMap { $0.pointee.line }.map { String(cString: $0) }
        }
    }
}

extension LineEditor {
    /// What the line that is being read may be completed with.
    private static let completion = Mutex(Completion.nothing)
    /// The matches that libedit is asking for one by one.
    private static let matches = Mutex<[String]>([])
    /// Whether a tab comes next, for which Ctrl-V has been read in its place.
    private static let isTabNext = Atomic<Bool>(false)

    /// The next character from the terminal as a code point; -1 at its end and on Ctrl-C.
    private static func readKey() -> Int32 {
        let tab = UInt8(ascii: "\t")
        if isTabNext.exchange(false, ordering: .relaxed) { return Int32(tab) }
        var scalar: UInt32 = 0
        var missing = 0
        var lead: UInt8 = 0
        while true {
            let byte: UInt8
            switch Interrupts.nextEvent() {
            case .pressed, .end: return -1
            case .resized:
                rl_resize_terminal()
                continue
            case .key(let key): byte = key
            }
            if missing == 0 { lead = byte }
            // Like any other byte that is not UTF-8, it counts as Latin-1.
            if missing > 0, !UTF8.isContinuation(byte) {
                Interrupts.giveBack(byte)
                return Int32(lead)
            }
            // With more behind it, a tab is pasted and no question for names: Ctrl-V has libedit take it as it is.
            if byte == tab, Interrupts.hasKeyWaiting {
                isTabNext.store(true, ordering: .relaxed)
                return 0x16
            }
            switch byte {
            case 0x80...0xBF where missing > 0:
                scalar = scalar << 6 | UInt32(byte & 0x3F)
                missing -= 1
            case 0xC2...0xDF: (scalar, missing) = (UInt32(byte & 0x1F), 1)
            case 0xE0...0xEF: (scalar, missing) = (UInt32(byte & 0x0F), 2)
            case 0xF0...0xF4: (scalar, missing) = (UInt32(byte & 0x07), 3)
            default: (scalar, missing) = (UInt32(byte), 0)
            }
            if missing == 0 { return Int32(bitPattern: scalar) }
        }
    }

    /// libedit's question for the matches of the word `text` at `start` of the line.
    private static func complete(
        _ text: UnsafePointer<CChar>?,
        _ start: Int
    ) -> UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>? {
        guard let text, let line = edit_line() else { return nil }
        // libedit counts characters, not bytes.
        let before = String(String(cString: line).unicodeScalars.prefix(start))
        let word = String(cString: text)
        let following = String(String(cString: line).unicodeScalars.dropFirst(start + word.unicodeScalars.count))
        let (all, end) = completion.withLock { offers(for: word, after: before, following: following, from: $0) }
        // libedit would print control characters raw, and an escaped name would be another name.
        let found = all.filter { !$0.unicodeScalars.contains(where: TerminalText.needsEscape) }
        edit_finish_completion(CChar(end))
        guard !found.isEmpty else { return nil }
        matches.withLock { $0 = found.reversed() }
        return rl_completion_matches(text) { _, _ in
            guard let next = LineEditor.matches.withLock({ $0.popLast() }) else { return nil }
            return strdup(next)
        }
    }

    /// What the word may become, and the character that stands behind it if it can become only one thing; 0 is none.
    private static func offers(
        for word: String, after before: String, following: String, from completion: Completion
    ) -> ([String], UInt8) {
        if let found = completion.documentOffers(for: word, after: before) { return found }
        guard let path = completion.path(before: before) else {
            let found = completion.matches(of: word, after: before, following: following)
            return (found, UInt8(ascii: completion.isQualifier(found, after: before) ? "." : " "))
        }
        let found = FileNames.matches(of: path + word)
        let isFolder = found.first?.hasSuffix("/") ?? false
        // libedit takes a dot for the end of a word: it knows only what stands behind it.
        return (found.map { String($0.dropFirst(path.count)) }, isFolder ? 0 : UInt8(ascii: "'"))
    }
}
