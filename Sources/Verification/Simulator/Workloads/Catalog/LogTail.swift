// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Storage

/// A fault that a workload makes itself: a node crashes, and its commit logs lose all records from some moment on.
struct LogTail {
    private let machine: Machine
    private let lives: Int
    /// The contents of each segment at that moment, by path.
    private let segments: [String: [UInt8]]

    init?(of machine: Machine) {
        guard machine.isUp, let segments = try? Self.segments(of: machine) else { return nil }
        self.machine = machine
        self.segments = segments
        lives = machine.lives
    }

    private static func segments(of machine: Machine) throws -> [String: [UInt8]] {
        let files = machine.disk.files
        let root = "/data/commitlog"
        var segments: [String: [UInt8]] = [:]
        for folder in try files.list(root).map({ "\(root)/\($0)" }) {
            for number in try CommitLog.segments(files, directory: folder) {
                let path = CommitLog.path(directory: folder, segment: number)
                segments[path] = try files.contents(path)
            }
        }
        return segments
    }

    /// Kills and restarts the node. Returns false, and does nothing, if it has stopped or has other segments by now.
    func lose(_ context: WorkloadContext) -> Bool {
        guard machine.isUp, !machine.isHung, machine.lives == lives, !context.isCheckingProgress,
            (try? Self.segments(of: machine))?.keys == segments.keys
        else { return false }
        machine.crash(.all)
        for (path, bytes) in segments { try? machine.disk.files.setContents(path, bytes) }
        context.operations.start(machine)
        return true
    }
}
