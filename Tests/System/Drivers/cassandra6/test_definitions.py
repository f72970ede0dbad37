# SPDX-License-Identifier: Apache-2.0
"""The schema statements and virtual tables of Cassandra 5 and 6."""

import pytest
from cassandra import InvalidRequest
from cassandra.protocol import ConfigurationException
from statements import run

REPLICATION = "WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"


def described(session, what):
    return [row.create_statement for row in session.execute(f"DESCRIBE {what}")]


def test_labels_outlast_a_restart_and_a_replay(fresh_node):
    subjects = ["KEYSPACE k", "TABLE k.t", "COLUMN k.t.v", "TYPE k.place", "FIELD k.place.street"]
    with fresh_node.start().connect() as cluster, cluster.connect() as session:
        run(
            session,
            f"CREATE KEYSPACE k {REPLICATION}",
            "CREATE TYPE k.place (street text)",
            "CREATE TABLE k.t (p int PRIMARY KEY, v int)",
        )
        run(
            session,
            *(f"{verb} ON {subject} IS 'it''s {subject}'" for subject in subjects for verb in ["COMMENT", "SECURITY LABEL"]),
        )
        session.execute("ALTER TYPE k.place RENAME street TO road")
    fresh_node.terminate()
    with fresh_node.start().connect() as cluster, cluster.connect() as session:
        statements = described(session, "KEYSPACE k")
        assert "SECURITY LABEL ON FIELD k.place.road IS 'it''s FIELD k.place.street';" in statements
        run(session, "DROP KEYSPACE k", *statements)
        assert described(session, "KEYSPACE k") == statements
        for table, column in [("schema_comments", "comment"), ("schema_security_labels", "security_label")]:
            assert {row[0] for row in session.execute(f"SELECT {column} FROM system_views.{table}")} == {
                f"it's {name}" for name in subjects
            }
        run(
            session, "DROP TYPE k.place", "CREATE TYPE k.place (street text)", "ALTER TABLE k.t DROP v", "ALTER TABLE k.t ADD v int"
        )
        session.execute("SECURITY LABEL ON KEYSPACE k IS NULL")
        assert [row.object_type for row in session.execute("SELECT object_type FROM system_views.schema_security_labels")] == [
            "TABLE"
        ]


def test_like_copies_the_definition_and_no_rows(session):
    run(
        session,
        "CREATE TYPE place (street text)",
        "CREATE TABLE old (p int, c int, v int CHECK v > 0, m text MASKED WITH DEFAULT, home frozen<place>, PRIMARY KEY (p, c))"
        " WITH CLUSTERING ORDER BY (c DESC) AND gc_grace_seconds = 7",
        "CREATE INDEX by_v ON old (v)",
        "COMMENT ON COLUMN old.v IS 'positive'",
        "INSERT INTO old (p, c) VALUES (1, 1)",
        "CREATE TABLE plain LIKE old",
        "CREATE TABLE IF NOT EXISTS plain LIKE old WITH INDEXES",
        "CREATE TABLE whole LIKE old WITH INDEXES AND COMMENTS AND gc_grace_seconds = 8",
    )
    old = described(session, "TABLE old")
    assert described(session, "TABLE plain") == [old[0].replace(".old ", ".plain ")]
    changed = [text.replace(".old", ".whole").replace("by_v", "whole_v_idx").replace("seconds = 7", "seconds = 8") for text in old]
    assert described(session, "TABLE whole") == changed and session.execute("SELECT * FROM whole").all() == []
    session.execute(f"CREATE KEYSPACE elsewhere {REPLICATION}")
    with pytest.raises(InvalidRequest, match="has no type place"):
        session.execute("CREATE TABLE elsewhere.t LIKE old")
    run(
        session,
        "CREATE TYPE elsewhere.place (street text)",
        "CREATE TABLE elsewhere.t LIKE old",
        "ALTER TYPE elsewhere.place ADD zip int",
    )
    session.execute("INSERT INTO elsewhere.t (p, c, home) VALUES (1, 1, {zip: 2})")
    assert session.execute("SELECT home.zip FROM elsewhere.t").one()[0] == 2


def test_a_set_holds_a_type_with_a_duration(session):
    run(
        session,
        "CREATE TYPE reminder (label text, before duration)",
        "CREATE TABLE t (id int PRIMARY KEY, reminders set<frozen<reminder>>)",
        "INSERT INTO t (id, reminders) VALUES (1, {{label: 'mail', before: 2d}, {label: 'bell', before: 1d}})",
        "UPDATE t SET reminders = reminders + {{label: 'mail', before: 2d}, {label: 'mail', before: 3d}} WHERE id = 1",
    )
    reminders = session.execute("SELECT toJson(reminders) FROM t").one()[0]
    assert [reminders.count(f'"{days}d"') for days in (1, 2, 3)] == [1, 1, 1]


def test_clients_are_listed(session):
    rows = session.execute("SELECT address, driver_name, keyspace_name, request_count FROM system_views.clients").all()
    own = [row for row in rows if row.keyspace_name == session.keyspace]
    assert own and all(row.address == "127.0.0.1" and "Python" in row.driver_name and row.request_count > 0 for row in own)


def test_a_type_in_a_primary_key_gains_no_duration(session):
    run(session, "CREATE TYPE part (a int)", "CREATE TYPE whole (part frozen<part>)")
    session.execute("CREATE TABLE t (p int, c frozen<whole>, PRIMARY KEY (p, c))")
    with pytest.raises(InvalidRequest, match=r"primary key of \w+\.t"):
        session.execute("ALTER TYPE part ADD d list<duration>")
    run(session, "DROP TABLE t", "ALTER TYPE part ADD d list<duration>")


def test_the_newest_compaction_options_are_checked_and_described(session):
    session.execute("CREATE TABLE t (p int PRIMARY KEY)")
    alter = "ALTER TABLE t WITH compaction = {{'class': 'UnifiedCompactionStrategy', {}}}".format
    for option in ["'max_sstables_per_shard_factor': '2.5'", "'parallelize_output_shards': 'false'"]:
        assert "is stored, but has no effect" in session.execute(alter(option)).response_future.warnings[0]
        assert option in described(session, "TABLE t")[0]
    with pytest.raises(ConfigurationException, match="0 or at least 1"):
        session.execute(alter("'max_sstables_per_shard_factor': '0.5'"))
