// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import HTTPProtocol
internal import Reactor

/// Reads one response from a connection, and then closes it.
final class HTTPResponseReader: ConnectionDelegate {
    enum Outcome: Sendable {
        case response(status: Int, body: [UInt8])
        case notHTTP
        case tooLarge
        case closedEarly
        case failed(NetworkError)
    }

    private let parser: HTTPParser = HTTPParser(.responses)
    private let bodyLimit: Int
    private var completion: ((Outcome) -> Void)?
    private var status: Int = 0
    private var body: [UInt8] = []

    /// `completion` is called exactly once, on the connection's loop.
    init(bodyLimit: Int, completion: @escaping (Outcome) -> Void) {
        self.bodyLimit = bodyLimit
        self.completion = completion
    }

    func connection(_ connection: Connection, didReceive bytes: ByteView) {
        parser.append(bytes)
        guard let outcome = parse() else { return }
        connection.close()
        completion.take()?(outcome)
    }

    func connection(_ connection: Connection, didCloseWith error: NetworkError?) {
        guard let completion = completion.take() else { return }
        if let error { return completion(.failed(error)) }
        completion(parser.endsAtClose ? .response(status: status, body: body) : .closedEarly)
    }

    /// Returns nil while the response is incomplete.
    private func parse() -> Outcome? {
        do {
            while let event = try parser.next() {
                switch event {
                case .head(let head, let framing):
                    // Growing by steps would touch twice as much fresh memory.
                    body.reserveCapacity(Int(min(framing.announcedLength, 16 << 20)))
                    if case .response(let code) = head.startLine { status = code }
                case .body(let part):
                    guard body.count + part.count <= bodyLimit else { return .tooLarge }
                    body += part
                case .end:
                    // A proxy may send interim responses, such as 100 Continue.
                    if status >= 200 { return .response(status: status, body: body) }
                }
            }
            return nil
        } catch {
            return .notHTTP
        }
    }
}
