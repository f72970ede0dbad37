// SPDX-License-Identifier: Apache-2.0

internal import CUIO
import Glibc
internal import Synchronization

/// Bounds the descriptors of files that are open for reading.
///
/// Above its capacity the cache closes a file that was not read recently (CLOCK), and reopens it by path on its next read.
/// Readers still get POSIX semantics: a renamed file is followed, and a removed one stays readable. For that, the file system
/// calls `rename` and `preserve`. Reading an open file takes no lock.
final class DescriptorCache: @unchecked Sendable {  // State: `lock`.
    /// One opened file.
    final class Entry: @unchecked Sendable {  // State: the cache's lock, and `users`.
        /// Added to `users` while the descriptor is closed.
        fileprivate static let closed: Int = Int.min / 2

        /// The reads in progress.
        ///
        /// The descriptor changes only while this is negative.
        fileprivate let users: Atomic<Int> = Atomic(0)
        fileprivate let wasRead: Atomic<Bool> = Atomic(true)
        fileprivate var descriptor: Int32
        fileprivate let status: stat
        /// The canonical path; nil once the file cannot be reopened.
        fileprivate var path: String?
        /// The index in `evictable`.
        fileprivate var slot: Int?
        /// Keeps a removed file readable without a descriptor.
        fileprivate var mapping: UnsafeMutableRawPointer?

        var size: Int { Int(status.st_size) }

        fileprivate init(descriptor: Int32, status: stat) {
            self.descriptor = descriptor
            self.status = status
        }

        /// The descriptor, valid until `release`; nil if it is closed.
        func acquire() -> Int32? {
            guard users.wrappingAdd(1, ordering: .acquiring).oldValue >= 0 else {
                release()
                return nil
            }
            wasRead.store(true, ordering: .relaxed)
            return descriptor
        }

        func release() { users.wrappingSubtract(1, ordering: .releasing) }

        /// Whether `other` describes this file.
        ///
        /// Some file systems renumber the inodes of closed files.
        fileprivate func matches(_ other: stat) -> Bool {
            (other.st_dev, other.st_ino) == (status.st_dev, status.st_ino)
                || (other.st_size, other.st_mtim.tv_sec, other.st_mtim.tv_nsec)
                    == (status.st_size, status.st_mtim.tv_sec, status.st_mtim.tv_nsec)
        }
    }

    /// Where the bytes of an evicted file are read from.
    enum Source {
        /// Valid until `Entry.release`.
        case descriptor(Int32)
        case mapping(UnsafeMutableRawPointer)
    }

    private let capacity: Int
    private let closing: (any Executor)?
    private let lock: Lock = Lock()
    private var entriesByPath: [String: [Entry]] = [:]
    private var evictable: [Entry] = []
    private var hand: Int = 0
    /// The open files that cannot be reopened.
    private var pinnedCount: Int = 0
    /// How many entries have each file name. Other names need no canonical path, which costs a system call for each folder.
    private var nameCounts: [String: Int] = [:]

    /// - Parameter closing: where removed files are closed, which may wait for the disk; nil for the caller's thread.
    init(capacity: Int, closing: (any Executor)?) {
        self.capacity = capacity
        self.closing = closing
    }

    /// Takes over the descriptor of a file that was just opened.
    ///
    /// The entry must be given to `close`.
    func insert(_ descriptor: Int32, status: stat, path: String) -> Entry {
        let entry: Entry = Entry(descriptor: descriptor, status: status)
        entry.path = status.st_mode & S_IFMT == S_IFREG ? Self.resolved(path) : nil
        lock.withLock {
            makeRoom()
            guard let path = entry.path else { return pinnedCount += 1 }
            setPath(path, of: entry)
            addEvictable(entry)
        }
        return entry
    }

    /// Makes an entry readable after `Entry.acquire` has failed.
    ///
    /// May wait for the disk.
    func reopen(_ entry: Entry) throws(FileError) -> Source {
        try lock.withLock { () throws(FileError) in
            if let mapping = entry.mapping { return .mapping(mapping) }
            return .descriptor(try acquire(entry))
        }
    }

    /// Releases a file that nobody reads any more.
    func close(_ entry: Entry) {
        let isPreserved: Bool = lock.withLock {
            let isPreserved: Bool = entry.path == nil
            removeEvictable(entry)
            forgetPath(of: entry)
            return isPreserved
        }
        guard isPreserved, entry.mapping == nil else {
            if entry.descriptor >= 0 { Glibc.close(entry.descriptor) }
            if entry.mapping != nil { whereClosing { munmap(entry.mapping, entry.size) } }
            return
        }
        // The descriptor counts until it is closed, so that a slow disk cannot pile them up.
        whereClosing { [self] in
            Glibc.close(entry.descriptor)
            lock.withLock { pinnedCount -= 1 }
        }
    }

    private func whereClosing(_ job: @escaping @Sendable () -> Void) {
        if let closing { closing.execute(job) } else { job() }
    }

    /// Keeps the file at `path` readable for its current readers.
    ///
    /// Call it before that name is removed or replaced.
    func preserve(_ path: String) throws(FileError) {
        guard mayHaveReaders(path) else { return }
        let name: String = Self.resolvedName(path)
        try lock.withLock { () throws(FileError) in
            for entry in entriesByPath[name] ?? [] {
                do throws(FileError) {
                    try preserve(entry)
                } catch {
                    // With any other error, the file is already out of reach.
                    if error.reason.isFileLimit { throw error }
                }
            }
        }
    }

    /// Renames a file or a folder, and follows the files that move.
    func rename(_ from: String, to: String) throws(FileError) {
        func perform() throws(FileError) {
            guard Glibc.rename(from, to) == 0 else { throw FileError(.rename, from, errno: errno) }
        }
        try preserve(to)
        var status: stat = stat()
        let isFolder: Bool = lstat(from, &status) == 0 && status.st_mode & S_IFMT == S_IFDIR
        guard isFolder || mayHaveReaders(from) else { return try perform() }
        let (old, new): (String, String) = (Self.resolvedName(from), Self.resolvedName(to))
        // A rename may wait for the disk, so it holds the lock only if it has readers.
        let isDone: Bool = try lock.withLock { () throws(FileError) in
            let paths: [String] = isFolder ? entriesByPath.keys.filter { $0.utf8.starts(with: "\(old)/".utf8) } : [old]
            guard paths.contains(where: { entriesByPath[$0] != nil }) else { return false }
            try perform()
            for path in paths {
                let moved: String = new + String(decoding: path.utf8.dropFirst(old.utf8.count), as: UTF8.self)
                for entry in entriesByPath[path] ?? [] {
                    forgetPath(of: entry)
                    setPath(moved, of: entry)
                }
            }
            return true
        }
        if !isDone { try perform() }
    }

    private func mayHaveReaders(_ path: String) -> Bool {
        let name: String = FilePath.name(of: path)
        return lock.withLock { nameCounts[name] != nil }
    }

    // MARK: With the lock held

    private func acquire(_ entry: Entry) throws(FileError) -> Int32 {
        if let descriptor = entry.acquire() { return descriptor }
        let path: String = entry.path ?? ""
        makeRoom()
        var descriptor: Int32
        var code: Int32
        repeat {
            descriptor = open(path, O_RDONLY | O_CLOEXEC)
            code = errno
        } while descriptor < 0 && (code == EINTR || ((code == EMFILE || code == ENFILE) && evictOne()))
        guard descriptor >= 0 else { throw FileError(.open, path, errno: code) }
        var status: stat = stat()
        guard fstat(descriptor, &status) == 0, entry.matches(status) else {
            Glibc.close(descriptor)
            throw FileError(operation: .open, path: path, reason: .system(code: ESTALE, text: "another program replaced the file"))
        }
        tholos_keep_access_time(descriptor)
        entry.descriptor = descriptor
        entry.wasRead.store(true, ordering: .relaxed)
        entry.users.wrappingAdd(1 - Entry.closed, ordering: .releasing)
        addEvictable(entry)
        return descriptor
    }

    /// Pins the descriptor.
    ///
    /// One compaction or DROP may remove more files than fit, so above half the capacity they are mapped.
    private func preserve(_ entry: Entry) throws(FileError) {
        let descriptor: Int32 = try acquire(entry)
        defer { entry.release() }
        forgetPath(of: entry)
        if pinnedCount >= capacity / 2, let mapping = mmap(nil, entry.size, PROT_READ, MAP_SHARED, descriptor, 0),
            mapping != MAP_FAILED
        {
            entry.mapping = mapping
        } else {
            removeEvictable(entry)
            pinnedCount += 1
        }
    }

    private func makeRoom() {
        while evictable.count + pinnedCount >= capacity, evictOne() {}
    }

    /// Closes one descriptor; false if all are in use.
    private func evictOne() -> Bool {
        for step in 0..<3 * evictable.count where !evictable.isEmpty {
            hand = (hand + 1) % evictable.count
            let entry: Entry = evictable[hand]
            if entry.wasRead.exchange(false, ordering: .relaxed), step < evictable.count { continue }
            var status: stat = stat()
            if let path = entry.path, stat(path, &status) != 0 || !entry.matches(status) {
                // Another program has moved or removed it.
                try? preserve(entry)
                continue
            }
            guard entry.users.compareExchange(expected: 0, desired: Entry.closed, ordering: .acquiring).exchanged else { continue }
            Glibc.close(entry.descriptor)
            entry.descriptor = -1
            removeEvictable(entry)
            return true
        }
        return false
    }

    private func addEvictable(_ entry: Entry) {
        entry.slot = evictable.count
        evictable.append(entry)
    }

    private func removeEvictable(_ entry: Entry) {
        guard let slot = entry.slot else { return }
        evictable.swapAt(slot, evictable.count - 1)
        evictable[slot].slot = slot
        evictable.removeLast().slot = nil
    }

    private func setPath(_ path: String, of entry: Entry) {
        entry.path = path
        entriesByPath[path, default: []].append(entry)
        nameCounts[FilePath.name(of: path), default: 0] += 1
    }

    private func forgetPath(of entry: Entry) {
        guard let path = entry.path.take() else { return }
        let others: [Entry] = entriesByPath[path, default: []].filter { $0 !== entry }
        entriesByPath[path] = others.isEmpty ? nil : others
        let name: String = FilePath.name(of: path)
        nameCounts[name] = nameCounts[name].flatMap { $0 > 1 ? $0 - 1 : nil }
    }

    // MARK: Canonical paths

    private static func resolved(_ path: String) -> String? {
        guard let resolved = realpath(path, nil) else { return nil }
        defer { free(resolved) }
        return String(validatingCString: resolved)
    }

    /// Resolves the folder only: removing or renaming a symbolic link does not affect its target.
    private static func resolvedName(_ path: String) -> String {
        resolved(FilePath.parent(of: path) ?? ".").map { FilePath.join($0, FilePath.name(of: path)) } ?? path
    }
}
