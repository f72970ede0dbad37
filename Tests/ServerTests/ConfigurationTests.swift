// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Server

/// The loader: what a tholos.yaml may say, and how it is told what is wrong.
@Suite struct ConfigurationTests {
    private func load(_ yaml: String) throws(ConfigurationError) -> Configuration {
        try Configuration(yaml: yaml, file: "t.yaml")
    }

    private func problem(_ yaml: String) -> String {
        do {
            _ = try load(yaml)
            return "accepted"
        } catch {
            return error.description
        }
    }

    @Test(arguments: ["", "# only a comment\n", "---\n", "~"])
    func emptyFileIsTheDefaults(yaml: String) throws {
        #expect(try load(yaml) == Configuration())
    }

    @Test func everyKindOfValueIsRead() throws {
        let configuration = try load(
            """
            cluster_name: 'Tower of the Winds'   # a comment
            num_shards: 3
            native_transport_port: 9142
            memtable_space: 64MiB
            answer_space: 32MiB
            commitlog_sync: periodic
            commitlog_sync_period: 250ms
            broadcast_rpc_address: 10.0.0.7
            hinted_handoff_enabled: false
            """
        )
        var expected = Configuration()
        expected.clusterName = "Tower of the Winds"
        expected.shardCount = 3
        expected.nativeTransportPort = 9142
        expected.memtableSpace = 64 << 20
        expected.answerSpace = 32 << 20
        expected.commitLogSync = .periodic
        expected.commitLogSyncPeriod = .milliseconds(250)
        expected.broadcastRPCAddress = "10.0.0.7"
        expected.keepsHints = false
        #expect(configuration == expected)
    }

    @Test(arguments: ["64", "64MiB/s"])
    func aRateMayHaveItsUnit(text: String) throws {
        #expect(try load("compaction_throughput: \(text)").compactionThroughput == 64)
        #expect(problem("stream_throughput: \(text)s").contains("isn't a whole number"))
    }

    /// Drivers would look for the node on their own machines.
    @Test func whoListensEverywhereIsToldToNameAnAddress() throws {
        #expect(try load("rpc_address: 0.0.0.0").advice?.hasSuffix(": set broadcast_rpc_address") == true)
        #expect(try load("rpc_address: 0.0.0.0\nbroadcast_rpc_address: 10.0.0.7").advice == nil)
        #expect(try load("rpc_address: 10.0.0.7\nbroadcast_rpc_address: 0.0.0.0").advice != nil)
        #expect(Configuration().advice == nil)
    }

    @Test func documentsStayOnLoopbackUnlessAnAddressIsSet() throws {
        let files = ["rpc_address: 0.0.0.0", "rpc_address: 127.0.0.2", "document_address: 10.0.0.7"]
        #expect(try files.map { try load($0).documentHost } == ["127.0.0.1", "127.0.0.2", "10.0.0.7"])
        #expect(try ["admin_port: 27017", "document_port: 27017"].map { try load($0).documentPort.isExplicit } == [false, true])
        #expect(problem("document_port: 9042").contains("is the same as native_transport_port"))
    }

    @Test func wordsForAbsentValuesAreRead() throws {
        let configuration = try load("num_shards: auto\nbroadcast_rpc_address: rpc_address\n")
        #expect(configuration == Configuration())
    }

    @Test func unknownNameIsRefusedWithItsLineAndTheNearestName() {
        #expect(
            problem("cluster_name: a\n\nnativ_transport_port: 1\n")
                == "t.yaml:3: there is no setting \"nativ_transport_port\"; "
                + "did you mean native_transport_port?"
        )
        #expect(
            problem("data_file_directories: [a]")
                == "t.yaml:1: there is no setting \"data_file_directories\"; "
                + "did you mean data_directory?"
        )
        #expect(
            problem("zebra: 1")
                == "t.yaml:1: there is no setting \"zebra\"; conf/tholos.yaml lists all of them"
        )
    }

    @Test(arguments: [
        ("native_transport_port: 65536", "\"65536\" is too large"),
        ("native_transport_port: -1", "\"-1\" is too small"),
        ("native_transport_port: 9042.5", "\"9042.5\" isn't a whole number"),
        ("num_shards: 0", "\"0\" is too small"),
        ("memtable_space: 64", "\"64\" has no unit"),
        ("memtable_space: 64MB", "\"64MB\" has an unknown unit, \"MB\""),
        ("memtable_space: MiB", "\"MiB\" doesn't begin with a number"),
        ("memtable_space: 9223372036854775807GiB", "is too large"),
        ("memtable_space: 99999999999999999999B", "is too large"),
        ("memtable_space: 1MiB", "\"1MiB\" is too small"),
        ("commitlog_sync_period: 10", "\"10\" has no unit"),
        ("commitlog_sync_period: 2m", "\"2m\" is too large"),
        ("commitlog_sync: batch", "\"batch\" isn't one of the words that it takes"),
        ("cluster_name: ''", "\"\" is empty"),
        ("hinted_handoff_enabled: perhaps", "\"perhaps\" is neither"),
    ])
    func valueOutsideOfWhatIsAllowedIsRefused(line: String, reason: String) throws {
        let text = problem("rack: r\n\(line)\n")
        let name = try #require(line.split(separator: ":").first)
        let setting = try #require(Setting.named(String(name)))
        #expect(text.hasPrefix("t.yaml:2: \(name): "))
        #expect(text.contains(reason), "\(text)")
        #expect(text.contains(setting.allowed))
        #expect(text.hasSuffix("the default is \(setting.defaultText)"))
    }

    @Test(arguments: [
        ("rack:\n", "t.yaml:1: rack has no value, but takes"),
        ("rack: null\n", "t.yaml:1: rack has no value, but takes"),
        ("rack: [a, b]\n", "t.yaml:1: rack has a list or a mapping, but takes"),
        ("rack: {a: b}\n", "t.yaml:1: rack has a list or a mapping, but takes"),
        ("[a]: b\n", "t.yaml:1: a setting's name is a word"),
        ("- rack\n", "t.yaml:1: expected settings, one a line"),
        ("rack", "t.yaml:1: expected settings, one a line"),
        ("rack: r\n  x: [\n", "t.yaml:2: this isn't YAML: "),
        ("rack: \"r\n", "this isn't YAML: "),
        ("rack: a\ncluster_name: b\nrack: c\n", "t.yaml:3: rack is already set on line 1"),
    ])
    func malformedFileIsRefusedWithItsLine(yaml: String, expected: String) {
        #expect(problem(yaml).contains(expected), "\(problem(yaml))")
    }

    @Test func contradictionIsRefusedOnTheLineOfEither() {
        #expect(
            problem("rack: r\nnative_transport_max_frame_size: 64KiB\n")
                == "t.yaml:2: cql_statement_size_max (16MiB) is larger than "
                + "native_transport_max_frame_size (64KiB)"
        )
        #expect(
            problem("native_transport_port_shard_aware: 9042\n")
                == "t.yaml:1: native_transport_port_shard_aware (9042) is the same as "
                + "native_transport_port (9042)"
        )
        let shared = "storage_port: 9042\nseeds: 10.0.0.1\n"
        #expect(problem(shared) == "t.yaml:1: storage_port (9042) is the same as native_transport_port (9042)")
        // Without seeds nobody listens there, and another address has ports of its own.
        #expect(problem("storage_port: 9042\n") == "accepted")
        #expect(problem(shared + "listen_address: 10.0.0.1\n") == "accepted")
        let admin = "admin_port: 7000\nseeds: 10.0.0.1\n"
        #expect(problem(admin) == "t.yaml:1: admin_port (7000) is the same as storage_port (7000)")
        #expect(problem("admin_port: 7000\n") == "accepted")
        #expect(problem(admin + "listen_address: 10.0.0.1\n") == "accepted")
    }

    @Test func aNodeTakesThePlaceOfAnotherOnlyInACluster() {
        let replacing = "replace_address_first_boot: 10.0.0.3\n"
        #expect(problem(replacing) == "t.yaml:1: replace_address_first_boot (10.0.0.3) needs seeds (none)")
        #expect(problem(replacing + "seeds: 10.0.0.1\n") == "accepted")
    }

    @Test func optionsThatContradictAnotherSettingAreRefused() throws {
        var configuration = try load("native_transport_port: 9142\n")
        try configuration.apply([("rack", "--rack", "r2"), ("seeds", "--seeds", nil)])
        #expect(configuration.rack == "r2")
        let expected = ConfigurationError(
            origin: .option("--cql-port"),
            problem: "admin_port (7780) is the same as native_transport_port (7780)"
        )
        #expect(throws: expected) {
            try configuration.apply([("native_transport_port", "--cql-port", "7780")])
        }
    }

    /// The file alone would be refused: its port is the default of another.
    @Test func anOptionMayEndAContradictionOfTheFile() throws {
        let yaml = "native_transport_port: 7780\n"
        #expect(problem(yaml).hasPrefix("t.yaml:1: admin_port (7780) is the same as"))
        let configuration = try Configuration(yaml: yaml, file: "t.yaml", options: [("admin_port", "--admin-port", "7781")])
        #expect(configuration.nativeTransportPort == 7780)
        #expect(configuration.adminPort == 7781)
        let expected = ConfigurationError(
            origin: .option("--admin-port"),
            problem: "admin_port (9142) is the same as native_transport_port (9142)"
        )
        #expect(throws: expected) {
            try Configuration(
                yaml: "native_transport_port: 9142\n",
                file: "t.yaml",
                options: [("admin_port", "--admin-port", "9142")]
            )
        }
    }

    @Test func optionWinsOverTheFile() throws {
        var configuration = try load("native_transport_port: 1\n")
        let option = ConfigurationError.Origin.option("--cql-port")
        try configuration.set("native_transport_port", to: "2", origin: option)
        #expect(configuration.nativeTransportPort == 2)
        #expect(throws: ConfigurationError.self) {
            try configuration.set("native_transport_port", to: "x", origin: option)
        }
        #expect(configuration.nativeTransportPort == 2)
    }

    @Test func everyDefaultIsAllowedAndWrittenAsItIsRead() throws {
        for setting in Setting.all {
            var configuration = Configuration()
            try setting.change(&configuration, setting.defaultText)
            #expect(configuration == Configuration(), "\(setting.name)")
        }
        #expect(Set(Setting.all.map(\.name)).count == Setting.all.count)
    }

    @Test func everyFieldOfTheConfigurationHasASetting() {
        // All but `choosesAdminPort`, which only tests set.
        let fields = Mirror(reflecting: Configuration()).children.count - 1
        #expect(fields == Setting.all.count)
    }

    @Test func longestTextOfAnErrorIsBounded() {
        let long = String(repeating: "9", count: 100_000)
        #expect(problem("num_shards: \(long)").count < 400)
        #expect(problem("\(long): 1").count < 400)
    }
}
