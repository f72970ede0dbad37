// SPDX-License-Identifier: Apache-2.0

import Bytes
import CTLS
import Environment
import TLS
import Testing

@testable import Reactor
@testable import SteppedNetwork

/// The traps of TLS that cannot be seen from outside of the process.
@Suite struct TLSConnectionTests {
    /// A connection with TLS, whose peer encrypts and decrypts when the test says so.
    private struct Session {
        let own: Recorder
        let ownTLS: TLSStream
        let peer: RawPeer
        let peerTLS: TLSStream

        /// With a `serverName`, the connection under test is the client.
        init(on stepped: SteppedLoop, serverName: String? = nil) throws {
            peer = try stepped.connect()
            own = Recorder(peer.link)
            ownTLS = try serverName.map(TestTLS.client) ?? TestTLS.server()
            peerTLS = try serverName == nil ? TestTLS.client() : TestTLS.server()
            own.link.startTLS(ownTLS)
        }

        /// Returns the data that reached the peer meanwhile.
        @discardableResult
        func shakeHands() throws -> [UInt8] {
            try (0..<3).flatMap { _ in
                let plain = try read()
                peer.send(try records([]))
                return plain
            }
        }

        /// The peer's output, with one more record for each message.
        func records(_ messages: [[UInt8]]) throws -> [UInt8] {
            for message in messages { try message.withView(peerTLS.encrypt) }
            defer { peerTLS.removeOutput(peerTLS.output.count) }
            return peerTLS.output.array
        }

        /// Decrypts what has reached the peer.
        func read() throws -> [UInt8] {
            peer.stepped.settle()
            var plain = ByteWriter(capacity: 0)
            try exchange(&peer.received, with: []).withView { try peerTLS.decrypt($0, into: &plain) }
            return plain.array
        }

        var failure: TLSFailure? { if case .tls(let failure) = own.error { failure } else { nil } }
    }

    /// What TLS 1.3 adds to the content of a record: the header, the content type and the tag.
    private static let recordOverhead: Int = 22

    private func withSession(_ body: (Session, Recorder, RawPeer) throws -> Void) throws {
        try SteppedLoop.run { stepped in
            let session = try Session(on: stepped)
            try session.shakeHands()
            try #require(session.own.link.tlsVersion == .tls13)
            // The session tickets leave with the first reply, and the tests count the bytes of later ones.
            session.own.link.write([0])
            try #require(try session.read() == [0])
            try body(session, session.own, session.peer)
        }
    }

    @Test func aPauseStrandsNoPlaintext() throws {
        try withSession { session, own, peer throws in
            own.onReceive = { link, _ in link.isReadingPaused = true }
            peer.send(try session.records([[1], [2], [3]]))
            // The socket is empty by now, so no event will come.
            own.link.isReadingPaused = false
            peer.stepped.settle()
            #expect(own.received == [1, 2, 3])
        }
    }

    @Test func aMoveKeepsAPartialRecordAndUnsentOutput() throws {
        let (source, destination) = (try SteppedLoop(), try SteppedLoop())
        defer { for stepped in [source, destination] { stepped.stop() } }
        let arrivals = Collected<[Bool]>([])
        var started: Session?
        try source.enter { started = try Session(on: source) }
        let session = try #require(started)
        try source.enter {
            try session.shakeHands()
            session.peer.allow(5)
            session.own.link.write([9])
            session.own.onReceive = { [loop = destination.loop] link, _ in
                if link.loop !== loop { link.move(to: loop) { arrivals.append(loop.isCurrent) } }
            }
            let records = try session.records([[1], [2], [3]])
            session.peer.send(records.dropLast(5))
            session.peer.send(records.suffix(5))
            session.peer.allow(.max)
            #expect(session.own.received == [1, 2])
        }
        try destination.enter { destination.settle() }
        #expect(arrivals.value == [true] && session.own.received == [1, 2, 3])
        try source.enter { () throws in #expect(try session.read() == [9]) }
    }

    @Test func watermarksAndWhenSentCountEncryptedBytes() throws {
        try withSession { session, own, peer throws in
            var isSent = false
            own.link.highWatermark = 100
            peer.allow(0)
            own.link.write(pattern(100))
            own.link.whenSent { isSent = true }
            #expect(own.link.unsentByteCount == 100 + Self.recordOverhead && !own.link.isWritable)
            peer.allow(99 + Self.recordOverhead)
            #expect(own.link.isWritable && !isSent)
            peer.allow(1)
            #expect(isSent)
            #expect(try session.read() == pattern(100))
        }
    }

    @Test func aLargeReplyIsEncryptedPieceByPiece() throws {
        try withSession { session, own, peer throws in
            let reply = pattern(3 << 20)
            var mostEncrypted = 0
            peer.linkSocket.sendLimit = { [tls = session.ownTLS] _ in
                mostEncrypted = max(mostEncrypted, tls.output.count)
                return .max
            }
            own.link.write(reply)
            own.link.finish()
            let isWhole = areEqual(try session.read(), reply)
            #expect(isWhole && session.peerTLS.isInputClosed)
            #expect((1..<128 << 10).contains(mostEncrypted))
        }
    }

    @Test func aStaleErrorOfTheThreadFailsNoConnection() throws {
        try withSession { session, own, peer throws in
            let record = try session.records([[1]])
            #expect(SSL_new(nil) == nil && ERR_peek_error() != 0)
            // Only a call that lacks input looks at the error queue.
            peer.send(record.dropLast())
            peer.send(record.suffix(1))
            #expect(own.received == [1] && !own.isClosed)
        }
    }

    @Test(arguments: [false, true]) func closeNotifyIsSentAtOnceUnlessDataIsDropped(dropsData: Bool) throws {
        try withSession { session, own, peer throws in
            if dropsData { peer.allow(0) }
            own.link.write([1])
            peer.linkSocket.sendAllowance = .max
            own.link.close()
            #expect(try session.read() == (dropsData ? [] : [1]))
            #expect(session.peerTLS.isInputClosed == !dropsData)
            #expect(own.events == [.opened, .closed])
        }
    }

    @Test(arguments: [false, true]) func inputEndsOrderlyWithOrWithoutCloseNotify(notifies: Bool) throws {
        try withSession { session, own, peer throws in
            let request = try session.records([[1]])
            if notifies { session.peerTLS.closeOutput() }
            peer.send(try request + session.records([]))
            if !notifies { peer.closeOutput() }
            own.link.write([2])
            own.link.finish()
            #expect(try session.read() == [2])
            #expect(own.received == [1] && own.events == [.opened, .inputEnded, .closed] && own.error == nil)
        }
    }

    @Test func aDamagedRecordIsAnsweredWithOneAlertAndNothingElse() throws {
        try withSession { session, own, peer throws in
            own.onReceive = { $0.write($1) }
            var records = try session.records([[1], [2]])
            records[records.count - 1] ^= 1
            peer.send(records)
            #expect(own.received == [1] && own.events == [.opened, .closed] && session.failure != nil)
            #expect(peer.received.count == 2 + Self.recordOverhead && peer.ending == .orderly)
            let alert = #expect(throws: TLSFailure.self) { try session.read() }
            #expect(alert?.reason(own: "the peer", now: 0).contains("alert bad record mac") == true)
        }
    }

    @Test(arguments: [("localhost", true), ("127.0.0.1", true), ("other.test", false), ("127.0.0.2", false)])
    func nothingIsSentBeforeTheNameIsChecked(name: String, matches: Bool) throws {
        try SteppedLoop.run { stepped in
            let session = try Session(on: stepped, serverName: name)
            let password = Array("password".utf8)
            session.own.link.write(password)
            stepped.settle()
            #expect(stepped.fallsAsleep())
            #expect(!session.peer.received.contains(password))
            // The hello names a host, but never an address.
            #expect(session.peer.received.contains(name.utf8) == !name.hasPrefix("127."))
            #expect(try session.shakeHands() == (matches ? password : []))
            #expect(session.own.events == [matches ? .opened : .closed])
            #expect(session.failure?.isWrongName == (matches ? nil : true))
        }
    }

    /// Connections whose hellos have arrived, and whose answers take a millisecond each.
    private func storm(of count: Int, on stepped: SteppedLoop) throws -> [Session] {
        try (0..<count).map { _ in
            let session = try Session(on: stepped)
            var nothing = ByteWriter(capacity: 0)
            try session.peerTLS.decrypt(.empty, into: &nothing)
            session.peer.linkSocket.sendLimit = { [clock = stepped.clock] _ in
                clock.advance(nanoseconds: 1_000_000)
                return .max
            }
            session.peer.sendWithoutTurn(try session.records([]))
            return session
        }
    }

    private func answeredCount(of sessions: [Session]) -> Int { sessions.count { $0.peer.linkSocket.sentCount > 0 } }

    @Test func requestsPassAStormOfHandshakes() throws {
        try SteppedLoop.run { stepped in
            let sessions = try storm(of: 20, on: stepped)
            let client = try stepped.connect()
            var waitedFor: [Int] = []
            Recorder(client.link).onReceive = { _, _ in waitedFor.append(answeredCount(of: sessions)) }
            for _ in 0..<3 {
                client.sendWithoutTurn([1])
                stepped.turn()
            }
            #expect(waitedFor == [0, 2, 4])
            stepped.settle()
            #expect(answeredCount(of: sessions) == 20)
        }
    }

    @Test func handshakesGetHalfOfABusyLoop() throws {
        try SteppedLoop.run { stepped in
            let sessions = try storm(of: 20, on: stepped)
            stepped.loop.execute { [clock = stepped.clock] in clock.advance(nanoseconds: 10_000_000) }
            stepped.turn()
            #expect(answeredCount(of: sessions) == 10)
        }
    }

    @Test func aBegunHandshakeEndsBeforeNewOnesBegin() throws {
        try SteppedLoop.run { stepped in
            let sessions = try storm(of: 20, on: stepped)
            for _ in 0..<2 { stepped.turn() }
            let first = sessions[0]
            var nothing = ByteWriter(capacity: 0)
            try first.peer.received.withView { try first.peerTLS.decrypt($0, into: &nothing) }
            first.peer.sendWithoutTurn(try first.records([[1]]))
            stepped.turn()
            #expect(first.own.received == [1] && answeredCount(of: sessions) < 10)
        }
    }

    @Test func inputBehindAWaitingHandshakeKeepsItsOrder() throws {
        try SteppedLoop.run { stepped in
            let session = try storm(of: 1, on: stepped)[0]
            try #require(try session.read() == [])
            let records = try session.records([[1], [2]])
            // The end of the handshake waits while the rest and the close arrive.
            records.dropLast(5).withUnsafeBytes { session.own.link.receive(ByteView($0)) }
            session.peer.sendWithoutTurn(records.suffix(5))
            session.peer.closeOutput()
            #expect(session.own.received == [1, 2] && session.own.events == [.opened, .inputEnded])
        }
    }

    @Test func aPeerThatLeavesWithinTheHandshakeIsAFailure() throws {
        try SteppedLoop.run { stepped in
            let session = try Session(on: stepped, serverName: "localhost")
            session.peer.closeOutput()
            #expect(session.own.events == [.closed] && session.failure?.isDisconnect == true)
        }
    }
}
