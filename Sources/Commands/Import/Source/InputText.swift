// SPDX-License-Identifier: Apache-2.0

package import Environment
package import ToolSupport

/// Shows a caller the text that an import would read.
package enum InputText {
    /// Takes a part of the text, and returns whether more is wanted.
    package typealias Visit = (UnsafeRawBufferPointer) -> Bool

    /// Visits the files, unpacked and as UTF-8, each with a line end behind it. None of them may be a pipe.
    package static func read(
        _ options: ImportOptions,
        _ environment: Environment,
        _ interruption: Interruption,
        visit: Visit
    ) throws(ImportError) {
        let silent = ImportOutput(isTerminal: false, line: { _ in }, progress: { _ in })
        let job = ImportJob(options: options, environment: environment, target: nil, output: silent, interruption: interruption)
        for file in try InputFinder(job, table: nil).files() {
            var isStart = true
            try read(try file.open(environment)) { bytes in
                let hasMark = exchange(&isStart, with: false) && bytes.starts(with: [0xEF, 0xBB, 0xBF])
                return visit(.init(rebasing: bytes.dropFirst(hasMark ? 3 : 0))) && !interruption.isRequested
            }
            guard withUnsafeBytes(of: 0x0A as UInt8, visit) else { return }
        }
    }

    package static func read(_ source: any ByteSource, visit: Visit) throws(ImportError) {
        let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: 256 << 10, alignment: 16)
        defer { buffer.deallocate() }
        while case let count = try source.read(into: buffer), count > 0, visit(.init(rebasing: buffer[..<count])) {}
    }

    /// Nil unless the path names a pipe, a socket or a terminal.
    package static func pipe(at path: String, _ interruption: Interruption) throws(ImportError) -> (any ByteSource)? {
        try PipeSource(path: path, interruption: interruption)
    }
}
