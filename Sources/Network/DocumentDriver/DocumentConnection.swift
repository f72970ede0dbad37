// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Client
internal import MongoProtocol
internal import Reactor
internal import Synchronization

/// One connection of a `DocumentClient`: sends a message, and waits for the reply to it.
///
/// Any failure closes it, since a late reply must not be taken for that of the next command.
final class DocumentConnection: ConnectionDelegate, @unchecked Sendable {  // Owner: the loop, except for `isClosed`.
    private struct Exchange {
        let id: Int32
        let reply: CheckedContinuation<Result<Document, ClientError>, Never>
        let timer: LoopTimer
    }

    private static let keptCapacity: Int = 1 << 20
    private static let lost: ClientError = ClientError(
        .connection,
        "the server closed the connection; the command may have been applied"
    )

    private let link: Connection
    private let loop: EventLoop
    private let security: ConnectionSecurity
    private let place: String
    private let isClosed: Atomic<Bool> = Atomic(false)
    private var waiting: Exchange?
    private var received: ByteWriter = ByteWriter(capacity: 0)
    private var failure: ClientError?

    init(_ link: Connection, security: ConnectionSecurity, place: String) {
        self.link = link
        loop = link.loop
        self.security = security
        self.place = place
    }

    var isOpen: Bool { !isClosed.load(ordering: .relaxed) }

    /// The timeout is in nanoseconds.
    func send(_ message: [UInt8], id: Int32, timeout: UInt64) async throws(ClientError) -> Document {
        try await withTaskCancellationHandler {
            await withCheckedContinuation { (reply: CheckedContinuation<Result<Document, ClientError>, Never>) in
                loop.execute { [self] in
                    if waiting != nil { fail(ClientError(.protocolViolation, "two commands ran at once on one connection")) }
                    if let failure { return reply.resume(returning: .failure(failure)) }
                    waiting = Exchange(id: id, reply: reply, timer: loop.timer(after: timeout) { self.timeOut(after: timeout) })
                    link.write(message)
                }
                // A task that was cancelled before still sends its command, which may be the one that cleans up.
                if Task.isCancelled { cancel(id) }
            }
        } onCancel: {
            cancel(id)
        }.get()
    }

    func close() async { await loop.run { self.fail(Self.lost) } }

    private func cancel(_ id: Int32) {
        loop.execute { [self] in
            if waiting?.id == id { fail(ClientError(.cancelled, "cancelled; the command may still be applied")) }
        }
    }

    private func timeOut(after nanoseconds: UInt64) {
        let milliseconds = nanoseconds / 1_000_000
        let time = milliseconds.isMultiple(of: 1000) ? "\(milliseconds / 1000) s" : "\(milliseconds) ms"
        fail(ClientError(.timeout, "timed out after \(time); the command may still be applied"))
    }

    func connection(_ connection: Connection, didReceive bytes: ByteView) {
        received.append(bytes)
        do {
            guard let size = try MessageSize(startOfMessage: received.view), size.length <= received.count else { return }
            let message = try WireMessage(received.view)
            guard message.envelope.responseTo == waiting?.id else { throw WireError("a reply answers no request") }
            answer(.success(try message.content.get().body))
            received.removeAll(keepingAtMost: Self.keptCapacity)
        } catch {
            fail(ClientError(.protocolViolation, "no valid reply in MongoDB's protocol: \(error)"))
        }
    }

    func connection(_ connection: Connection, didCloseWith error: NetworkError?) {
        guard let error else { return fail(Self.lost) }
        fail(security.tlsFailure(error, at: place) ?? ClientError(.connection, "the connection broke: \(error)"))
    }

    private func answer(_ result: Result<Document, ClientError>) {
        guard let exchange = waiting.take() else { return }
        exchange.timer.cancel()
        exchange.reply.resume(returning: result)
    }

    private func fail(_ error: ClientError) {
        guard failure == nil else { return }
        failure = error
        isClosed.store(true, ordering: .relaxed)
        link.close()
        answer(.failure(error))
    }
}
