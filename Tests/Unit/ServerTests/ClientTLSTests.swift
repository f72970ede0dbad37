// SPDX-License-Identifier: Apache-2.0

import Environment
import Foundation
import Server
import Testing
import TholosClient

@testable import Transport

/// TLS for clients: the parts that the tests in Python cannot reach.
@Suite struct ClientTLSTests {
    /// Runs `body` with a folder that has a self-signed `certificate` for 127.0.0.1 and its `key`.
    private func withCertificate(_ body: (URL) async throws -> Void) async throws {
        let folder: URL = FileManager.default.temporaryDirectory.appendingPathComponent("tholos-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: folder) }
        let process: Process = Process()
        process.executableURL = URL(fileURLWithPath: "/usr/bin/openssl")
        process.arguments =
            ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=node"]
            + ["-addext", "subjectAltName=IP:127.0.0.1", "-keyout", folder.path + "/key", "-out", folder.path + "/certificate"]
        process.standardError = FileHandle.nullDevice
        try process.run()
        process.waitUntilExit()
        try await body(folder)
    }

    @Test func theSwiftClientLogsInOverTLS() async throws {
        try await withCertificate { folder in
            var configuration: Configuration = RunningNode.configuration(in: folder.appendingPathComponent("data"))
            try Data("secret".utf8).write(to: folder.appendingPathComponent("password"))
            (configuration.authenticator, configuration.initialSuperuserPasswordFile) = (.password, folder.path + "/password")
            configuration.clientEncryption = .required
            (configuration.clientCertificate, configuration.clientKey) = (folder.path + "/certificate", folder.path + "/key")
            let server: NodeServer = try await .start(configuration, processorCount: 2)
            let tls: TholosTLS = TholosTLS(authority: folder.path + "/certificate")
            let login: TholosLogin = TholosLogin(user: "cassandra", password: "secret")
            func failure(_ login: TholosLogin?, _ tls: TholosTLS?) async -> TholosError? {
                do {
                    let session: TholosSession = try await .connect(port: server.cqlPort, login: login, tls: tls)
                    await session.close()
                    return nil
                } catch {
                    return error
                }
            }
            #expect(await failure(login, tls) == nil)
            #expect(await failure(TholosLogin(user: "cassandra", password: "wrong"), tls)?.kind == .server(code: 0x100))
            #expect(await failure(nil, tls)?.description.hasSuffix("pass login:") == true)
            #expect(await failure(login, nil)?.description.hasSuffix("requires TLS; pass tls:") == true)
            #expect(await failure(login, TholosTLS(authority: folder.path + "/key"))?.kind == .invalidArgument)
            #expect(!"\(login) \(String(reflecting: login))".contains("secret"))
            try await server.stop()
        }
    }

    /// Makes a root, two CAs under it, and a node's certificate from the first. `lapsed` is an expired copy of that CA.
    private static let hierarchy = """
        set -e
        new='openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
        $new -subj /CN=root -keyout root.key -out root
        for ca in issuing sibling; do $new -subj /CN=$ca -CA root -CAkey root.key -keyout $ca.key -out $ca; done
        openssl req -new -key issuing.key -subj /CN=issuing -addext basicConstraints=CA:true -out request
        openssl x509 -req -in request -copy_extensions copy -CA root -CAkey root.key -days -1 -out lapsed
        $new -subj /CN=node -CA issuing -CAkey issuing.key -addext subjectAltName=IP:127.0.0.1 -keyout key -out node
        cat node issuing >certificate
        printf '[ca]\\ndefault_ca=own\\n[own]\\ndatabase=index\\ndefault_md=sha256\\n' >ca.conf
        touch index
        ca='openssl ca -config ca.conf -cert issuing -keyfile issuing.key'
        $ca -gencrl -crldays 1 -out empty-list
        $ca -revoke node
        $ca -gencrl -crldays 1 -out list
        """

    @Test func theSwiftClientTrustsOnlyTheCAsOfItsFile() async throws {
        try await withCertificate { folder in
            let script = Process()
            (script.executableURL, script.arguments) = (URL(fileURLWithPath: "/bin/sh"), ["-c", Self.hierarchy])
            (script.currentDirectoryURL, script.standardError) = (folder, FileHandle.nullDevice)
            try script.run()
            script.waitUntilExit()
            try #require(script.terminationStatus == 0)
            var configuration = RunningNode.configuration(in: folder.appendingPathComponent("data"))
            configuration.clientEncryption = .required
            (configuration.clientCertificate, configuration.clientKey) = (folder.path + "/certificate", folder.path + "/key")
            let server = try await NodeServer.start(configuration, processorCount: 2)
            let outcomes = [
                "root": "connected", "issuing": "connected", "issuing empty-list": "connected", "sibling": "isn't signed by",
                "issuing list": "is revoked", "root list": "is revoked", "lapsed sibling": "CN=issuing, which has expired",
            ]
            for (parts, expected) in outcomes {
                let pem = try parts.split(separator: " ").map { try Data(contentsOf: folder.appendingPathComponent(String($0))) }
                try Data(pem.joined()).write(to: folder.appendingPathComponent("authority"))
                var outcome = "connected"
                do {
                    let tls = TholosTLS(authority: folder.path + "/authority")
                    try await TholosSession.connect(port: server.cqlPort, tls: tls).close()
                } catch {
                    outcome = "\(error)"
                }
                #expect(outcome.contains(expected), "\(parts)")
            }
            try await server.stop()
        }
    }

    @Test(arguments: [[], [0x16, 3], [0x16, 3, 1, 2, 0, 1, 0, 1, 0xFC, 3, 3]] as [[UInt8]])
    func aHandshakeThatStallsIsClosed(after start: [UInt8]) async throws {
        try await withCertificate { folder in
            var files = ServerTLS.Settings(
                isRequired: true,
                certificate: folder.path + "/certificate",
                key: folder.path + "/key",
                authority: nil
            )
            files.handshakeTimeout = 50_000_000
            var settings: HTTPServerSettings = HTTPServerSettings()
            (settings.port, settings.idleSeconds) = (0, 3600)
            settings.tls = try ServerTLS(files, fileSystem: POSIXFileSystem(), clock: SystemClock()) { _ in }
            let server: HTTPServer = try await .start(settings, name: "a test") { _ in HTTPResponse(status: 200, body: []) }
            let client: Int32 = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
            defer { close(client) }
            var address: sockaddr_in = sockaddr_in()
            (address.sin_family, address.sin_port) = (sa_family_t(AF_INET), UInt16(server.port).bigEndian)
            address.sin_addr.s_addr = inet_addr("127.0.0.1")
            let size: socklen_t = socklen_t(MemoryLayout<sockaddr_in>.size)
            #expect(
                withUnsafeBytes(of: address) { connect(client, $0.assumingMemoryBound(to: sockaddr.self).baseAddress, size) } == 0
            )
            _ = send(client, start, start.count, Int32(MSG_NOSIGNAL))
            var end: pollfd = pollfd(fd: client, events: Int16(POLLIN), revents: 0)
            #expect(poll(&end, 1, 60_000) == 1)
            await server.shutdown()
        }
    }

    @Test func onlyAClientHelloStartsTLS() {
        let hello: [UInt8] = [0x16, 3, 1, 2, 0, 1, 0, 1, 0xFC, 3, 3]
        for count in 0...hello.count { #expect(TLSDetector.isClientHello(hello.prefix(count)) == (count < 10 ? nil : true)) }
        #expect(TLSDetector.isClientHello([4]) == false)
        // A MongoDB request of 0x010316 bytes with the id 256.
        #expect(TLSDetector.isClientHello([0x16, 3, 1, 0, 0, 1, 0, 0, 0, 0]) == false)
    }
}
