// SPDX-License-Identifier: Apache-2.0

import Bytes
import Glibc
import Testing

@testable import Reactor
@testable import SteppedNetwork

@Suite struct ConnectionTests {
    @Test func aFullSocketKeepsTheOrderAndIsWatchedOnlyWhileBytesWait() throws {
        try withConnection { own, peer in
            let long = pattern(4 << 20)
            peer.isReading = false
            own.link.write(long)
            peer.stepped.settle()
            #expect(own.link.unsentByteCount > 0)
            #expect(peer.stepped.fallsAsleep())
            // The socket has room again, but the new bytes must not pass those that wait.
            peer.isReading = true
            peer.exchangeBytes()
            own.link.write([1, 2, 3])
            peer.stepped.settle()
            let isWhole = areEqual(peer.received, long + [1, 2, 3])
            #expect(isWhole)
            #expect(own.link.unsentByteCount == 0 && own.link.deliveredByteCount == long.count + 3)
            #expect(peer.stepped.fallsAsleep())
        }
    }

    @Test func itIsUnwritableAboveTheWatermarkUntilHalfIsLeft() throws {
        try withConnection { own, peer in
            own.link.highWatermark = 100
            peer.allow(0)
            own.link.write(pattern(100))
            #expect(own.link.isWritable)
            own.link.write([1])
            peer.allow(50)
            #expect(!own.link.isWritable && own.events.isEmpty)
            peer.allow(1)
            #expect(own.link.isWritable)
            peer.allow(.max)
            #expect(own.events == [.writable])
        }
    }

    @Test func whenSentRunsOnceAfterTheLastByteOrTheClose() throws {
        try withConnection { own, peer in
            var sent: [Int] = []
            peer.allow(0)
            for number in 0..<3 {
                own.link.whenSent { sent.append(number) }
                own.link.write(pattern(10))
            }
            #expect(sent.isEmpty)
            peer.allow(9)
            #expect(sent == [0])
            peer.allow(1)
            for _ in 0..<2 { own.link.close() }
            own.link.whenSent { sent.append(3) }
            #expect(sent == [0, 1] && own.events.isEmpty)
            peer.stepped.settle()
            #expect(sent == [0, 1, 2, 3] && own.events == [.closed])
        }
    }

    @Test func aPausedConnectionNeitherReadsNorSpins() throws {
        try withConnection { own, peer in
            own.link.isReadingPaused = true
            peer.send([1, 2])
            #expect(peer.stepped.fallsAsleep())
            #expect(own.received.isEmpty)
            own.link.isReadingPaused = false
            peer.stepped.settle()
            #expect(own.received == [1, 2])
        }
    }

    @Test(arguments: [false, true]) func aHalfClosedPeerIsHeardAndAnswered(isPaused: Bool) throws {
        try withConnection { own, peer in
            own.link.isReadingPaused = isPaused
            peer.sendWithoutTurn([1, 2])
            peer.closeOutput()
            #expect(own.received == [1, 2] && own.events == [.inputEnded])
            #expect(peer.stepped.fallsAsleep())
            own.link.write([3])
            own.link.finish()
            peer.stepped.settle()
            #expect(peer.received == [3] && peer.ending == .orderly)
            #expect(own.events == [.inputEnded, .closed] && own.error == nil)
        }
    }

    @Test func aPausedConnectionDoesNotSpinAfterAHangUp() throws {
        try withConnection { own, peer in
            own.link.isReadingPaused = true
            peer.socket.shutDown()
            peer.stepped.settle()
            #expect(own.events == [.inputEnded, .closed])
            #expect(peer.stepped.fallsAsleep())
        }
    }

    @Test(arguments: [false, true], [false, true]) func inputIsDeliveredBeforeAReset(isPaused: Bool, writesFirst: Bool) throws {
        try withConnection { own, peer in
            own.link.isReadingPaused = isPaused
            peer.linkSocket.receiveLimit = { _ in 10 }
            peer.sendWithoutTurn(pattern(100))
            try peer.reset()
            if writesFirst { own.link.write([1]) }
            try peer.stepped.settle { own.isClosed }
            #expect(own.received == pattern(100) && own.events == [.closed])
            #expect([ECONNRESET, EPIPE].contains(own.error?.systemCode))
        }
    }

    @Test(arguments: [false, true]) func unreadInputDoesNotTurnTheLastReplyIntoAReset(peerCloses: Bool) throws {
        try withConnection { own, peer in
            (own.link.isReadingPaused, peer.isReading) = (true, false)
            peer.send(pattern(1 << 20))
            own.link.write([7])
            own.link.finish()
            peer.stepped.advance(nanoseconds: Connection.defaultLinger - 1)
            #expect(!own.isClosed)
            if peerCloses { peer.closeOutput() } else { peer.stepped.advance(nanoseconds: 1) }
            #expect(own.events == [.closed] && own.received.isEmpty)
            peer.isReading = true
            peer.stepped.settle()
            #expect(peer.received == [7] && peer.ending == .orderly)
        }
    }

    /// So much input fills the loop's buffer. Some events are then read before the first callback, and the others after it.
    @Test func aDescriptorReusedWithinAPollGetsNoStaleEvent() throws {
        try SteppedLoop.run { stepped in
            let peers = try (0..<24).map { _ in try stepped.connect() }
            let old = peers.map { Recorder($0.link) }
            var fresh: [Recorder] = []
            for (peer, recorder) in zip(peers, old) {
                peer.sendWithoutTurn(pattern(16 << 10))
                peer.socket.shutDown()
                recorder.onReceive = { _, _ in
                    for peer in peers { peer.link.close() }
                    // The system hands out the lowest free numbers.
                    fresh += peers.compactMap { _ in try? Recorder(stepped.connect().link) }
                }
            }
            stepped.settle()
            #expect(old.count { !$0.received.isEmpty } == 1)
            #expect(old.allSatisfy { $0.events == [.closed] })
            #expect(fresh.count { $0.received.isEmpty && $0.events.isEmpty } == peers.count)
        }
    }

    @Test func socketsOfOnePollDoNotOverwriteEachOthersInput() throws {
        try SteppedLoop.run { stepped in
            let peers = try (0..<12).map { _ in try stepped.connect() }
            let recorders = peers.map { Recorder($0.link) }
            let messages = peers.indices.map { pattern(150_000 + $0) }
            for (peer, message) in zip(peers, messages) { peer.sendWithoutTurn(message) }
            stepped.settle()
            let wholeCount = zip(recorders, messages).count { areEqual($0.received, $1) }
            #expect(wholeCount == peers.count)
        }
    }

    @Test func theLoopKeepsAConnectionAndItsDelegateUntilTheClose() throws {
        try SteppedLoop.run { stepped in
            weak var link: Connection?
            link = Recorder(try Connection(stepped.socketPair().0, on: stepped.loop)).link
            stepped.settle()
            #expect(link?.delegate != nil)
            link?.close()
            stepped.settle()
            #expect(link == nil)
        }
    }

    @Test func aMoveToAStoppedLoopCloses() throws {
        let stopped = try SteppedLoop()
        stopped.stop()
        try withConnection { own, peer in
            own.link.move(to: stopped.loop) { Issue.record("it arrived") }
            try peer.stepped.settle { peer.ending != nil }
            #expect(own.events == [.closed])
        }
    }

    @Test func bytesInTheSystemsBufferAreNotDelivered() throws {
        try SteppedLoop.run { stepped in
            let address = try SocketAddress.resolve("127.0.0.1", port: 0)[0]
            let (listener, near) = (try Socket(for: address, isBlocking: true), try Socket(for: address))
            try listener.bind(to: address)
            try listener.listen(backlog: 1)
            try near.connect(to: try #require(listener.localAddress))
            let far = try listener.accept()
            let link = try Connection(near, on: stepped.loop)
            link.write(pattern(32 << 20))
            #expect(link.deliveredByteCount < (32 << 20) - link.unsentByteCount && !link.isOutputDelivered)
            let reader = try Connection(far, on: stepped.loop)
            try stepped.settle { link.isOutputDelivered && reader.receivedByteCount == 32 << 20 }
            #expect(link.deliveredByteCount == 32 << 20)
        }
    }
}
