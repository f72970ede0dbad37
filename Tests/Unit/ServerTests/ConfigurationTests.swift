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
        #expect(problem("stream_throughput: \(text)s").contains("expected a whole number"))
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

    @Test func allUnknownNamesAndBadValuesAreReportedAtOnce() {
        let yaml = "cluster_name: a\n\nnativ_transport_port: 1\nauto_snapshot: Maybe\ndata_file_directories: [a]\nzebra: 1"
        #expect(
            problem(yaml) == """
                the configuration has 4 errors:
                t.yaml:3: unknown setting "nativ_transport_port"; did you mean native_transport_port?
                t.yaml:4: auto_snapshot: expected true or false, got "Maybe"
                t.yaml:5: "data_file_directories" is a Cassandra setting; use data_directory, the one folder for all data
                t.yaml:6: unknown setting "zebra"; conf/tholos.yaml lists all settings
                """
        )
    }

    @Test(arguments: [
        ("role_manager", "need no manager"), ("partitioner", "always Murmur3"), ("endpoint_snitch", "use data_center"),
        ("read_request_timeout_in_ms", "use read_request_timeout, which takes a duration"), ("key_cache_size_in_mb", "block_cache"),
        ("gc_warn_threshold", "JVM"), ("tables_warn_threshold", "guardrail"), ("hints_directory", "use data_directory"),
        ("concurrent_reads", "num_shards"), ("stream_throughput_outbound_megabits_per_sec", "use stream_throughput"),
    ])
    func cassandrasNamesAreExplained(name: String, advice: String) {
        #expect(problem("\(name): 1").contains("is a Cassandra setting") && problem("\(name): 1").contains(advice))
    }

    @Test(arguments: [
        ("auto_snapshot: False", "auto_snapshot: false"), ("auto_snapshot: OFF", "auto_snapshot: false"),
        ("auto_snapshot: True", ""), ("auto_snapshot: yes", ""), ("\u{FEFF}rack: a\r\nnum_tokens: 4\r\n", "rack: a\nnum_tokens: 4"),
        ("seeds:\n  - 10.0.0.1\n  - '[::1]:7000'", "seeds: 10.0.0.1,[::1]:7000"), ("seeds: []", ""), ("seeds: ~", ""),
        ("seeds: |\n  a\n  b\n", "seeds: a,b"), ("initial_token: [-1, 5]", "initial_token: -1,5"), ("rack: >\n  a\n", "rack: a"),
        ("rack: null\nnum_shards: ~\nlisten_address:", ""), ("auto_snapshot_ttl: ~", "auto_snapshot_ttl: none"),
        ("rack: &r a\ndata_center: *r", "rack: a\ndata_center: a"), ("page_work_max: 10_000", "page_work_max: 10000"),
        ("memory: 1.5Gi", "memory: 1536MiB"), ("memory: 512 mib", "memory: 512MiB"), ("disk_reserve: 0", "disk_reserve: 0B"),
        ("commitlog_sync: Periodic", "commitlog_sync: periodic"),
    ])
    func yamlIsReadAsPeopleWriteIt(written: String, plain: String) throws {
        #expect(try load(written) == load(plain))
    }

    @Test func aTildeIsTheHomeFolder() throws {
        let path = try load("data_directory: ~/no-such-tholos").dataDirectory
        #expect(path.hasPrefix("/") && path.hasSuffix("/no-such-tholos"))
        #expect(problem("data_directory: ~no-such-user/a").hasSuffix("there is no such home folder"))
        #expect(problem("data_directory: ~").hasSuffix("write ~/ for the home folder"))
    }

    @Test(arguments: [
        "native_transport_port: 65536", "native_transport_port: -1", "native_transport_port: 9042.5", "num_shards: 0",
        "memtable_space: 64", "memtable_space: 64MB", "memtable_space: MiB", "memtable_space: 9223372036854775807GiB",
        "memtable_space: 99999999999999999999B", "memtable_space: 1MiB", "memory: 1.2.3GiB", "commitlog_sync_period: 10",
        "commitlog_sync_period: 2m", "commitlog_sync: batch", "cluster_name: ''", "hinted_handoff_enabled: perhaps",
    ])
    func valueOutsideOfWhatIsAllowedIsRefused(line: String) throws {
        let parts = line.split(separator: ": ")
        let setting = try #require(Setting.named(String(parts[0])))
        let expected = "t.yaml:2: \(parts[0]): expected \(setting.allowed), got \"\(parts[1].filter { $0 != "'" })\""
        #expect(problem("rack: r\n\(line)\n").hasPrefix(expected))
    }

    @Test(arguments: [
        ("rack:\n", "t.yaml:1: rack: expected a text, got nothing"),
        ("seeds:\n", "t.yaml:1: seeds: expected a list, or none, got nothing"),
        ("seeds: [a, [b]]\n", "got a list with an empty or nested item"),
        ("rack: [a, b]\n", "t.yaml:1: rack: expected a text, got a list"),
        ("rack: {a: b}\n", "t.yaml:1: rack: expected a text, got a mapping"),
        ("[a]: b\n", "t.yaml:1: expected the name of a setting"),
        ("seeds:\n\t- a\n", "indent with spaces, not tabs"),
        ("- rack\n", "t.yaml:1: expected one setting per line"),
        ("rack", "t.yaml:1: expected one setting per line"),
        ("rack: r\n  x: [\n", "t.yaml:2: invalid YAML: "),
        ("rack: \"r\n", "invalid YAML: "),
        ("rack: a\ncluster_name: b\nrack: c\n", "t.yaml:3: rack is already set on line 1"),
    ])
    func malformedFileIsRefusedWithItsLine(yaml: String, expected: String) {
        #expect(problem(yaml).contains(expected), "\(problem(yaml))")
    }

    @Test func contradictionIsRefusedOnTheLineOfEither() {
        #expect(problem("native_transport_max_frame_size: 64KiB\n") == "accepted")
        #expect(
            problem("rack: r\ncql_statement_size_max: 16MiB\nnative_transport_max_frame_size: 64KiB\n")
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
        // All but `choosesAdminPort`, which only tests set, `resetsSuperuser`, which is a flag, `compactionReserveMax`, which
        // follows from `disk_reserve`, and `origins`.
        let fields = Mirror(reflecting: Configuration()).children.count - 4
        #expect(fields == Setting.all.count)
    }

    @Test func longestTextOfAnErrorIsBounded() {
        let long = String(repeating: "9", count: 100_000)
        #expect(problem("num_shards: \(long)").count < 400)
        #expect(problem("\(long): 1").count < 400)
    }
}
