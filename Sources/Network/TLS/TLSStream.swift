// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import CTLS

/// One end of a TLS connection, without I/O: its owner passes in what arrives, and sends the `output`.
///
/// It keeps no decrypted bytes between calls. So a connection can pause, or move to another thread, without stranding input.
package final class TLSStream {
    /// The most plain bytes in one record.
    private static let recordSize: Int = 16 << 10
    private static let keptCapacity: Int = 2 << 10

    /// Whether the handshake is complete and the peer is verified, so that data may be sent.
    package private(set) var isEstablished: Bool = false
    /// Whether the peer has sent close_notify.
    package private(set) var isInputClosed: Bool = false

    private let context: TLSContext
    private let handle: OpaquePointer
    private let serverNames: [String]
    /// The bytes that OpenSSL has yet to read, within `decrypt`.
    private var input: ByteView = .empty
    private var encrypted: ByteWriter = ByteWriter(capacity: 0)
    /// Session tickets wait for the next record. A client that only writes would leave them unread, so its close would be a reset,
    /// which drops the bytes that it has not sent yet.
    private var hasOnlyTickets: Bool = false
    /// Set after a fatal error or close_notify, which no record may follow.
    private var isOutputClosed: Bool = false
    private var rejection: ChainRejection?
    /// When its own certificate or one of the peer's chain expires, in seconds since 1970.
    private(set) var validUntil: Int64

    /// - Parameter serverNames: for a client, the host names or addresses of which the server's certificate must have one.
    ///   If it is empty, any certificate of the authority will do.
    package init(_ context: TLSContext, serverNames: [String]) {
        guard let handle = SSL_new(context.handle), let transport = BIO_new(Self.transportMethods) else {
            invariantFailure("no memory for a TLS connection")
        }
        self.context = context
        self.handle = handle
        self.serverNames = serverNames
        validUntil = context.credentials.chain.first?.notValidAfter ?? .max
        BIO_set_data(transport, Unmanaged.passUnretained(self).toOpaque())
        BIO_set_init(transport, 1)
        SSL_set_bio(handle, transport, transport)
        if context.role == .server { SSL_set_accept_state(handle) } else { SSL_set_connect_state(handle) }
        // RFC 6066 allows no IP address as the server name indication.
        if let name = serverNames.first, !Self.isAddress(name) { tholos_set_server_name(handle, name) }
    }

    deinit { SSL_free(handle) }

    /// Nil until the handshake is complete.
    package var version: TLSVersion? { isEstablished ? TLSVersion(rawValue: String(cString: SSL_get_version(handle))) : nil }

    /// The encrypted bytes to send. After a failure they end with the alert that tells the peer why.
    package var output: ByteView { hasOnlyTickets ? .empty : encrypted.view }

    package func removeOutput(_ count: Int) {
        if count == encrypted.count { encrypted.removeAll(keepingAtMost: Self.keptCapacity) } else { encrypted.removeFirst(count) }
    }

    /// Continues the handshake, and appends the content of all complete records to `plain`. A client begins with no bytes.
    package func decrypt(_ bytes: ByteView, into plain: inout ByteWriter) throws(TLSFailure) {
        input = bytes
        defer { input = .empty }
        if !isEstablished { try continueHandshake() }
        // OpenSSL does not read ahead, and each call has room for a whole record, so nothing is left when the input is used up.
        while isEstablished, !isInputClosed, !input.isEmpty {
            try plain.append(upTo: Self.recordSize) { (room) throws(TLSFailure) in
                try call { SSL_read(handle, room.baseAddress, Int32(room.count)) }
            }
        }
    }

    /// Appends `bytes` to the output as records.
    package func encrypt(_ bytes: ByteView) throws(TLSFailure) {
        invariant(isEstablished && !isOutputClosed, "data for a TLS peer that is not verified")
        guard try call({ SSL_write(handle, bytes.base, Int32(bytes.count)) }) == bytes.count else {
            throw fail(.library(reasons: [], text: "it began another handshake"))
        }
    }

    /// Appends close_notify to the output. Our protocols frame their messages, so nobody waits for the peer's.
    package func closeOutput() {
        guard isEstablished, !isOutputClosed else { return }
        isOutputClosed = true
        SSL_shutdown(handle)
    }

    /// Ends a handshake whose peer has left.
    package func failByDisconnect() -> TLSFailure { fail(.disconnect) }

    private func continueHandshake() throws(TLSFailure) {
        let hadOutput = encrypted.count > 0
        guard try call({ SSL_do_handshake(handle) }) == 1 else { return }
        if !serverNames.isEmpty {
            let certificate = SSL_get0_peer_certificate(handle).map(Certificate.init(retaining:))
            guard let certificate, serverNames.contains(where: certificate.isValid) else {
                throw fail(.wrongName(expected: serverNames, found: certificate?.names ?? "nobody"))
            }
        }
        if context.role == .server { Resumption.limitCachedSession(of: handle, to: validUntil) }
        isEstablished = true
        hasOnlyTickets = context.role == .server && version == .tls13 && !hadOutput
    }

    /// Returns the positive result of an operation, or 0 if it needs more input.
    private func call(_ operation: () -> Int32) throws(TLSFailure) -> Int {
        // All connections of a thread share its error queue, and a stale entry would read as this one's failure.
        if ERR_peek_error() != 0 { ERR_clear_error() }
        let result = operation()
        guard result <= 0 else { return Int(result) }
        switch SSL_get_error(handle, result) {
        case SSL_ERROR_WANT_READ: break
        case SSL_ERROR_ZERO_RETURN: isInputClosed = true
        default:
            let errors = OpenSSL.takeErrors()
            throw fail(rejection.map(TLSFailure.Cause.rejected) ?? .library(reasons: errors.reasons, text: errors.text))
        }
        return 0
    }

    private func fail(_ cause: TLSFailure.Cause) -> TLSFailure {
        isOutputClosed = true
        return TLSFailure(cause: cause, context: context)
    }

    private static func isAddress(_ host: String) -> Bool {
        let address = a2i_IPADDRESS(host)
        defer { ASN1_OCTET_STRING_free(address) }
        return address != nil || host.contains(":")
    }

    // MARK: Callbacks of OpenSSL

    /// Decides on the peer's chain.
    static func verifyPeer(_ check: OpaquePointer?) -> Bool {
        let stream = owner(ofConnection: OpaquePointer(X509_STORE_CTX_get_ex_data(check, SSL_get_ex_data_X509_STORE_CTX_idx())))
        let verifier = ChainVerifier(stream.context.credentials.authority, role: stream.context.role.peer)
        let isTrusted = verifier.verify(check)
        stream.rejection = verifier.rejection
        stream.validUntil = min(stream.validUntil, verifier.validUntil)
        return isTrusted
    }

    static func owner(ofConnection handle: OpaquePointer?) -> TLSStream { owner(of: SSL_get_rbio(handle)) }

    private static func owner(of transport: OpaquePointer?) -> TLSStream {
        Unmanaged<TLSStream>.fromOpaque(BIO_get_data(transport)).takeUnretainedValue()
    }

    /// Lets OpenSSL read `input` and write `encrypted`. Its own memory BIOs would copy once more, and never shrink.
    private nonisolated(unsafe) static let transportMethods: OpaquePointer? = {  // It never changes.
        let methods = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "tholos")
        BIO_meth_set_read(methods) { transport, room, size in
            let stream = TLSStream.owner(of: transport)
            let count = min(Int(size), stream.input.count)
            guard count > 0, let room else {
                BIO_set_flags(transport, BIO_FLAGS_READ | BIO_FLAGS_SHOULD_RETRY)
                return -1
            }
            BIO_clear_flags(transport, BIO_FLAGS_READ | BIO_FLAGS_SHOULD_RETRY)
            UnsafeMutableRawPointer(room).copyMemory(from: stream.input.base, byteCount: count)
            stream.input = stream.input.dropFirst(count)
            return Int32(count)
        }
        BIO_meth_set_write(methods) { transport, bytes, count in
            let stream = TLSStream.owner(of: transport)
            stream.hasOnlyTickets = false
            if let bytes { stream.encrypted.append(ByteView(bytes, count: Int(count))) }
            return count
        }
        BIO_meth_set_ctrl(methods) { _, command, _, _ in command == BIO_CTRL_FLUSH ? 1 : 0 }
        return methods
    }()
}
