// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Environment
import Model
internal import Node
import Synchronization

/// What a node's transfers of backup files share: threads, memory, the throttle, and the work that is in progress.
final class FileTransfers: Sendable {
    /// A distant store holds a thread for long, which the reads of clients must not wait for.
    private static let threads: ThreadPoolExecutor = ThreadPoolExecutor(threads: 1, threadsMax: 16, name: "backup", priority: .low)

    let locations: BackupLocations
    let assemblies: UnitAssemblies
    /// The names of the files that are being uploaded at this node's request.
    let uploads: SharedTasks<String> = SharedTasks()
    /// The units that are being loaded at its request.
    let loads: SharedTasks<RestoredPart> = SharedTasks()

    private let node: Node
    private let settings: LiveSettings
    /// The throttle of a node without a cluster.
    private let lone: BulkSpace

    init(_ node: Node, _ settings: LiveSettings) {
        self.node = node
        self.settings = settings
        locations = BackupLocations(settings.current.backupLocations, fileSystem: node.environment.fileSystem)
        assemblies = UnitAssemblies(node)
        lone = BulkSpace(node)
    }

    /// How many files or units a command should give this node at a time.
    var concurrency: Int { min(max(node.memory.size / (48 << 20), 1), 4) }

    /// Runs `body` on threads that may wait for a disk or a store.
    func run<Value: Sendable>(_ body: @escaping @Sendable () async throws -> Value) async throws -> Value {
        try await Task<Value, any Error>(executorPreference: Self.threads) { try await body() }.value
    }

    /// Charges bytes to `stream_throughput`, and waits until that allows more.
    func throttle(_ count: Int) async {
        let bulk = node.coordinator?.messenger.bulk ?? lone
        bulk.charge(count, at: settings.current.streamThroughput << 20)
        if let delay = bulk.delay { await node.environment.background.pause(nanoseconds: delay) }
    }

    /// Waits up to a minute for other requests to end. Resize the result to 0 when the bytes are free again.
    func reserve(_ size: Int) async throws -> MemoryReservation {
        let memory = MemoryReservation(node.memory, .documents)
        for _ in 0..<600 where memory.shortage(of: size).isTemporary {
            if memory.resize(to: size) { return memory }
            await node.environment.background.pause(nanoseconds: 100_000_000)
        }
        throw AdminFailure(.unavailable, memory.shortage(of: size).description)
    }
}

/// Work that outlasts its request. The next run of a killed command waits for it, instead of doing it again.
final class SharedTasks<Value: Sendable>: Sendable {
    private let running: Mutex<[String: Task<Value, any Error>]> = Mutex([:])

    /// Nil if there is no such work, or it fails.
    func result(of key: String) async -> Value? {
        guard let task = running.withLock({ $0[key] }) else { return nil }
        return try? await task.value
    }

    func run(_ key: String, _ body: @escaping @Sendable () async throws -> Value) async throws -> Value {
        if let value = await result(of: key) { return value }
        let task = Task<Value, any Error> { try await body() }
        running.withLock { $0[key] = task }
        defer { running.withLock { if $0[key] == task { $0[key] = nil } } }
        return try await task.value
    }
}
