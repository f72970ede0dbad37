// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Client
internal import Environment
internal import Model
internal import MongoProtocol
internal import ToolSupport

/// The nodes of `--host`, of which `tholos export --follow` uses one until it fails.
final class FollowNodes {
    enum Failure: Error {
        /// Another attempt may succeed, perhaps through another node.
        case transient(String)
        case refused(ServerFailure)
        case final(ExportError)
    }

    private static let transientCodes: [ErrorCode] = [
        .hostUnreachable, .exceededTimeLimit, .maxTimeMSExpired, .temporarilyUnavailable, .shutdownInProgress,
        .exceededMemoryLimit, .cursorNotFound, .queryPlanKilled, 237,
    ]
    /// A node that stops can break a login or a TLS handshake, so only repeated failures of those are final.
    private static let securityFailuresMax: Int = 3

    private let clients: [DocumentClient]
    private let database: String
    private let timeoutSeconds: Int
    private let clock: SystemClock = SystemClock()
    private var index: Int = 0
    private var hasAnswered: Bool = false
    private var securityFailures: Int = 0
    /// Since when nothing has been read, on the monotonic clock, and the reasons that were reported.
    private var outage: (start: UInt64, reasons: Set<String>)?

    init(_ clients: [DocumentClient], database: String, timeoutSeconds: Int) {
        (self.clients, self.database, self.timeoutSeconds) = (clients, database, timeoutSeconds)
    }

    var place: String { clients[index].place }

    /// Returns the reply of a command that has succeeded.
    func run(_ command: Document) async throws(Failure) -> Document {
        while true {
            if Interruption.bySignal.isRequested { throw .final(.interrupted) }
            let reply: Document
            switch await send(command) {
            case .success(let answer): reply = answer
            case .failure(let error):
                if case .protocolViolation = error.kind, !hasAnswered {
                    throw .transient("\(place) is not a document port, which --follow reads through; pass --document-port")
                }
                guard error.isSecurityFailure else { throw .transient("\(place): \(error)") }
                securityFailures += 1
                throw hasAnswered && securityFailures < Self.securityFailuresMax
                    ? .transient(error.message) : .final(.failure(error.message))
            }
            (hasAnswered, securityFailures) = (true, 0)
            guard let failure = ServerFailure(reply) else { return reply }
            if Self.transientCodes.contains(failure.code) { throw .transient("\(place): \(failure)") }
            guard failure.code == .ingressRequestRateLimitExceeded else { throw .refused(failure) }
            // The command has not run, so its cursor is where it was.
            await Self.pause(milliseconds: 200)
        }
    }

    /// Closes a cursor, if its node still answers.
    func close(cursor id: Int64, of collection: String) async {
        if id != 0 { _ = await send(["killCursors": .string(collection), "cursors": [.int64(id)]], seconds: 1) }
    }

    /// Ends an outage, and returns whether there was one.
    func noteProgress() -> Bool { outage.take() != nil }

    /// Turns to the next node, and returns whether the reason is a new one.
    ///
    /// - Throws: if no node has ever answered, or the outage has lasted too long.
    func failOver(after reason: String) async throws(ExportError) -> Bool {
        if Interruption.bySignal.isRequested { throw .interrupted }
        let now: UInt64 = clock.monotonicNanoseconds()
        var (start, reasons): (UInt64, Set<String>) = outage ?? (now, [])
        index = (index + 1) % clients.count
        guard hasAnswered || index > 0 else { throw .failure(reason) }
        guard !hasAnswered || (now - start) / 1_000_000_000 < timeoutSeconds else {
            throw .failure("\(reason)\nGave up after \(timeoutSeconds) s (--retry-for).")
        }
        if index == 0 { await Self.pause(milliseconds: 250) }
        // Reasons may differ in a number each time.
        let isNew: Bool = reasons.count < 16 && reasons.insert(reason).inserted
        outage = (start, reasons)
        return isNew
    }

    func close() async { for client in clients { await client.close() } }

    /// Waits for the reply until a second after a signal, or for `seconds`.
    private func send(_ command: Document, seconds: Int? = nil) async -> Result<Document, ClientError> {
        let (client, database): (DocumentClient, String) = (clients[index], database)
        let reply: Task<Result<Document, ClientError>, Never> = Task {
            do throws(ClientError) { return .success(try await client.run(command, in: database)) } catch { return .failure(error) }
        }
        let watch: Task<Void, Never> = Task {
            while seconds == nil, !Task.isCancelled, !Interruption.bySignal.isRequested {
                await FollowNodes.pause(milliseconds: 100)
            }
            await FollowNodes.pause(milliseconds: 1000 * (seconds ?? 1))
            reply.cancel()
        }
        defer { watch.cancel() }
        return await reply.value
    }

    private static func pause(milliseconds: Int) async {
        // tidy: sleep: a command-line tool, outside of the simulator
        try? await Task.sleep(for: .milliseconds(milliseconds))
    }
}
