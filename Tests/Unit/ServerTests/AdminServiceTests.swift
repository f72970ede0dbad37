// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import Testing
import Transport

@testable import Server

/// Which requests get through to the commands of the admin port.
@Suite struct AdminServiceTests {
    private func drain(
        method: String = "POST",
        type: String? = "application/json",
        origin: String? = nil
    ) -> HTTPRequest {
        HTTPRequest(method: method, path: "/v1/drain", contentType: type, origin: origin)
    }

    @Test func aCommandIsFoundByItsPath() throws {
        let (command, _) = try AdminService.find(drain())
        #expect(command?.description.name == "drain")
    }

    @Test func onlyValuesOutsideOfTextsAreLimited() throws {
        var request = HTTPRequest(method: "POST", path: "/v1/restorerows", contentType: "application/json")
        let commas = String(repeating: "0,", count: 200_001)
        request.body = Array(#"{"id": "\"\#(commas)\\", "block": "\#(commas)"}"#.utf8)
        #expect(try AdminService.find(request).1.text("block") == commas)
        request.body = Array(#"{"id": "\\", "block": [\#(commas)0]}"#.utf8)
        let failure = #expect(throws: AdminFailure.self) { _ = try AdminService.find(request) }
        #expect(failure?.error.contains("more than 200000 JSON values") == true)
    }

    @Test func commandsWithEncodedArgumentsTakeLargeBodies() {
        for command in NodeCommand.all.map(\.description) where command.arguments.contains(where: { $0.meaning.contains("base64") }) {
            #expect(AdminGate.carriesData(path: "/v1/" + command.name), "\(command.name)")
        }
        #expect(AdminGate.carriesData(path: "/console/api/query") && !AdminGate.carriesData(path: "/v1/version"))
    }

    /// A browser sends them for any page, without asking the node before.
    @Test func webPagesGetThroughToNoCommand() {
        let requests = [
            drain(origin: "http://example.com"), drain(origin: "null"), drain(type: "text/plain"),
            drain(type: "application/x-www-form-urlencoded"), drain(type: nil), drain(method: "GET"),
        ]
        for request in requests {
            #expect(throws: AdminFailure.self) { _ = try AdminService.find(request) }
        }
    }
}
