// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import Arguments
import Glibc
import Testing

@testable import Admin

/// Command lines: what is asked of which node.
@Suite struct AdminCommandTests {
    private func parse(_ line: String) throws -> any AdminSubcommand {
        let command = try AdminCommand.parseAsRoot(line.split(separator: " ").map { String($0) })
        return try #require(command as? any AdminSubcommand)
    }

    private func request(_ line: String) throws -> AdminRequest { try parse(line).request }

    @Test func tablesAreAskedFor() throws {
        #expect(try request("flush") == AdminRequest(command: "flush"))
        #expect(
            try request("flush ks a b")
                == AdminRequest(
                    command: "flush",
                    arguments: ["keyspace": .text("ks"), "tables": .texts(["a", "b"])]
                )
        )
        #expect(
            try request("compact ks --no-wait")
                == AdminRequest(
                    command: "compact",
                    arguments: ["keyspace": .text("ks"), "wait": .flag(false)]
                )
        )
        #expect(
            try request("tablestats -H ks.t")
                == AdminRequest(
                    command: "tablestats",
                    arguments: ["keyspace": .text("ks"), "tables": .texts(["t"])]
                )
        )
    }

    @Test func tablesOfSeveralKeyspacesAreAskedFor() throws {
        let expected = AdminRequest(command: "tablestats", arguments: ["names": .texts(["a.t", "b"])])
        #expect(try request("tablestats a.t b") == expected)
    }

    @Test func tablesAreOrderedByWhatTheyHave() throws {
        #expect(try request("tablestats -F json -s space_used_live -t 5 ks") == request("tablestats ks"))
        for line in ["tablestats -s nonsense", "tablestats -t 5", "tablestats -s sstable_count -t 0", "tpstats -F xml"] {
            #expect(throws: (any Error).self) { try parse(line) }
        }
    }

    @Test func snapshotsAreAskedFor() throws {
        #expect(
            try request("snapshot -t x --table a --cf b ks")
                == AdminRequest(
                    command: "snapshot",
                    arguments: [
                        "name": .text("x"), "tables": .texts(["a", "b"]), "keyspaces": .texts(["ks"]),
                    ]
                )
        )
        // As nodetool writes it.
        #expect(try request("snapshot -t x -cf a ks") == request("snapshot -t x --table a ks"))
        #expect(
            try request("clearsnapshot --all")
                == AdminRequest(command: "clearsnapshot", arguments: ["all": .flag(true)])
        )
        #expect(
            try request("restoresnapshot -t x ks")
                == AdminRequest(command: "restoresnapshot", arguments: ["name": .text("x"), "keyspaces": .texts(["ks"])])
        )
        #expect(throws: (any Error).self) { try parse("restoresnapshot") }
        #expect(throws: (any Error).self) { try parse("clearsnapshot") }
        #expect(throws: (any Error).self) { try parse("clearsnapshot --all -t x") }
    }

    @Test func repairsAreConfinedAsNodetoolWritesIt() throws {
        #expect(
            try request("repair -pr -local ks")
                == AdminRequest(
                    command: "repair",
                    arguments: ["keyspace": .text("ks"), "primary": .flag(true), "local": .flag(true)]
                )
        )
        #expect(
            try request("repair -dc a -dc b,c")
                == AdminRequest(command: "repair", arguments: ["data_centers": .texts(["a", "b", "c"])])
        )
        #expect(
            try request("repair -hosts 10.0.0.1,10.0.0.2 -full")
                == AdminRequest(
                    command: "repair",
                    arguments: ["hosts": .texts(["10.0.0.1", "10.0.0.2"]), "full": .flag(true)]
                )
        )
        #expect(try request("repair --in-hosts a --in-hosts b") == request("repair -hosts a,b"))
    }

    @Test func repairsAreListedOrCancelled() throws {
        #expect(try request("repair_admin") == AdminRequest(command: "repair_admin"))
        #expect(try request("repair_admin list") == AdminRequest(command: "repair_admin"))
        #expect(try request("repair_admin cancel").arguments == ["cancel": .flag(true)])
        let one: [String: AdminRequest.Value] = ["cancel": .flag(true), "session": .text("3")]
        for line in ["repair_admin cancel -s 3", "repair_admin cancel --session 3"] {
            #expect(try request(line).arguments == one)
        }
        #expect(throws: (any Error).self) { try parse("repair_admin nonsense") }
    }

    @Test func aNodeIsRemovedOrItsRemovalLookedAtOrForced() throws {
        for word in ["status", "force"] {
            let expected = AdminRequest(command: "removenode", arguments: [word: .flag(true)])
            #expect(try request("removenode \(word)") == expected)
        }
        #expect(try request("removenode a-b").arguments == ["host_id": .text("a-b")])
        #expect(throws: (any Error).self) { try parse("removenode") }
    }

    @Test func aNodeLeavesByForce() throws {
        for flag in ["-f", "--force"] { #expect(try request("decommission \(flag)").arguments == ["force": .flag(true)]) }
    }

    @Test func allLostNodesAreNamedWhenOthersAreToVote() throws {
        #expect(
            try request("resetvoters a-b c-d")
                == AdminRequest(command: "resetvoters", arguments: ["lost": .texts(["a-b", "c-d"])])
        )
        #expect(throws: (any Error).self) { try parse("resetvoters") }
    }

    @Test func aPartitionIsLookedFor() throws {
        let expected = AdminRequest(
            command: "getendpoints",
            arguments: ["keyspace": .text("ks"), "table": .text("t"), "key": .text("a:1")]
        )
        #expect(try request("getendpoints ks t a:1") == expected)
        #expect(throws: (any Error).self) { try parse("getendpoints ks t") }
        #expect(try request("getendpoints ks t -- -5").arguments["key"] == .text("-5"))
        #expect(try request("getsstables ks t a:1") == AdminRequest(command: "getsstables", arguments: expected.arguments))
        for flag in ["-hf", "--hex-format"] {
            #expect(try request("getsstables \(flag) ks t 00").arguments["hex"] == .flag(true))
        }
    }

    @Test func compactionsAreStoppedByTypeOrID() throws {
        #expect(try request("stop COMPACTION").arguments == ["type": .text("COMPACTION")])
        #expect(try request("stop -id a-b") == AdminRequest(command: "stop", arguments: ["id": .text("a-b")]))
        for line in ["stop", "stop COMPACTION -id a-b"] {
            #expect(throws: (any Error).self) { try parse(line) }
        }
    }

    @Test func tablesAreCompactedByThemselvesOrNot() throws {
        let arguments: [String: AdminRequest.Value] = ["keyspace": .text("ks"), "tables": .texts(["t"])]
        for verb in ["status", "enable", "disable"] {
            let expected = AdminRequest(command: "\(verb)autocompaction", arguments: arguments)
            #expect(try request("\(verb)autocompaction ks t") == expected)
        }
        #expect(try request("statusautocompaction -a") == AdminRequest(command: "statusautocompaction"))
        #expect(try request("getconcurrentcompactors") == request("compactionstats"))
        #expect(try request("compactionhistory") == AdminRequest(command: "compactionhistory"))
    }

    @Test func damagedFilesAreLookedForOrWrittenAnew() throws {
        #expect(try request("scrub ks t").arguments == ["keyspace": .text("ks"), "tables": .texts(["t"])])
        #expect(try request("scrub --dry-run") == AdminRequest(command: "scrub", arguments: ["dry_run": .flag(true)]))
        // As nodetool writes it.
        #expect(try request("scrub -ns").arguments == ["snapshot": .flag(false)])
        #expect(try request("scrub -s").arguments == ["skip_corrupted": .flag(true)])
        #expect(try request("scrub --no-snapshot") == request("scrub -ns"))
    }

    /// Scripts wait for a view by the exit code.
    @Test func aViewThatIsNotBuiltIsNoSuccess() throws {
        let parsed = try parse("viewbuildstatus shop v")
        let command = try #require(parsed as? AdminCommand.ViewBuildStatus)
        #expect(command.request.arguments == ["keyspace": .text("shop"), "view": .text("v")])
        #expect(try request("viewbuildstatus shop.v") == command.request)
        for line in ["viewbuildstatus", "viewbuildstatus shop"] { #expect(throws: (any Error).self) { try parse(line) } }
        for (status, isWell) in [("SUCCESS", true), ("STARTED", false), ("UNKNOWN", false)] {
            let nodes = [("a", "SUCCESS"), ("b", status)].map { ViewBuilds.Node(address: $0, status: $1) }
            let builds = ViewBuilds(view: "shop.v", nodes: nodes)
            #expect(command.isWell(builds) == isWell)
        }
    }

    @Test func damageThatIsLeftIsNoSuccess() throws {
        let parsed = try parse("scrub")
        let command = try #require(parsed as? AdminCommand.Scrub)
        var report = ScrubReport(tables: ["shop.t"], isDryRun: true)
        #expect(command.isWell(report))
        report.damaged = [.init(keyspace: "shop", table: "t", path: "1.sst")]
        #expect(!command.isWell(report))
        report.isDryRun = false
        #expect(command.isWell(report))
        report.failure = "the disk is full"
        #expect(!command.isWell(report))
    }

    @Test func oldNamesAreKnown() throws {
        #expect(try request("cfstats ks") == request("tablestats ks"))
    }

    @Test func theNodesWorkIsAskedFor() throws {
        #expect(try request("tpstats") == AdminRequest(command: "tpstats"))
        #expect(try request("proxyhistograms") == AdminRequest(command: "proxyhistograms"))
        #expect(try request("statusgossip") == request("info"))
        let arguments: [String: AdminRequest.Value] = ["keyspace": .text("ks"), "tables": .texts(["t"])]
        for line in ["tablehistograms ks t", "tablehistograms ks.t", "cfhistograms ks t"] {
            #expect(try request(line) == AdminRequest(command: "tablehistograms", arguments: arguments))
        }
        #expect(try request("tablehistograms") == AdminRequest(command: "tablehistograms"))
    }

    @Test func clientsAreServedOrNot() throws {
        for verb in ["status", "enable", "disable"] {
            #expect(try request("\(verb)binary") == AdminRequest(command: "\(verb)binary"))
        }
        #expect(try request("disablebinary -f").arguments == ["force": .flag(true)])
        #expect(try request("clientstats --all --client-options") == AdminRequest(command: "clientstats"))
    }

    @Test func hintsAreLookedAfter() throws {
        for verb in ["status", "enable", "disable", "pause", "resume"] {
            #expect(try request("\(verb)handoff") == AdminRequest(command: "\(verb)handoff"))
        }
        #expect(try request("setmaxhintwindow 60000").arguments == ["milliseconds": .text("60000")])
        #expect(try request("sethintedhandoffthrottlekb 1024").arguments == ["kibibytes": .text("1024")])
        #expect(try request("truncatehints") == AdminRequest(command: "truncatehints"))
        #expect(try request("truncatehints 10.0.0.1 10.0.0.2").arguments == ["hosts": .texts(["10.0.0.1", "10.0.0.2"])])
    }

    @Test func theNodeIsNamedBeforeOrBehindTheCommand() throws {
        for line in ["--host h --port 7 --json status", "status --host h --port 7 --json"] {
            let command = try parse(line)
            #expect(command.client.host == "h" && command.client.port == 7)
            #expect(command.isJSON)
        }
        let plain = try parse("info")
        #expect(plain.client.host == "127.0.0.1" && plain.client.port == 7780)
        #expect(!plain.isJSON)
        #expect(throws: (any Error).self) { try parse("--port 0 status") }
        #expect(throws: (any Error).self) { try parse("nonsense") }
    }

    @Test func theHostMayIncludeThePort() throws {
        let addresses = [("h:7", "h", 7), ("h:7 --port 7", "h", 7), ("[::1]:7", "::1", 7), ("::1", "::1", 7780)]
        for (words, host, port) in addresses {
            let client = try parse("--host \(words) status").client
            #expect(client.host == host && client.port == port)
        }
        for words in ["h:7 --port 8", "h:0", "h:x"] {
            #expect(throws: (any Error).self) { try parse("status --host \(words)") }
        }
    }

    /// Where these asked for help, a script went on as if all had been done.
    @Test func theNodeIsNamedAsInNodetool() throws {
        func translated(_ line: String) throws -> String {
            try AdminCommand.translated(line.split(separator: " ").map { String($0) }).joined(separator: " ")
        }
        #expect(try translated("admin -h ::1 -p 7 drain") == "admin --host ::1 --port 7 drain")
        #expect(try translated("admin --json -h a repair -pr ks") == "admin --json --host a repair -pr ks")
        #expect(try translated("admin --port 7 help repair") == "help admin repair")
        #expect(try translated("admin -u ada -pw -x -p 7 status") == "admin --user ada --port 7 status")
        #expect(try translated("admin --username ada --password-file f --tls drain") == "admin --username ada --password-file f --tls drain")
        for line in ["admin -h", "admin status -h", "admin", "shell -h a", "admin --host a tablestats -H"] {
            #expect(try translated(line) == line)
        }
        #expect(throws: ExitCode(2)) { try translated("admin -h a nonsense") }
    }

    @Test func whatNodetoolHasAloneIsAnsweredWithWhatThereIs() {
        #expect(NodetoolHabits.refusal(of: "cfstats") == nil)
        #expect(NodetoolHabits.refusal(of: "nonsense") == "there is no command nonsense here; tholos admin --help lists them all")
        #expect(NodetoolHabits.refusal(of: "gcstats") == "there is no command gcstats here: there is no garbage collector")
        let advice = "there is no command rebuild_index here: use DROP INDEX and CREATE INDEX"
        #expect(NodetoolHabits.refusal(of: "rebuild_index") == advice)
        for command in NodetoolHabits.elsewhere.flatMap(\.commands) {
            #expect(NodetoolHabits.refusal(of: command) != nil, "\(command) is there by now")
        }
    }

    @Test func whoDoesNotAnswerIsNamed() async throws {
        // Port 1 of the loopback address: nobody listens there.
        let client = AdminClient(host: "127.0.0.1", port: 1)
        do throws(AdminError) {
            _ = try await client.call(AdminRequest(command: "info"))
            Issue.record("somebody answers on port 1")
        } catch {
            #expect(error.exitCode == 3)
            let text = error.description
            #expect(text.hasPrefix("no node answers on 127.0.0.1:1 (connection refused); "), "\(text)")
        }
    }

    /// The port that a function of the system names for a socket.
    private func port(
        _ descriptor: Int32,
        _ name: (Int32, UnsafeMutablePointer<sockaddr>, UnsafeMutablePointer<socklen_t>) -> Int32
    ) -> Int? {
        var address = sockaddr_in()
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let status = withUnsafeMutablePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { name(descriptor, $0, &length) }
        }
        return status == 0 ? Int(UInt16(bigEndian: address.sin_port)) : nil
    }

    /// Without a machine whose power can be cut it has to do that the system is told to look.
    @Test func aNodeThatVanishesWithoutAWordIsNoticed() async throws {
        let listener = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue), 0)
        defer { close(listener) }
        #expect(listen(listener, 1) == 0)
        let number = try #require(port(listener) { getsockname($0, $1, $2) })
        async let answer = try? await AdminClient(host: "127.0.0.1", port: number).call(AdminRequest(command: "info"))
        var taken: Int32 = -1
        while taken < 0 {
            await Task.yield()
            taken = accept(listener, nil, nil)
        }
        let asking = (0..<4096 as Range<Int32>).filter { port($0) { getpeername($0, $1, $2) } == number }
        #expect(asking.count == 1)
        for (level, name, expected) in [
            (SOL_SOCKET, SO_KEEPALIVE, 1), (Int32(IPPROTO_TCP), TCP_KEEPIDLE, 10),
            (Int32(IPPROTO_TCP), TCP_USER_TIMEOUT, 30_000),
        ] as [(Int32, Int32, Int32)] {
            var value: Int32 = 0
            var length = socklen_t(MemoryLayout<Int32>.size)
            let status = getsockopt(asking.first ?? -1, level, name, &value, &length)
            #expect(status == 0 && value == expected)
        }
        close(taken)
        #expect(await answer == nil)
    }

    @Test func progressStaysOnOneLineOfANarrowTerminal() {
        #expect(ProgressLine.written("12% of 95.37 MiB", width: 80) == "\r\u{1B}[K12% of 95.37 MiB")
        #expect(ProgressLine.written("12% of 95.37 MiB", width: 9) == "\r\u{1B}[K12% of 9")
    }

    @Test func anAnswerThatFindsNoRoomIsAFailure() async {
        await #expect(processExitsWith: .exitCode(1)) {
            dup2(open("/dev/full", O_WRONLY), 1)
            Terminal.write("an answer\n")
        }
    }
}
