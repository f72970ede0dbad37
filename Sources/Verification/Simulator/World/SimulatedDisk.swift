// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Environment

/// A machine's disk: files in memory that know what a power loss leaves of them, with faults that are
/// switched on and off.
package final class SimulatedDisk: FaultyFileSystem, @unchecked Sendable {  // Owner: the world's thread.
    /// What a crash leaves of what was not synced.
    package enum Kept: String, Sendable, CaseIterable {
        /// All of it: the process died, the machine didn't.
        case all
        /// Some of it, and of that some garbage (`MemoryFileSystem.Unsynced.seeded`).
        case torn
        /// Nothing of it.
        case none
    }

    /// The part of the reads that fail; below 0: of the files, of which nothing can be read as long as it is so.
    package var readErrorShare = 0.0
    /// Whether the fault `full-disk` has ever struck it.
    var hasBeenFilled: Bool = false
    /// The part of the appends, syncs and changes of names that fail.
    package var writeErrorShare = 0.0
    /// The part of the reads of SSTables in which one bit comes out wrong; below 0: of the SSTables, in which it is always the same
    /// bit as long as it is so. What is on the disk is right.
    package var bitFlipShare = 0.0
    /// How many operations failed, or gave wrong bytes.
    package private(set) var faultCount = 0
    /// How many operations there were.
    package private(set) var operationCount = 0
    /// How many of them were syncs of commit logs.
    private(set) var logSyncCount: Int = 0
    /// Whether the power has failed in the middle of an operation: nothing works until `restart`.
    package private(set) var isOff = false

    private unowned let world: World
    private let machine: Int
    private var random: SplitMix64
    private(set) var files: MemoryFileSystem
    private var operationsLeft: Int?
    private var remains: MemoryFileSystem?
    /// The bytes that were appended to commit logs.
    private(set) var logByteCount: Int = 0

    init(_ world: World, machine: Int) {
        self.world = world
        self.machine = machine
        random = world.makeRandom()
        files = MemoryFileSystem()
        files.cached = .seeded(random.next())
    }

    /// Whether it gives all that it has, as it is.
    var isSound: Bool { readErrorShare == 0 && bitFlipShare == 0 }

    /// The most bytes that it holds.
    package var capacity: Int {
        get { files.capacity }
        set { files.capacity = newValue }
    }

    /// The bytes that it holds.
    package var usedBytes: Int { files.usedBytes }

    /// Lets the power fail within the operation that comes after so many others. Messages that the machine sends count,
    /// too.
    package func powerOff(afterOperations count: Int) { operationsLeft = count }

    /// Takes `powerOff` back if it has not come to it.
    package func keepPower() { operationsLeft = nil }

    /// The state in which the next process finds it.
    func restart(_ kept: Kept) {
        operationsLeft = nil
        if isOff, let remains {
            files = remains
        } else {
            switch kept {
            case .all: files = files.crashClone(keepUnsynced: .all)
            case .torn: files = files.crashClone(using: &random)
            case .none: files = files.crashClone(keepUnsynced: .none)
            }
        }
        files.cached = .seeded(random.next())
        remains = nil
        isOff = false
    }

    /// Removes all files. No process may be running.
    func erase() {
        let capacity: Int = capacity
        files = MemoryFileSystem()
        files.capacity = capacity
        files.cached = .seeded(random.next())
    }

    // MARK: Faults

    /// Counts an operation; throws when it fails.
    package func check(_ operation: FileError.Operation, _ path: String) throws(FileError) {
        try check(operation, path, beforeOff: {})
    }

    /// - Parameter beforeOff: what is still done when the power fails in the operation.
    private func check(
        _ operation: FileError.Operation,
        _ path: String,
        beforeOff: () -> Void
    ) throws(FileError) {
        if isOff { throw SimulatedDisk.off(operation, path) }
        operationCount += 1
        if operation == .sync, Self.isLog(path) { logSyncCount += 1 }
        if isPowerFailing() {
            beforeOff()
            turnOff()
            note(operation, path, "the power fails")
            throw SimulatedDisk.off(operation, path)
        }
        let share: Double =
            switch operation {
            case .read, .open, .list, .examine: readErrorShare
            case .lock, .close: 0
            default: writeErrorShare
            }
        let isFailing = share < 0 ? operation == .read && isBad(path, share: -share) : share > 0 && random.chance(share)
        guard isFailing else { return }
        faultCount += 1
        note(operation, path, "fails")
        throw FileError(operation: operation, path: path, reason: .injected)
    }

    /// Whether a file is one of those that can't be read, or are damaged, each time that it is tried.
    private func isBad(_ path: String, share: Double) -> Bool { Double(hash(of: path) % 1000) < share * 1000 }

    private func hash(of path: String) -> UInt64 { Array(path.utf8).withView { Checksum.xxh3($0, seed: UInt64(machine)) } }

    /// Whether the machine has the power to send a message. It may fail between two that belong together.
    func canSend() -> Bool {
        guard !isOff else { return false }
        guard isPowerFailing() else { return true }
        turnOff()
        world.log.note(.diskFault, at: world.now, machine: machine, detail: "the power fails before a message")
        return false
    }

    /// Counts an operation; true for the one in which the power fails.
    private func isPowerFailing() -> Bool {
        guard let left = operationsLeft else { return false }
        operationsLeft = left - 1
        return left <= 0
    }

    private func turnOff() {
        remains = files.crashClone(using: &random)
        isOff = true
    }

    /// The bit that a read is to give wrong, by its byte among the `count` that are read; nil for none. SSTables only: their
    /// checksums tell it. In the last record of a log it can't be told from a write that was under way at a crash.
    fileprivate func wrongBit(of file: any ReadableFile, at offset: Int, count: Int) -> (byte: Int, bit: Int)? {
        guard bitFlipShare != 0, count > 0, file.path.hasSuffix(".sst") else { return nil }
        let wrong: (byte: Int, bit: Int)
        if bitFlipShare > 0 {
            guard random.chance(bitFlipShare) else { return nil }
            wrong = (place(below: count), place(below: 8))
        } else {
            guard isBad(file.path, share: -bitFlipShare) else { return nil }
            let place = Int(hash(of: file.path) / 1000 % UInt64(max(file.size, 1) * 8))
            wrong = (place / 8 - offset, place % 8)
            guard (0..<count).contains(wrong.byte) else { return nil }
        }
        faultCount += 1
        note(.read, file.path, "gives a wrong bit")
        return wrong
    }

    private func place(below count: Int) -> Int { random.pick(0...max(0, count - 1)) }

    private func note(_ operation: FileError.Operation, _ path: String, _ what: String) {
        world.log.note(
            .diskFault,
            at: world.now,
            machine: machine,
            detail: "\(operation.rawValue) \(path) \(what)"
        )
    }

    private static func off(_ operation: FileError.Operation, _ path: String) -> FileError {
        FileError(operation: operation, path: path, reason: .system(code: 5, text: "no power"))
    }

    // MARK: Files

    package var wrapped: any FileSystem { files }

    package func open(_ path: String) throws(FileError) -> any ReadableFile {
        try check(.open, path)
        return SimulatedReadableFile(try files.open(path), self)
    }

    /// An append that fails has written a part.
    package func append(_ bytes: ByteView, to file: any AppendableFile) throws(FileError) {
        func appendPart() { _ = try? file.append(bytes.prefix(place(below: bytes.count))) }
        let wasOff = isOff
        do {
            try check(.append, file.path, beforeOff: appendPart)
        } catch {
            if !wasOff, !isOff { appendPart() }
            throw error
        }
        try file.append(bytes)
        if Self.isLog(file.path) { logByteCount += bytes.count }
    }

    private static func isLog(_ path: String) -> Bool {
        path.utf8.split(separator: UInt8(ascii: "/")).contains { $0.elementsEqual("commitlog".utf8) }
    }
}

/// A file whose reads may fail or give a wrong bit.
private final class SimulatedReadableFile: ReadableFile {
    let path: String
    private let wrapped: any ReadableFile
    private let disk: SimulatedDisk

    init(_ wrapped: any ReadableFile, _ disk: SimulatedDisk) {
        path = wrapped.path
        self.wrapped = wrapped
        self.disk = disk
    }

    var size: Int { wrapped.size }

    func read(at offset: Int, into buffer: UnsafeMutableRawBufferPointer) throws(FileError) -> Int {
        try disk.check(.read, path)
        let count = try wrapped.read(at: offset, into: buffer)
        flip(buffer, at: offset, count)
        return count
    }

    func readIfCached(
        at offset: Int,
        into buffer: UnsafeMutableRawBufferPointer
    ) throws(FileError) -> Int? {
        try disk.check(.read, path)
        guard let count = try wrapped.readIfCached(at: offset, into: buffer) else { return nil }
        flip(buffer, at: offset, count)
        return count
    }

    private func flip(_ buffer: UnsafeMutableRawBufferPointer, at offset: Int, _ count: Int) {
        guard let wrong = disk.wrongBit(of: wrapped, at: offset, count: count) else { return }
        buffer[wrong.byte] ^= 1 << UInt8(wrong.bit)
    }
}

extension SimulatedDisk: VolumeSyncing {
    /// Simulations have few tables.
    package var volumeSyncFilesMin: Int { 2 }

    /// Every other machine syncs its files singly.
    package func openVolume(of folder: String) -> (any Volume)? {
        machine % 2 == 0 ? MemoryVolume(files, behind: self, folder: folder) : nil
    }
}
