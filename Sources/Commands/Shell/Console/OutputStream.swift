// SPDX-License-Identifier: Apache-2.0

internal import Environment
import Glibc

/// Buffers text for a descriptor. Used by one task.
package final class OutputStream {
    private let descriptor: Int32
    private let ownsDescriptor: Bool
    private var buffer: [UInt8] = []

    /// Writes to an open descriptor, which it does not close.
    package init(descriptor: Int32) {
        self.descriptor = descriptor
        self.ownsDescriptor = false
    }

    /// Appends to a file, making it if there is none; a leading `~/` is the person's home.
    ///
    /// - Throws: `InputError` that names the file and the reason.
    package init(appendingTo path: String) throws(InputError) {
        descriptor = open(try HomeFolder.localPath(path), O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0o644)
        if descriptor < 0 {
            throw InputError("cannot open \(path): \(String(cString: strerror(errno)))")
        }
        ownsDescriptor = true
    }

    deinit {
        flush()
        if ownsDescriptor { close(descriptor) }
    }

    /// Adds text, which appears at the next `flush` or when much has gathered.
    package func write(_ text: String) {
        buffer.append(contentsOf: text.utf8)
        if buffer.count >= 65_536 { flush() }
    }

    /// Writes out what has gathered. A reader that is gone ends the process, as a pipe's end does, and so does a full
    /// disk: a part of the results must not pass for all of them.
    package func flush() {
        let failure = StandardOutput.write(buffer, to: descriptor)
        buffer.removeAll(keepingCapacity: true)
        // Nobody can be told that errors can't be written.
        guard let failure, descriptor != 2 else { return }
        OutputStream(descriptor: 2).write("cannot write the results: \(failure)\n")
        exit(ShellSession.ExitCode.failure)
    }
}
