# SPDX-License-Identifier: Apache-2.0
"""Constraints hold on every route of a write."""

import subprocess

import pytest
from cassandra import InvalidRequest
from cassandra.query import UNSET_VALUE
from node import Node
from nodes import BINARY
from statements import run, tholos

KEYSPACE = "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"
VALUES = {
    "int CHECK v > 0 AND v <= 9 AND v != 5": (["1", "9", "null"], ["0", "5", "10"]),
    "date CHECK v > '1900-01-01'": (["'1976-12-06'"], ["'1899-08-06'"]),
    "text CHECK LENGTH() < 3": (["'éé'", "''"], ["'abc'"]),
    "text CHECK OCTET_LENGTH() < 3": (["'é'"], ["'éé'"]),
    "text CHECK JSON()": (["'{\"a\": 5}'"], ["'{\"a\": 5'", "'abc'"]),
    "text CHECK REGEXP() = 'a.*b|c'": (["'axb'", "'c'"], ["'axbx'", "'cc'"]),
    "text CHECK REGEXP() != 'a+'": (["'ab'"], ["'aa'"]),
    "set<int> NOT NULL": (["{1}"], ["null", "{}"]),
}


def refuses(session, statement, message, values=None):
    with pytest.raises(InvalidRequest, match=message):
        session.execute(statement, values)


def test_each_kind_accepts_and_refuses_also_after_a_replay_of_its_description(session):
    for number, (definition, (good, bad)) in enumerate(VALUES.items()):
        session.execute(f"CREATE TABLE old{number} (k int PRIMARY KEY, v {definition})")
        session.execute(
            session.execute(f"DESCRIBE TABLE old{number}").one().create_statement.replace(f".old{number} ", f".t{number} ")
        )
        for value in good:
            session.execute(f"INSERT INTO t{number} (k, v) VALUES (1, {value})")
        for value in bad:
            refuses(session, f"INSERT INTO t{number} (k, v) VALUES (2, {value})", "'v'")
        assert [row.k for row in session.execute(f"SELECT k FROM t{number}")] == [1]


def test_no_statement_gets_around_a_constraint(session):
    run(
        session,
        "CREATE TABLE t (p text CHECK LENGTH() = 1, q int, c int CHECK c > 0, v int NOT NULL CHECK v < 10, w int,"
        " PRIMARY KEY ((q, p), c))",
        "INSERT INTO t (p, q, c, v, w) VALUES ('a', 0, 1, 9, 1)",
    )
    row = "WHERE p = 'a' AND q = 0 AND c = 1"
    for statement, message in {
        "INSERT INTO t (p, q, c, v) VALUES ('ab', 0, 1, 1)": "length of 2",
        "INSERT INTO t (p, q, c, v) VALUES ('a', 0, 0, 1)": "c > 0",
        "INSERT INTO t (p, q, c) VALUES ('a', 0, 2)": "'v' has to be specified",
        """INSERT INTO t JSON '{"p": "a", "q": 0, "c": 2}'""": "is null",
        f"UPDATE t SET v = null {row}": "is null",
        f"UPDATE t SET v = v + 1 {row} IF EXISTS": "v < 10",
        f"DELETE v FROM t {row}": "can not be set to null",
        f"BEGIN BATCH UPDATE t SET v = 1 {row}; INSERT INTO t (p, q, c, v) VALUES ('b', 0, 1, 10); APPLY BATCH": "v < 10",
    }.items():
        refuses(session, statement, message)
    for value, message in [(UNSET_VALUE, "is null"), (10, "v < 10")]:
        refuses(session, session.prepare("INSERT INTO t (p, q, c, v) VALUES (?, ?, ?, ?)"), message, ["a", 0, 2, value])
    run(
        session,
        f"DELETE w FROM t {row}",
        "DELETE FROM t WHERE p = 'ab' AND q = 0 AND c = 0",
        "ALTER TABLE t WITH transactional_mode = 'full'",
    )
    refuses(session, f"BEGIN TRANSACTION UPDATE t SET v += 1 {row}; COMMIT TRANSACTION", "v < 10")
    assert [tuple(row) for row in session.execute("SELECT c, v, w FROM t")] == [(1, 9, None)]


def test_a_static_column_that_is_not_null_cannot_stay_unset(session):
    session.execute("CREATE TABLE t (p int, c int, s int STATIC NOT NULL, PRIMARY KEY (p, c))")
    refuses(session, session.prepare("INSERT INTO t (p, c, s) VALUES (1, 1, ?)"), "'s' as it is null", [UNSET_VALUE])


def test_a_constraint_is_changed_and_goes_with_its_column(session):
    session.execute("CREATE TABLE t (k int PRIMARY KEY, v int)")
    insert = session.prepare("INSERT INTO t (k, v) VALUES (1, ?)")
    session.execute("ALTER TABLE t ALTER v CHECK v > 0")
    refuses(session, insert, "v > 0", [0])
    session.execute("ALTER TABLE t ALTER v DROP CHECK")
    session.execute(insert, [0])
    run(
        session,
        "ALTER TABLE t ALTER v CHECK v > 0",
        "ALTER TABLE t DROP v",
        "ALTER TABLE t ADD v int",
        "UPDATE t SET v = 0 WHERE k = 1",
    )
    for definition, message in {
        "int CHECK w < 1 AND w > 1": "not satisfiable",
        "int CHECK w = 1 AND w != 1": "not satisfiable",
        "int CHECK w < 1 AND w < 2": "duplicate",
        "int NOT NULL CHECK NOT NULL": "duplicate",
        "int CHECK v > 1": "not specified on the column",
        "int CHECK LENGTH() > 1": "of type int",
        "text CHECK SIZE() > 1": "Unrecognized",
        "text CHECK REGEXP() = 'a)(b'": "invalid regular expression",
    }.items():
        refuses(session, f"ALTER TABLE t ADD w {definition}", message)
    refuses(session, "ALTER TABLE t ALTER k CHECK NOT NULL", "key column")


def test_the_import_obeys_constraints_in_a_folder_and_through_a_node(tmp_path):
    def failed_import(*options):
        done = subprocess.run(
            [BINARY, "import", *options, "k.t", "rows.csv"], capture_output=True, text=True, cwd=tmp_path, timeout=120, check=False
        )
        assert done.returncode != 0, done.stdout
        return done.stdout + done.stderr + "".join(path.read_text() for path in tmp_path.glob("*rejects*"))

    (tmp_path / "rows.csv").write_text("k,v\n1,-1\n")
    with Node(tmp_path) as node:
        with node.connect() as cluster, cluster.connect() as session:
            run(session, KEYSPACE, "CREATE TABLE k.t (k int PRIMARY KEY, v int CHECK v > 0)")
        for options in [[], ["--replace"]]:
            assert "constraint" in failed_import("--host", "127.0.0.1", "--port", str(node.port), *options)
        node.terminate()
        assert "v > 0" in failed_import("--embedded", node.data)
        with node.start().connect() as cluster, cluster.connect() as session:
            assert session.execute("SELECT * FROM k.t").all() == []


def test_the_import_rejects_only_the_records_that_break_a_constraint(session, node, tmp_path):
    session.execute("CREATE TABLE t (k int PRIMARY KEY, v int NOT NULL CHECK v > 0)")
    (tmp_path / "rows.csv").write_text("k,v\n1,1\n2,-1\n3,\n4,4\n")
    command = [BINARY, "import", "--host", f"127.0.0.1:{node.port}", "--rejects", "bad.csv", f"{session.keyspace}.t", "rows.csv"]
    done = subprocess.run(command, capture_output=True, text=True, cwd=tmp_path, timeout=120, check=False)
    assert done.returncode == 1, done.stdout + done.stderr
    assert sorted(row.k for row in session.execute("SELECT k FROM t")) == [1, 4]
    rejects = (tmp_path / "bad.csv").read_text()
    assert "v > 0" in rejects and "is null" in rejects


def test_a_restore_names_a_later_constraint_before_it_writes(session, node, tmp_path):
    run(session, "CREATE TABLE t (k int PRIMARY KEY, v int)", "INSERT INTO t (k, v) VALUES (1, -1)")
    node.admin("backup", tmp_path / "backup", session.keyspace)
    run(session, "TRUNCATE t", "ALTER TABLE t ALTER v CHECK v > 0")
    command = [BINARY, "admin", "--host", "127.0.0.1", "--port", str(node.admin_port), "restore", tmp_path / "backup"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode != 0 and "later constraint on v" in done.stdout + done.stderr, done.stdout + done.stderr
    assert session.execute("SELECT * FROM t").all() == []
    subprocess.run([*command, "--replace"], capture_output=True, timeout=120, check=True)
    assert session.execute("SELECT v FROM t").one() == (-1,)


def test_a_write_of_static_columns_needs_no_regular_column(session):
    session.execute("CREATE TABLE t (p int, c int, s int STATIC, v int NOT NULL, PRIMARY KEY (p, c))")
    run(session, "INSERT INTO t (p, s) VALUES (1, 1)", "UPDATE t SET s = 2 WHERE p = 1")
    refuses(session, "INSERT INTO t (p, c, s) VALUES (1, 1, 3)", "'v' has to be specified")
    assert session.execute("SELECT c, s FROM t").all() == [(None, 2)]


def test_an_import_keeps_the_write_times_beside_not_null_columns(fresh_node, tmp_path):
    columns = "(p int, c int, s int STATIC {0}, v int {0}, w int, m set<int>, l list<int>, PRIMARY KEY (p, c))"
    query = "SELECT c, s, v, w, m, l, writetime(s), writetime(v), writetime(w), writetime(m), ttl(v), ttl(s) FROM k.{}"
    remote = ["--host", f"127.0.0.1:{fresh_node.port}"]
    with fresh_node.start().connect() as cluster, cluster.connect() as session:
        run(
            session,
            KEYSPACE,
            "CREATE TABLE k.t " + columns.format(""),
            *(f"CREATE TABLE k.{name} " + columns.format("NOT NULL") for name in ["remote", "embedded"]),
            "INSERT INTO k.t (p, c, s, v, w, m, l) VALUES (1, 1, 1, 1, 1, {1}, [1]) USING TIMESTAMP 10 AND TTL 9999",
            "UPDATE k.t USING TIMESTAMP 20 SET s = 2, v = 2, m = m + {2}, l = l + [2] WHERE p = 1 AND c = 1",
            "UPDATE k.t USING TIMESTAMP 30 SET s = 3, v = 3 WHERE p = 1 AND c = 1",
            "INSERT INTO k.t (p, c, s, v) VALUES (1, 2, 4, 4) USING TIMESTAMP 40",
        )
        expected = session.execute(query.format("t")).all()
        # No write to a table with the constraint could have left w newer than v.
        session.execute("UPDATE k.t USING TIMESTAMP 1 SET v = 5 WHERE p = 1 AND c = 3")
        session.execute("UPDATE k.t USING TIMESTAMP 2 SET w = 5 WHERE p = 1 AND c = 3")
        tholos("export", *remote, "--ttl", "--writetime", "k.t", tmp_path / "t.csv")

    def imports(table, *target):
        command = [BINARY, "import", *target, "--rejects", f"{table}.bad", f"k.{table}", "t.csv"]
        done = subprocess.run(command, capture_output=True, text=True, cwd=tmp_path, timeout=120, check=False)
        assert done.returncode == 1, done.stdout + done.stderr
        assert "column v is NOT NULL" in (tmp_path / f"{table}.bad").read_text()

    imports("remote", *remote)
    fresh_node.terminate()
    imports("embedded", "--embedded", fresh_node.data)
    with fresh_node.start().connect() as cluster, cluster.connect() as session:
        for table in ["remote", "embedded"]:
            assert session.execute(query.format(table)).all() == expected, table
