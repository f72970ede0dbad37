// SPDX-License-Identifier: Apache-2.0

package import BSON
package import Client
internal import Synchronization

/// The endpoint of a database inside the process.
package final class LocalEndpoint: DocumentEndpoint {
    package let place: String
    private let handler: @Sendable (CommandRequest) async -> Document
    private let closing: @Sendable () async throws -> Void
    private let isClosed = Atomic<Bool>(false)

    package init(
        place: String,
        run: @escaping @Sendable (CommandRequest) async -> Document,
        close: @escaping @Sendable () async throws -> Void = {}
    ) {
        self.place = place
        handler = run
        closing = close
    }

    package func run(_ request: CommandRequest) async -> Document { await handler(request) }

    package func close() async throws(ClientError) {
        guard !isClosed.exchange(true, ordering: .relaxed) else { return }
        do { try await closing() } catch { throw ClientError(.closed, "\(error)") }
    }
}
