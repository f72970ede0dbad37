# SPDX-License-Identifier: Apache-2.0
"""Options of Cassandra 3 and ScyllaDB load with a warning, and missing features are refused by name."""

import pathlib
import re

import pytest
from cassandra import InvalidRequest
from cassandra.protocol import ConfigurationException, SyntaxException
from cassandra.query import BatchStatement

ACCEPTED = {
    "read_repair_chance = 0.0 AND dclocal_read_repair_chance = 0.1": "read_repair = 'BLOCKING'",
    "compression = {'sstable_compression': 'LZ4Compressor', 'chunk_length_kb': 32}": "'chunk_length_in_kb': '32'",
    "compression = {'sstable_compression': ''}": "compression = {'enabled': 'false'}",
    "compression = {'sstable_compression': 'LZ4WithDictsCompressor'}": "compress.LZ4Compressor'",
    "compression = {'class': 'SnappyCompressor', 'crc_check_chance': 0.5}": "compress.SnappyCompressor'",
    "compaction = {'class': 'DateTieredCompactionStrategy', 'base_time_seconds': 60}": "TimeWindowCompactionStrategy",
    "compaction = {'class': 'NullCompactionStrategy'}": "UnifiedCompactionStrategy', 'enabled': 'false'",
    "caching = {'enabled': 'true', 'keys': 'ALL', 'rows_per_partition': 'ALL'}": "'rows_per_partition': 'ALL'",
    "paxos_grace_seconds = 864000 AND tablets = {'min_tablet_count': '8'} AND memtable = 'trie'": "memtable = 'default'",
    "cdc = {'delta': 'full', 'enabled': 'false'} AND synchronous_updates = false AND gc_grace_seconds = 7": "gc_grace_seconds = 7",
}
MISSING = {
    "ALTER TABLE t WITH cdc = {'enabled': true}": "change data capture",
    "ALTER TABLE t WITH synchronous_updates = true": "synchronous view updates",
    "ALTER TABLE t WITH scylla_encryption_options = {'cipher_algorithm': 'AES'}": "encryption at rest",
    "ALTER TABLE t WITH transactional_migration_from = 'full'": "Accord",
    "ALTER KEYSPACE other WITH storage = {'type': 'S3', 'bucket': 'b'}": "object storage",
    "ALTER KEYSPACE other WITH consistency = 'global'": "strongly consistent",
    "ALTER KEYSPACE other WITH replication = {'class': 'EverywhereStrategy'}": "EverywhereStrategy",
    "CREATE CUSTOM INDEX ON t (v) USING 'com.stratio.cassandra.lucene.Index'": "lucene",
    "CREATE CUSTOM INDEX ON t (v) USING 'sai' WITH OPTIONS = {'query_analyzer': 'standard'}": "query_analyzer",
    "CREATE CUSTOM INDEX ON t (v) USING 'SASIIndex'"
    " WITH OPTIONS = {'analyzer_class': 'StandardAnalyzer', 'tokenization_locale': 'en'}": "StandardAnalyzer",
    "CREATE INDEX ON t ((k), v)": "local index",
    "CREATE SERVICE LEVEL gold WITH shares = 100": "service level",
    "ALTER SERVICE_LEVEL gold WITH timeout = 5s": "service level",
    "ATTACH SERVICE LEVEL gold TO shop": "service level",
    "LIST ALL SERVICE LEVELS": "service level",
    "LIST ALL ATTACHED SERVICE LEVELS": "service level",
    "LIST EFFECTIVE SERVICE LEVEL OF shop": "service level",
    "UPDATE t SET v = 'a' WHERE k = 1 IF v LIKE 'b%'": "LIKE in a condition",
    "SELECT * FROM t WHERE k = 1 OR k = 2": "OR in a WHERE clause",
    "CREATE CUSTOM INDEX ON t (v) USING 'sai' WITH OPTIONS = {'source_model': 'bert'}": "source_model",
    "PRUNE MATERIALIZED VIEW v": "PRUNE",
    "CREATE TABLE u (k int PRIMARY KEY, ends timestamp TTL)": "per-row TTL",
    "ALTER TABLE t TTL v": "per-row TTL",
    "SELECT * FROM MUTATION_FRAGMENTS(t)": "MUTATION_FRAGMENTS",
    "SELECT * FROM t BYPASS LARGE_DATA_GUARDRAILS": "LARGE_DATA_GUARDRAILS",
    "SELECT geo_distance(v) FROM t": "geo_distance",
    "SELECT * FROM system_views.thread_pools": "virtual table",
    "SELECT * FROM system_metrics.all_groups": "virtual table",
    "SELECT shop.total(v) FROM t": "user-defined functions",
    "DESCRIBE SCHEMA WITH INTERNALS AND PASSWORDS": "PASSWORDS",
    "GRANT VECTOR_SEARCH_INDEXING ON ALL KEYSPACES TO shop": "VECTOR_SEARCH_INDEXING",
    "TRUNCATE t USING TIMEOUT 5s": "TIMEOUT",
    "CREATE TRIGGER audit ON t USING 'org.example.Audit'": "TRIGGER",
    "CREATE FUNCTION f (a int) CALLED ON NULL INPUT RETURNS int LANGUAGE lua AS 'return a'": "FUNCTION",
}


@pytest.fixture
def cluster(node):
    with node.connect(schema_metadata_enabled=False, token_metadata_enabled=False) as connected:
        yield connected


def warnings(session, statement):
    return session.execute(statement).response_future.warnings or []


def test_foreign_table_options_load_with_a_warning(session):
    for number, (options, shown) in enumerate(ACCEPTED.items()):
        for statement in [f"CREATE TABLE t{number} (k int PRIMARY KEY)", f"ALTER TABLE t{number}"]:
            assert re.search("is ignored|is replaced", " ".join(warnings(session, f"{statement} WITH {options}"))), options
        assert shown in session.execute(f"DESCRIBE TABLE t{number}").one().create_statement
    view = "CREATE MATERIALIZED VIEW v AS SELECT * FROM t0 WHERE k IS NOT NULL PRIMARY KEY (k) WITH read_repair_chance = 0.0"
    assert "read_repair_chance is ignored" in warnings(session, view)[0]


def test_options_and_clauses_without_effect_get_a_warning(session):
    told = warnings(session, "CREATE TABLE tuned (k int PRIMARY KEY) WITH crc_check_chance = 0.5 AND min_index_interval = 128")
    assert told == ["The option crc_check_chance is stored, but has no effect"]
    assert "kept past gc_grace_seconds" in warnings(session, "ALTER TABLE tuned WITH tombstone_gc = {'mode': 'timeout'}")[0]
    assert warnings(session, "ALTER TABLE tuned WITH comment = 'other'") == []
    assert "BYPASS CACHE is ignored" in warnings(session, "SELECT * FROM tuned BYPASS CACHE")[0]
    training = "{'class': 'ZstdDictionaryCompressor', 'auto_training_enabled': false}"
    told = warnings(session, f"CREATE TABLE wide (k int, c int, PRIMARY KEY (k, c)) WITH compression = {training}")
    assert told == ["The option auto_training_enabled is stored, but has no effect"]
    for table in ["tuned", "wide"]:
        read = session.prepare(f"SELECT * FROM {table} WHERE k = ? BYPASS CACHE").bind([1])
        assert all("BYPASS CACHE is ignored" in warnings(session, read)[0] for _ in range(3))
    read = session.prepare("SELECT * FROM tuned WHERE k = 1")
    assert session.execute(read, custom_payload={"k": b"v"}).response_future.warnings == ["The custom payload is ignored"]
    assert not session.execute(read, custom_payload={"k": b"v"}).response_future.warnings
    insert = "INSERT INTO tuned (k) VALUES (1)"
    batch = f"BEGIN BATCH {insert} USING TIMESTAMP 5; {insert} IF NOT EXISTS APPLY BATCH"
    assert "USING TIMESTAMP is ignored" in warnings(session, batch)[0]
    batch = BatchStatement().add(f"{insert} USING TIMESTAMP 5").add(f"{insert} IF NOT EXISTS")
    assert "USING TIMESTAMP is ignored" in warnings(session, batch)[0]


def test_differences_from_cassandra_are_named_when_they_are_met(session):
    session.execute("CREATE TABLE t (k int PRIMARY KEY, v text) WITH COMPACT STORAGE")
    assert "exposes no hidden columns" in warnings(session, "ALTER TABLE t DROP COMPACT STORAGE")[0]


def test_the_option_ascii_folds_all_latin_letters(session):
    names = {
        "Orleans": "Orléans", "Strasse": "Straße", "Tromso": "Tromsø", "Lodz": "Łódź", "AEro": "Ærø", "THingvellir": "Þingvellir",
        "Diyarbakir": "Diyarbakır", "Dakovo": "Đakovo", "oeuf": "œuf", "O'Brien": "O\u2019Brien", "office": "o\ufb03ce",
        "Αθήνα": "Αθήνα",
    }  # fmt: skip
    session.execute("CREATE TABLE t (k int PRIMARY KEY, v text)")
    create = "CREATE INDEX IF NOT EXISTS ON t (v) USING 'sai' WITH OPTIONS = {'ascii': 'true'}"
    assert not warnings(session, create)
    session.execute(create)
    for key, name in enumerate(names.values()):
        session.execute("INSERT INTO t (k, v) VALUES (%s, %s)", (key, name))
    for plain, name in names.items():
        assert [[row.v for row in session.execute("SELECT v FROM t WHERE v = %s", (each,))] for each in (plain, name)] == [
            [name]
        ] * 2
    assert session.execute("DESCRIBE INDEX t_v_idx").one().create_statement.endswith("WITH OPTIONS = {'ascii': 'true'};")


def test_scylladbs_keyspace_options_load_with_a_warning(session):
    told = warnings(
        session,
        f"ALTER KEYSPACE {session.keyspace} WITH replication = {{'class': 'NetworkTopologyStrategy', 'datacenter1': ['a', 'b']}}"
        " AND durable_writes = true AND tablets = {'enabled': true} AND storage = {'type': 'LOCAL'}",
    )
    assert all(word in " ".join(told) for word in ["racks", "tablets", "storage"])
    assert "'datacenter1': '2'" in session.execute(f"DESCRIBE KEYSPACE {session.keyspace}").one().create_statement


def test_the_schema_of_a_cassandra_3_snapshot_loads(session):
    text = (pathlib.Path(__file__).parent / "cassandra/altered/schema.cql").read_text().replace("fixtures.", "")
    for statement in text.split(";")[:-1]:
        session.execute(statement)
    assert session.execute("SELECT * FROM altered").column_names == ["k", "back", "kept"]


def test_a_mask_warns_while_logins_are_off(session):
    created = warnings(session, "CREATE TABLE members (id int PRIMARY KEY, phone text MASKED WITH mask_inner(0, 2))")
    assert created == ["Masks are stored, but not applied until authenticator and authorizer are set"]


def test_missing_features_are_refused_by_name(session):
    session.execute("CREATE TABLE t (k int PRIMARY KEY, v text)")
    for statement, name in MISSING.items():
        with pytest.raises(InvalidRequest, match=f"{name}.* (is not|aren't) supported"):
            session.execute(statement)


def test_mistakes_are_still_errors(session):
    for ending, error in {
        ") WITH read_repair_chanse = 0.0": SyntaxException,
        ") WITH read_repair_chance = 1.5": ConfigurationException,
        ") WITH read_repair_chance = 0 AND read_repair_chance = 0": SyntaxException,
        ") WITH compression = {'class': 'LZ4Compressor', 'chunk_length_kb': 3}": ConfigurationException,
        ", ttl int check_me)": SyntaxException,
    }.items():
        with pytest.raises(error):
            session.execute(f"CREATE TABLE t (k int PRIMARY KEY{ending}")
