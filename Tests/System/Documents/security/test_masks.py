# SPDX-License-Identifier: Apache-2.0
"""Column masks: a role without UNMASK gets no masked value by any path."""

import contextlib
import json

import duckdb_cli
import pytest
from cassandra import InvalidRequest, Unauthorized
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import Cluster, NoHostAvailable
from cassandra.protocol import ProtocolException
from cassandra.query import BatchStatement, SimpleStatement, tuple_factory
from nodes import Node, wait_for
from pymongo.errors import OperationFailure
from secure_node import run_tool

PASSWORD = "correct horse"
PHONE, MASKED = "555-0142", "******42"
SETUP = f"""
    CREATE KEYSPACE m WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': 1}};
    CREATE TABLE m.members (id int PRIMARY KEY, name text, phone text MASKED WITH mask_inner(0, 2),
        pay int MASKED WITH mask_replace(1), tags map<text, int> MASKED WITH DEFAULT);
    CREATE MATERIALIZED VIEW m.by_name AS SELECT * FROM m.members WHERE name IS NOT NULL AND id IS NOT NULL PRIMARY KEY (name, id);
    CREATE TABLE m.logins (mail text MASKED WITH mask_outer(6, null, '#'), place text MASKED WITH mask_null(), n int,
        PRIMARY KEY (mail, place));
    CREATE CUSTOM INDEX ON m.members (phone) USING 'fulltext_index';
    CREATE INDEX ON m.members (phone) USING 'sai' WITH OPTIONS = {{'index_analyzer': 'standard'}};
    CREATE ROLE clerk WITH PASSWORD = '{PASSWORD}' AND LOGIN = true;
    GRANT SELECT ON ALL KEYSPACES TO clerk;
    GRANT MODIFY ON KEYSPACE m TO clerk;
    GRANT SELECT ON ALL MBEANS TO clerk;
    INSERT INTO m.members (id, name, phone, pay, tags) VALUES (1, 'Ann', '{PHONE}', 900, {{'vip': 1}});
    INSERT INTO m.logins (mail, place, n) VALUES ('secret@a', 'hidden', 1);
    INSERT INTO m.logins (mail, place, n) VALUES ('secret@b', 'hidden', 2)
"""


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    folder = tmp_path_factory.mktemp("masks")
    (folder / "password").touch(mode=0o600)
    (folder / "password").write_text(PASSWORD)
    secure = Node(
        folder,
        authenticator="PasswordAuthenticator",
        authorizer="CassandraAuthorizer",
        initial_superuser_password_file=folder / "password",
    )
    try:
        yield secure.start()
    finally:
        secure.kill()


@contextlib.contextmanager
def connect(node, role):
    login = PlainTextAuthProvider(role, PASSWORD)
    with Cluster(["127.0.0.1"], port=node.cql_port, auth_provider=login, schema_metadata_enabled=False) as driver:
        session = driver.connect()
        session.row_factory = tuple_factory
        yield session


@pytest.fixture(scope="module")
def root(node):
    with connect(node, "cassandra") as session:
        for statement in SETUP.split(";"):
            session.execute(statement)
        wait_for(lambda: session.execute("SELECT * FROM m.by_name").one(), "the view has the row")
        yield session


@pytest.fixture(scope="module")
def clerk(node, root):
    with connect(node, "clerk") as session:
        yield session


@contextlib.contextmanager
def granted(root, permission):
    root.execute(f"GRANT {permission} ON KEYSPACE m TO clerk")
    try:
        yield
    finally:
        root.execute(f"REVOKE {permission} ON KEYSPACE m FROM clerk")


def test_selectors_get_masked_values(root, clerk):
    for selectors, expected in {
        "*": (1, "Ann", 1, MASKED, {}),
        "JSON phone": (json.dumps({"phone": MASKED}),),
        "toJson(phone), textAsBlob(phone), CAST(pay AS text), pay + 1": (f'"{MASKED}"', MASKED.encode(), "1", 2),
        "max(phone), sum(pay), phone": (MASKED, 1, MASKED),
        "tags['vip'], writetime(tags['vip']), writetime(tags), (phone, id)": (None, None, None, (MASKED, 1)),
    }.items():
        for source in ["m.members", "m.members WHERE id = 1", "m.members WHERE id IN (1, 2) LIMIT 5"]:
            query = f"SELECT {selectors} FROM {source}"
            assert clerk.execute(query).one() == expected, query
            assert root.execute(query).one() != expected, query
    assert clerk.execute("SELECT phone FROM m.by_name WHERE name = 'Ann'").one() == (MASKED,)
    assert clerk.execute("SELECT DISTINCT mail FROM m.logins").all() in (
        [("######@a",), ("######@b",)],
        [("######@b",), ("######@a",)],
    )
    assert clerk.execute("SELECT place, count(*) FROM m.logins GROUP BY mail").all() == [(None, 1)] * 2
    tokens = "SELECT token(mail) FROM m.logins"
    assert not set(clerk.execute(tokens)) & set(root.execute(tokens))


@pytest.mark.parametrize(("source", "key"), [("m.members WHERE id", 1), ("m.by_name WHERE name", "Ann")])
def test_prepared_reads_follow_grants(root, clerk, source, key):
    def phones(session, statement):
        return {session.execute(statement, [key]).one()[0] for _ in range(4)}

    query = f"SELECT phone FROM {source} = ?"
    shared, own = root.prepare(query), clerk.prepare(query)
    assert (phones(root, shared), phones(clerk, own), phones(root, shared)) == ({PHONE}, {MASKED}, {PHONE})
    with granted(root, "UNMASK"):
        assert phones(clerk, own) == {PHONE}
    assert phones(clerk, own) == {MASKED}


def test_testing_a_masked_column_needs_select_masked(root, clerk):
    statements = [
        "SELECT id FROM m.members WHERE phone LIKE '555%' ALLOW FILTERING",
        "SELECT phone FROM m.members WHERE phone : '555'",
        "SELECT id FROM m.members WHERE tags['vip'] = 1 ALLOW FILTERING",
        "SELECT phone FROM m.members WHERE BM25(phone, '555') > 0 ORDER BY BM25(phone, '555') LIMIT 1",
        "SELECT phone FROM m.members ORDER BY BM25(phone, '555') LIMIT 1",
        "SELECT id FROM m.by_name WHERE pay > 5 ALLOW FILTERING",
        "SELECT n FROM m.logins WHERE mail = 'secret@a' AND place = 'hidden'",
        "SELECT n FROM m.logins WHERE token(mail) > 0",
        "UPDATE m.members SET name = 'x' WHERE id = 1 IF pay < 5",
        "BEGIN BATCH UPDATE m.members SET name = 'x' WHERE id = 1 IF pay < 5 APPLY BATCH",
        "INSERT INTO m.logins (mail, place) VALUES ('secret@a', 'hidden') IF NOT EXISTS",
    ]
    for statement in statements:
        for form in [statement, clerk.prepare(statement), "EXPLAIN ANALYZE " + statement]:
            with pytest.raises(Unauthorized, match="no UNMASK nor SELECT_MASKED"):
                clerk.execute(form)
    with granted(root, "SELECT_MASKED"):
        for statement in statements:
            assert not any(clear in str(clerk.execute(statement).all()) for clear in ["900", "secret", "hidden"])
        assert clerk.execute(f"SELECT phone FROM m.members WHERE phone = '{PHONE}' ALLOW FILTERING").all() == [(MASKED,)]


def test_a_failed_condition_returns_masked_values(root, clerk):
    insert = "INSERT INTO m.members (id) VALUES (1) IF NOT EXISTS"
    batch = BatchStatement()
    batch.add(insert)
    for statement in [insert, clerk.prepare(insert), f"BEGIN BATCH {insert} APPLY BATCH", batch]:
        assert clerk.execute(statement).one() == (False, 1, "Ann", 1, MASKED, {})
    assert PHONE in root.execute(insert).one()
    assert PHONE not in str(clerk.execute("EXPLAIN ANALYZE " + insert).all())


def test_paging_states_hide_keys(node, root, clerk):
    query = SimpleStatement("SELECT n FROM m.logins", fetch_size=1)
    clear, sealed = root.execute(query).paging_state, clerk.execute(query).paging_state
    assert b"secret" in clear
    assert b"secret" not in sealed
    assert sorted(clerk.execute(query)) == [(1,), (2,)]
    # The driver closes a connection after a protocol error.
    with connect(node, "clerk") as session, pytest.raises((ProtocolException, NoHostAvailable), match="paging state"):
        session.execute(query, paging_state=clear)


def test_bulk_describe_leaves_out_the_key_of_paging_states(root, clerk):
    root.execute("CREATE TABLE m.cards (k int PRIMARY KEY, v text)")
    (plain,) = clerk.execute("BULK DESCRIBE m.cards").one()
    root.execute("ALTER TABLE m.cards ALTER v MASKED WITH DEFAULT")
    assert clerk.execute("BULK DESCRIBE m.cards").one() == (plain,)


def test_tools_and_documents_show_no_clear_values(node, root, clerk, monkeypatch):
    login = ["--user", "clerk", "--password-file", node.folder / "password"]
    run_tool(node, "export", *login, "m.members", "members.csv")
    exported = (node.folder / "members.csv").read_text()
    assert MASKED in exported
    assert PHONE not in exported
    grouped = ["-e", "SELECT phone FROM m.members GROUP BY phone"]
    monkeypatch.setenv("THOLOS_DUCKDB", f"{duckdb_cli.__path__[0]}/duckdb")
    shown = run_tool(node, "shell", *login, "--sql", *grouped)
    assert MASKED in shown and PHONE not in shown
    filtered = ["--sql", "-e", "SELECT id FROM m.members WHERE phone LIKE '555%' OR pay + 0 > 9"]
    shown = run_tool(node, "shell", *login, *filtered)
    assert "(0 rows)" in shown and "phone is masked" in shown and "pay is masked" in shown and "tags" not in shown
    shown = run_tool(node, "shell", "--user", "cassandra", *login[2:], *filtered)
    assert "(1 rows)" in shown and "masked" not in shown
    assert MASKED in run_tool(node, "shell", *login, "--sql", "-e", "SELECT phone FROM m.members WHERE name = 'Ann'")
    assert "no UNMASK permission" in run_tool(node, "admin", *login, "backup", "saved", "m", code=1)
    for table in ["system.paxos", "system.records", "system.batches", "system_traces.sessions"]:
        with pytest.raises(Unauthorized, match="no UNMASK permission"):
            clerk.execute(f"SELECT * FROM {table}")
    with node.connect(username="clerk", password=PASSWORD) as client:
        lookup = [{"$documents": [{}]}, {"$lookup": {"from": "members", "pipeline": [], "as": "all"}}]
        for read in [client.m.members.find_one, client.m.by_name.find_one, lambda: list(client.m.aggregate(lookup))]:
            with pytest.raises(OperationFailure, match="masked columns"):
                read()
        with granted(root, "UNMASK"):
            assert client.m.members.find_one()["phone"] == PHONE


def test_an_import_takes_no_mask_for_a_stored_value(node, root, clerk):
    password = ["--password-file", node.folder / "password"]
    (node.folder / "sums.csv").write_text("mail,amount\nann@x.org,1\nbob@x.org,2\n")
    (node.folder / "more.csv").write_text("mail,amount\nann@x.org,3\n")
    run_tool(node, "import", "--user", "cassandra", *password, "-k", "m", "sums.csv")
    root.execute("ALTER TABLE m.sums ALTER mail MASKED WITH mask_inner(1, 0)")
    try:
        assert "Grant UNMASK" in run_tool(node, "import", "--user", "clerk", *password, "--append", "m.sums", "more.csv", code=2)
        assert "without UNMASK" in run_tool(node, "import", "--user", "clerk", *password, "m.sums", "more.csv", code=2)
        assert sorted(root.execute("SELECT amount FROM m.sums")) == [(1,), (2,)]
    finally:
        root.execute("DROP TABLE m.sums")


def test_change_streams_need_select_and_unmask(node, root):
    root.execute("CREATE TABLE m.calls (id int PRIMARY KEY, phone text MASKED WITH DEFAULT) WITH cdc = true")
    root.execute(f"CREATE ROLE stranger WITH PASSWORD = '{PASSWORD}' AND LOGIN = true")
    root.execute("GRANT SELECT ON m.logins TO stranger")
    with node.connect(username="stranger", password=PASSWORD) as client:
        for source in [client.m.calls, client.m, client]:
            with pytest.raises(OperationFailure, match="may not read"):
                source.watch()
    with node.connect(username="clerk", password=PASSWORD) as client, client.m.watch() as stream:
        token = stream.resume_token
        with pytest.raises(OperationFailure, match="masked columns"):
            client.m.calls.watch()
        root.execute(f"INSERT INTO m.calls (id, phone) VALUES (1, '{PHONE}')")
        root.execute("DROP TABLE m.calls")
        with pytest.raises(OperationFailure, match="masked columns"):
            stream.next()
        root.execute("GRANT UNMASK ON KEYSPACE m TO clerk")
        try:
            with client.m.watch(resume_after=token) as resumed:
                assert resumed.next()["fullDocument"]["phone"] == PHONE
        finally:
            root.execute("REVOKE UNMASK ON KEYSPACE m FROM clerk")


def test_masks_are_altered_described_and_follow_into_views(root, clerk):
    root.execute("CREATE TABLE m.notes (k int PRIMARY KEY, v text)")
    root.execute("CREATE MATERIALIZED VIEW m.copies AS SELECT * FROM m.notes WHERE k IS NOT NULL PRIMARY KEY (k)")
    root.execute("INSERT INTO m.notes (k, v) VALUES (1, 'clear')")
    wait_for(lambda: root.execute("SELECT * FROM m.copies").one(), "the view has the row")
    reads = [clerk.prepare(f"SELECT v FROM m.{table} WHERE k = ?") for table in ["notes", "copies"]]
    for change, shown in {
        "MASKED WITH DEFAULT": "****",
        "DROP MASKED": "clear",
        "MASKED WITH mask_inner(1, null, '''')": "c''''",
    }.items():
        root.execute(f"ALTER TABLE m.notes ALTER v {change}")
        assert [clerk.execute(read, [1]).one() for read in reads * 2] == [(shown,)] * 4
    root.execute("ALTER TABLE m.notes ADD day date MASKED WITH mask_replace('2000-01-02')")
    masks = "SELECT * FROM system_schema.column_masks WHERE keyspace_name = 'm' AND table_name = '{}'"
    rows = [row[2:] for row in clerk.execute(masks.format("notes"))]
    assert rows == [
        ("day", [False], ["date"], ["'2000-01-02'"], "system", "mask_replace"),
        ("v", [False, True, False], ["int", "int", "text"], ["1", "", "'"], "system", "mask_inner"),
    ]
    root.execute(root.execute("DESCRIBE TABLE m.notes").one()[3].replace("m.notes", "m.again"))
    assert [row[2:] for row in root.execute(masks.format("again"))] == rows
    root.execute("ALTER TABLE m.again DROP v")
    root.execute("ALTER TABLE m.again ADD v text")
    assert [row[2] for row in root.execute(masks.format("again"))] == ["day"]


def test_replacements_of_any_type_survive_describe(root, clerk):
    root.execute("CREATE TYPE m.point (x int, name text)")
    replacements = {
        "set<text>": "{'x', 'it''s'}", "frozen<point>": "{x: 1, name: 'z'}", "tuple<int, text>": "(1, null)", "map<int, int>": "{}",
        "timestamp": "'2020-01-01'", "vector<float, 2>": "[1, 2]", "decimal": "-1.50", "duration": "1h", "ascii": "null",
    }  # fmt: skip
    columns = [f"c{n} {kind} MASKED WITH mask_replace({value})" for n, (kind, value) in enumerate(replacements.items())]
    root.execute(f"CREATE TABLE m.first (k int PRIMARY KEY, {', '.join(columns)})")
    root.execute(root.execute("DESCRIBE TABLE m.first").one()[3].replace("m.first", "m.second"))
    for table in ["first", "second"]:
        root.execute(f"INSERT INTO m.{table} (k) VALUES (1)")
        assert json.loads(clerk.execute(f"SELECT JSON * FROM m.{table}").one()[0]) == {
            "k": 1, "c0": ["it's", "x"], "c1": {"x": 1, "name": "z"}, "c2": [1, None], "c3": {}, "c4": "2020-01-01 00:00:00.000Z",
            "c5": [1, 2], "c6": -1.5, "c7": "1h", "c8": None,
        }  # fmt: skip


def test_wrong_masks_are_refused(root):
    for change, message in {
        "name MASKED WITH mask_hash()": "return type is blob",
        "name MASKED WITH now()": "Unable to find masking function",
        "name MASKED WITH mask_inner(1)": "Invalid number of arguments",
        "name MASKED WITH mask_inner(1, 1, 'ab')": "single-character",
        "pay MASKED WITH mask_inner(1, 1)": "requires a text argument",
        "pay MASKED WITH mask_replace('x')": "Invalid STRING constant",
        "pay MASKED WITH mask_replace(abs(1))": "must be literals",
        "other DROP MASKED": "doesn't exist",
    }.items():
        with pytest.raises(InvalidRequest, match=message):
            root.execute(f"ALTER TABLE m.members ALTER {change}")
