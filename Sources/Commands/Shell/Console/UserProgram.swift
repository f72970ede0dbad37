// SPDX-License-Identifier: Apache-2.0

@preconcurrency import Glibc

/// A pager or an editor, which has the terminal until it ends.
final class UserProgram {
    /// The status with which /bin/sh ends if it finds no such program.
    private static let notFound: Int32 = 127

    private let command: String
    private var process: pid_t = 0
    private var input: Int32 = -1
    /// The handlers that the shell had before.
    private var handlers: [(signal: Int32, action: sigaction)] = []

    /// - Parameter command: for /bin/sh, as `PAGER` and `EDITOR` are.
    /// - Parameter file: its argument; nil gives it a pipe as standard input instead.
    init(_ command: String, file: String? = nil) throws(InputError) {
        self.command = command
        var ends: [Int32] = [-1, -1]
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        if file == nil {
            guard pipe(&ends) == 0 else { throw InputError("cannot run \(command): \(String(cString: strerror(errno)))") }
            for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
            posix_spawn_file_actions_adddup2(&actions, ends[0], 0)
            input = ends[1]
        }
        defer { if file == nil { close(ends[0]) } }
        let arguments: [String] = file.map { ["sh", "-c", command + " \"$1\"", "sh", $0] } ?? ["sh", "-c", command]
        let words = arguments.map { strdup($0) }
        defer { for word in words { free(word) } }
        let code = posix_spawn(&process, "/bin/sh", &actions, nil, words + [nil], __environ)
        guard code == 0 else {
            close(input)
            throw InputError("cannot run \(command): \(String(cString: strerror(code)))")
        }
        // Ctrl-C is the program's now, and a pager may end before it has read everything.
        for number in [SIGINT, SIGPIPE] {
            var action = sigaction()
            sigaction(number, nil, &action)
            handlers.append((number, action))
            signal(number, SIG_IGN)
        }
    }

    /// Returns false once the program has stopped reading.
    func write(_ text: String) -> Bool {
        var rest = Array(text.utf8)[...]
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { Glibc.write(input, $0.baseAddress, $0.count) }
            guard count >= 0 || errno == EINTR else { return false }
            rest = rest.dropFirst(max(count, 0))
        }
        return true
    }

    /// Ends its input, and waits for it.
    func wait() throws(InputError) {
        if input >= 0 { close(input) }
        var status: Int32 = 0
        while waitpid(process, &status, 0) < 0, errno == EINTR {}
        for var handler in handlers { sigaction(handler.signal, &handler.action, nil) }
        // A pager's status says nothing about the result.
        let isFailure = input >= 0 ? status >> 8 == Self.notFound : status != 0
        if isFailure { throw InputError("\(command) \(status >> 8 == Self.notFound ? "was not found" : "has failed")") }
    }

    /// Lets the person edit a text in `VISUAL` or `EDITOR`, and returns the new text.
    static func edit(_ text: String) throws(InputError) -> String {
        let folder = ShellCommand.variable("TMPDIR") ?? "/tmp"
        var template = Array((folder + "/tholos-" + String(repeating: "X", count: 6) + ".cql").utf8CString)
        let descriptor = mkstemps(&template, 4)
        guard descriptor >= 0 else { throw InputError("cannot create a file in \(folder): \(String(cString: strerror(errno)))") }
        close(descriptor)
        let path = String(decoding: template.dropLast().map(UInt8.init(bitPattern:)), as: UTF8.self)
        defer { unlink(path) }
        try OutputStream(appendingTo: path).write(text + "\n")
        try UserProgram(ShellCommand.variable("VISUAL") ?? ShellCommand.variable("EDITOR") ?? "vi", file: path).wait()
        let reader = try LineReader(path: path)
        var lines: [String] = []
        while let line = try reader.next() { lines.append(line) }
        return lines.joined(separator: "\n")
    }
}
