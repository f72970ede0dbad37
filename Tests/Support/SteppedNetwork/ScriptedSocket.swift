// SPDX-License-Identifier: Apache-2.0

import Bytes

@testable import Reactor

/// A socket that moves only as many bytes as its test allows.
final class ScriptedSocket: Socket, @unchecked Sendable {  // Owner: the test.
    /// How many more bytes it sends. With 0 it acts like the full socket of a peer that does not read.
    var sendAllowance: Int = .max
    /// The most bytes for one call, given the position in the stream. 0 acts like `EAGAIN` or `EINTR`.
    var sendLimit: (Int) -> Int = { _ in .max }
    var receiveLimit: (Int) -> Int = { _ in .max }
    /// How many of the sent bytes it pretends to have in the system's buffer.
    var bufferedCount: Int = 0
    private(set) var sentCount: Int = 0
    private(set) var receivedCount: Int = 0

    override var unacknowledgedCount: Int { bufferedCount }

    override func send(_ bytes: ByteView) throws(NetworkError) -> Int {
        let limit = min(bytes.count, sendAllowance, sendLimit(sentCount))
        let count = limit > 0 ? try super.send(bytes.prefix(limit)) : 0
        sentCount += count
        sendAllowance -= count
        return count
    }

    override func receive(into room: UnsafeMutableRawBufferPointer) -> Input {
        let limit = min(room.count, receiveLimit(receivedCount))
        guard limit > 0 else { return .nothing }
        let input = super.receive(into: UnsafeMutableRawBufferPointer(rebasing: room[..<limit]))
        if case .bytes(let bytes) = input { receivedCount += bytes.count }
        return input
    }
}
