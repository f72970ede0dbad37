# SPDX-License-Identifier: Apache-2.0
"""Roles and permissions in CQL."""

import concurrent.futures
import json
import re
import struct
import time

import pytest
from cassandra import InvalidRequest, Unauthorized
from cassandra.cluster import NoHostAvailable
from cassandra.protocol import SyntaxException
from cassandra.query import BatchStatement, SimpleStatement
from cluster_nodes import Nodes
from node import Node
from nodes import ROOT
from role_sessions import REPLICATION, Logins, create, rows, settings

VIEW = "AS SELECT * FROM k.t WHERE p IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, p)"
UNAUTHORIZED = 0x2100

# One statement for each case of Statement and AccessStatement, none of which a role without grants may run.
REFUSED = {
    "select": "SELECT * FROM k.t",
    "insert": "INSERT INTO k.t (p) VALUES (1)",
    "update": "UPDATE k.t SET v = 1 WHERE p = 1",
    "delete": "DELETE FROM k.t WHERE p = 1",
    "batch": "BEGIN BATCH INSERT INTO k.t (p) VALUES (1) APPLY BATCH",
    "transaction": "BEGIN TRANSACTION INSERT INTO k.x (p) VALUES (1); COMMIT TRANSACTION",
    "createKeyspace": f"CREATE KEYSPACE other {REPLICATION}",
    "alterKeyspace": "ALTER KEYSPACE k WITH durable_writes = false",
    "dropKeyspace": "DROP KEYSPACE k",
    "createTable": "CREATE TABLE k.other (p int PRIMARY KEY)",
    "copyTable": "CREATE TABLE k.other LIKE k.t",
    "label": "COMMENT ON TABLE k.t IS 'mine'",
    "alterTable": "ALTER TABLE k.t ADD w int",
    "dropTable": "DROP TABLE k.t",
    "truncate": "TRUNCATE system_traces.sessions",
    "createIndex": "CREATE INDEX other ON k.t (v)",
    "dropIndex": "DROP INDEX k.by_v",
    "createType": "CREATE TYPE k.other (a int)",
    "alterType": "ALTER TYPE k.point ADD y int",
    "dropType": "DROP TYPE k.point",
    "createView": f"CREATE MATERIALIZED VIEW k.other {VIEW}",
    "alterView": "ALTER MATERIALIZED VIEW k.mv WITH comment = 'x'",
    "dropView": "DROP MATERIALIZED VIEW k.mv",
    "createFunction": "CREATE FUNCTION k.f (a int) CALLED ON NULL INPUT RETURNS int LANGUAGE java AS 'x'",
    "dropFunction": "DROP FUNCTION k.f",
    "createAggregate": "CREATE AGGREGATE k.a (int) SFUNC f STYPE int",
    "dropAggregate": "DROP AGGREGATE k.a",
    "createTrigger": "CREATE TRIGGER x ON k.t USING 'y'",
    "dropTrigger": "DROP TRIGGER x ON k.t",
    "bulk": "BULK DESCRIBE k.t",
    "explain": "EXPLAIN SELECT * FROM k.t",
    "createRole": "CREATE ROLE other",
    "alterRole": "ALTER ROLE cassandra WITH PASSWORD = 'mine'",
    "dropRole": "DROP ROLE cassandra",
    "listRoles": "LIST ROLES OF cassandra",
    "listSuperusers": "LIST SUPERUSERS",
    "grantRole": "GRANT cassandra TO nobody",
    "revokeRole": "REVOKE cassandra FROM nobody",
    "grant": "GRANT SELECT ON k.t TO nobody",
    "revoke": "REVOKE SELECT ON k.t FROM cassandra",
    "listPermissions": "LIST ALL PERMISSIONS",
    "addIdentity": "ADD IDENTITY 'x' TO ROLE nobody",
    "dropIdentity": "DROP IDENTITY 'x'",
}
# These need only a login, as in Cassandra.
OPEN = {"use": "USE k", "describe": "DESCRIBE KEYSPACES", "listUsers": "LIST USERS"}


def refuse(session, statement, values=None, error=Unauthorized, words=None):
    with pytest.raises(error, match=words) as refusal:
        session.execute(statement, values)
    return str(refusal.value)


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    with Node(tmp_path_factory.mktemp("roles"), started=False) as node:
        node.start(settings(node.folder))
        yield node


@pytest.fixture(scope="module")
def log_in(secured):
    with Logins(secured.port) as logins:
        yield logins


@pytest.fixture(scope="module")
def root(log_in):
    session = log_in("cassandra")
    session.execute(f"CREATE KEYSPACE k {REPLICATION}")
    for statement in [
        "TABLE k.t (p int PRIMARY KEY, v int)",
        "TABLE k.u (p int PRIMARY KEY, v int)",
        "TABLE k.x (p int PRIMARY KEY, v int) WITH transactional_mode = 'full'",
        "INDEX by_v ON k.t (v)",
        "TYPE k.point (x int)",
        f"MATERIALIZED VIEW k.mv {VIEW}",
    ]:
        session.execute(f"CREATE {statement}")
    return session


@pytest.fixture
def user(root, log_in):
    """A session of the new role "nobody", which has no grants."""
    create(root, "nobody")
    session = log_in("nobody")
    yield session
    session.cluster.shutdown()
    root.execute("DROP ROLE IF EXISTS nobody")


def test_the_walk_has_every_kind_of_statement():
    cases = set()
    for name in ("Statement", "AccessStatement"):
        source = (ROOT / f"Sources/Query/CQL/Syntax/{name}.swift").read_text()
        cases |= set(re.findall(r"^    (?:indirect )?case (\w+)", source, re.MULTILINE))
    assert cases - {"access"} == REFUSED.keys() | OPEN.keys()


def test_every_kind_is_refused_without_the_permission(user):
    for statement in REFUSED.values():
        refuse(user, statement)
        refuse(user, user.prepare(statement))
    refuse(user, user.prepare("BULK INSERT INTO k.t VALUES (?, ?)"), [b"", b""])
    refuse(user, user.prepare("BULK LOAD INTO k.t VALUES (?, ?)"), [b"", b""])
    for statement in OPEN.values():
        user.execute(statement)
    assert rows(user, "LIST USERS") == [("nobody", False, "ALL")]


def test_generated_names_and_passwords_log_in(root, log_in):
    made = root.execute(
        "CREATE GENERATED ROLE WITH GENERATED PASSWORD AND LOGIN = true AND OPTIONS = {'name_prefix': 'app_'}"
    ).one()
    name = made.generated_role_name
    assert re.fullmatch("app_[0-9a-f]{32}", name)
    own = log_in(name, password=made.generated_password)
    changed = own.execute(own.prepare(f"ALTER USER {name} WITH GENERATED PASSWORD")).one().generated_password
    assert changed != made.generated_password and rows(log_in(name, password=changed), "LIST USERS") == [(name, False, "ALL")]
    assert rows(root, f"CREATE ROLE IF NOT EXISTS {name} WITH GENERATED PASSWORD") == []
    refuse(root, f"ALTER ROLE {name} WITH GENERATED PASSWORD AND PASSWORD = 'other'", error=SyntaxException, words="Multiple")
    refuse(root, "CREATE GENERATED ROLE WITH OPTIONS = {'name_size': 9}", error=InvalidRequest, words="from 10 to 32")
    assert "secret" not in refuse(root, "CREATE GENERATED ROLE WITH OPTIONS = {} AND PASSWORD = secret", error=SyntaxException)
    assert (name,) not in rows(root, "LIST SUPERUSERS")
    root.execute(f"GRANT cassandra TO {name}")
    assert {(name,), ("cassandra",)} <= set(rows(root, "LIST SUPERUSERS"))
    root.execute(f"DROP ROLE {name}")


def test_every_kind_is_refused_without_a_login(secured, root):
    def ask(connection, opcode, body):
        connection.sendall(struct.pack(">BBhBi", 4, 0, 1, opcode, len(body)) + body)
        reader = connection.makefile("rb")
        *_, answer, size = struct.unpack(">BBhBi", reader.read(9))
        return answer, reader.read(size)

    for statement in [*REFUSED.values(), *OPEN.values()]:
        with secured.raw() as connection:
            assert ask(connection, 1, b"\0\1\0\x0bCQL_VERSION\0\x053.0.0")[0] == 3
            answer, body = ask(connection, 7, struct.pack(">i", len(statement)) + statement.encode() + b"\0\1\0")
            assert answer == 0 and struct.unpack(">i", body[:4])[0] in (UNAUTHORIZED, 0x000A), statement
    assert rows(root, "SELECT * FROM k.t WHERE p = 1") == []


def test_a_transaction_needs_select_and_unmask_for_what_it_reads(root, user):
    copy = "BEGIN TRANSACTION LET r = (SELECT v FROM k.x WHERE p = 1); UPDATE k.x SET v = r.v WHERE p = 2; COMMIT TRANSACTION"
    root.execute("GRANT MODIFY ON k.x TO nobody")
    user.execute(REFUSED["transaction"])
    refuse(user, copy, words="no SELECT permission on <table k.x>")
    root.execute("GRANT SELECT ON k.x TO nobody")
    user.execute(copy)
    root.execute("ALTER TABLE k.x ALTER v MASKED WITH DEFAULT")
    refuse(user, copy, words="no UNMASK permission on <table k.x>")
    root.execute("ALTER TABLE k.x ALTER v DROP MASKED")


def test_prepared_statements_follow_grants_and_are_not_shared_with_permissions(root, user):
    for permission, text in [("SELECT", "SELECT v FROM k.u WHERE p = ?"), ("MODIFY", "INSERT INTO k.u (p, v) VALUES (?, 1)")]:
        root.execute(root.prepare(text), [1])
        statement = user.prepare(text)
        for _ in range(3):
            refuse(user, statement, [1], words=f"User nobody has no {permission} permission on <table k.u>")
        root.execute(f"GRANT {permission} ON KEYSPACE k TO nobody")
        for _ in range(3):
            user.execute(statement, [1])
        root.execute(f"REVOKE {permission} ON KEYSPACE k FROM nobody")
        for _ in range(3):
            refuse(user, statement, [1])


def test_batches_conditions_and_pages_are_checked(root, user):
    root.execute("GRANT MODIFY ON k.u TO nobody")
    batch = BatchStatement()
    batch.add("INSERT INTO k.u (p) VALUES (50)")
    batch.add(user.prepare("INSERT INTO k.t (p) VALUES (?)"), [50])
    refuse(user, batch)
    assert rows(root, "SELECT * FROM k.u WHERE p = 50") == []
    refuse(user, "INSERT INTO k.u (p) VALUES (1) IF NOT EXISTS", words="SELECT")
    refuse(user, "BEGIN BATCH UPDATE k.u SET v = 2 WHERE p = 1 IF v = 9 APPLY BATCH", words="SELECT")
    root.execute("GRANT SELECT ON k.u TO nobody")
    for key in (60, 61, 62):
        assert user.execute(f"INSERT INTO k.u (p) VALUES ({key}) IF NOT EXISTS").was_applied
    pages = user.execute(SimpleStatement("SELECT * FROM k.u", fetch_size=1))
    root.execute("REVOKE SELECT ON k.u FROM nobody")
    with pytest.raises(Unauthorized):
        pages.fetch_next_page()


def test_views_and_system_tables_need_select(root, user):
    for table, resource in [
        ("k.mv", "k.t"),
        ("system_auth.roles", "KEYSPACE system_auth"),
        ("system_traces.sessions", "system_traces.sessions"),
        ("system_views.sstable_tasks", "KEYSPACE system_views"),
        ("system.batches", "system.batches"),
    ]:
        refuse(user, f"SELECT * FROM {table}")
        root.execute(f"GRANT SELECT ON {resource} TO nobody")
        user.execute(f"SELECT * FROM {table}")
    role, can_login, is_superuser, _, hashed = user.execute("SELECT * FROM system_auth.roles WHERE role = 'nobody'").one()
    assert (role, can_login, is_superuser) == ("nobody", True, False) and hashed.startswith("SCRAM-SHA-256$")
    refuse(root, "UPDATE system_auth.roles SET is_superuser = true WHERE role = 'nobody'", words="use GRANT")


def test_inheritance_and_listings(root, user):
    for statement in ["CREATE ROLE staff", "CREATE ROLE team WITH OPTIONS = {'max_requests_per_second': 50}"]:
        root.execute(statement)
    for statement in ["staff TO team", "team TO nobody", "SELECT ON KEYSPACE k TO staff", "MODIFY ON k.u TO nobody"]:
        root.execute(f"GRANT {statement}")
    user.execute("SELECT * FROM k.t")
    refuse(root, "GRANT nobody TO staff", error=InvalidRequest, words="nobody is a member of staff")
    refuse(root, "GRANT CREATE ON k.t TO staff", error=SyntaxException, words="does not support")
    refuse(root, "GRANT SELECT ON k.missing TO staff", error=InvalidRequest, words="doesn't exist")
    assert [row.role for row in user.execute("LIST ROLES")] == ["nobody", "staff", "team"]
    assert rows(root, "LIST ROLES OF nobody NORECURSIVE")[1:] == [("team", False, False, {"max_requests_per_second": "50"}, "ALL")]
    granted = [("nobody", "nobody", "<table k.u>", "MODIFY"), ("staff", "staff", "<keyspace k>", "SELECT")]
    assert rows(user, "LIST ALL PERMISSIONS ON k.u OF nobody") == granted
    assert rows(user, "LIST ALL PERMISSIONS OF nobody NORECURSIVE") == granted[:1]
    assert rows(root, "SELECT member FROM system_auth.role_members WHERE role = 'team'") == [("nobody",)]
    root.execute("DROP ROLE team")
    root.execute("CREATE ROLE team WITH SUPERUSER = true")
    refuse(user, "SELECT * FROM k.t")


def test_a_role_cannot_raise_itself(root, user, log_in):
    for statement in ["CREATE ON ALL ROLES", "ALTER ON ROLE nobody", "AUTHORIZE ON k.t"]:
        root.execute(f"GRANT {statement} TO nobody")
    for statement in [
        "CREATE ROLE boss WITH SUPERUSER = true",
        "ALTER ROLE nobody WITH SUPERUSER = true",
        "ALTER ROLE nobody WITH OPTIONS = {}",
        "GRANT SELECT ON k.t TO nobody",
    ]:
        refuse(user, statement)
    refuse(root, "ALTER ROLE cassandra WITH SUPERUSER = false")
    refuse(root, "ALTER ROLE cassandra WITH LOGIN = false")
    refuse(root, "DROP ROLE cassandra", error=InvalidRequest)
    user.execute("ALTER ROLE nobody WITH PASSWORD = 'it''s nëw'")
    log_in("nobody", password="it's nëw")
    with pytest.raises(NoHostAvailable):
        log_in("nobody")


def test_the_creator_owns_a_table_until_it_is_dropped(root, user):
    root.execute("GRANT CREATE ON KEYSPACE k TO nobody")
    user.execute("CREATE TABLE IF NOT EXISTS k.u (p int PRIMARY KEY)")
    refuse(user, "SELECT * FROM k.u")
    for statement in ["CREATE TABLE k.own (p int PRIMARY KEY)", "TRUNCATE k.own", "SELECT * FROM k.own", "DROP TABLE k.own"]:
        user.execute(statement)
    root.execute("CREATE TABLE k.own (p int PRIMARY KEY)")
    refuse(user, "SELECT * FROM k.own")


def test_a_session_does_not_pass_to_a_new_role_of_its_name(root, user):
    root.execute("DROP ROLE nobody")
    root.execute("CREATE ROLE nobody WITH LOGIN = true AND SUPERUSER = true")
    refuse(user, "SELECT * FROM system.local", words="was dropped")


def test_a_role_reads_its_own_traces_only(root, user):
    own, other = (session.execute("SELECT key FROM system.local", trace=True).get_query_trace() for session in (user, root))
    assert own.parameters["query"] == "SELECT key FROM system.local" and own.events
    for table in ("sessions", "events"):
        by_id = user.prepare(f"SELECT * FROM system_traces.{table} WHERE session_id = ?")
        assert user.execute(by_id, [own.trace_id]).one()
        refuse(user, by_id, [other.trace_id])
        refuse(user, f"SELECT * FROM system_traces.{table} WHERE session_id IN ({own.trace_id}, {other.trace_id})")
        refuse(user, f"SELECT * FROM system_traces.{table} WHERE token(session_id) >= token({own.trace_id})")


def test_passwords_show_nowhere_and_changes_are_audited(secured, root, user):
    trace = root.execute("CREATE ROLE traced WITH PASSWORD = 'hunter2' AND LOGIN = true", trace=True).get_query_trace()
    assert trace.parameters["query"] == "CREATE ROLE traced *******"
    root.execute(root.prepare("ALTER USER traced WITH PASSWORD $$hunter2$$"), trace=True)
    for password in ["'hunter2'", "= hunter2", '= "hunter2"', "= 2hunter2", "= 'it's hunter2'"]:
        with pytest.raises(SyntaxException) as refusal:
            root.execute(f"ALTER ROLE traced WITH PASSWORD {password}", trace=True)
        assert "hunter2" not in str(refusal.value)
    assert "hunter2" not in refuse(root, "ALTER ROLE traced WITH HASHED PASSWORD = 'hunter2'", error=InvalidRequest)
    refuse(user, "DROP TABLE k.u")
    refuse(root, "DROP KEYSPACE system_auth")
    refuse(root, "DELETE FROM system_auth.roles WHERE role = 'nobody'")
    wanted = {
        ("schema_change", "cassandra", "CREATE TABLE", "<table k.u>"),
        ("role_change", "cassandra", "CREATE ROLE", "<role traced> WITH PASSWORD AND LOGIN = true"),
        ("refusal", "nobody", "DROP TABLE", None),
        ("refusal", "cassandra", "DROP KEYSPACE", None),
        ("refusal", "cassandra", "QUERY", None),
    }
    end = time.monotonic() + 30
    while True:
        lines = [json.loads(line) for path in (secured.data / "audit").iterdir() for line in path.read_text().split("\n")[:-1]]
        if wanted <= {(line["event"], line.get("user"), line["action"], line.get("resource")) for line in lines}:
            break
        assert time.monotonic() < end, lines
        time.sleep(0.05)
    assert "hunter2" not in str([rows(root, f"SELECT * FROM system_traces.{table}") for table in ("sessions", "events")])
    assert not [path for path in secured.folder.rglob("*") if path.is_file() and b"hunter2" in path.read_bytes()]


def test_roles_made_with_logins_off_survive_kills_and_apply_later(fresh_node):
    fresh_node.start()
    with Logins(fresh_node.port) as log_in:
        session = log_in("anybody")
        session.execute(f"CREATE KEYSPACE demo {REPLICATION}")
        session.execute("CREATE TABLE demo.t (p int PRIMARY KEY)")
        session.execute("CREATE ROLE IF NOT EXISTS shop WITH PASSWORD = 'shop-password' AND LOGIN = true")
        assert "not enforced" in session.execute("GRANT SELECT ON KEYSPACE demo TO shop").response_future.warnings[0]
        assert rows(session, "SELECT role FROM system_auth.roles") == [("shop",)]
    fresh_node.kill()
    fresh_node.start(settings(fresh_node.folder, "AllowAllAuthorizer"))
    with Logins(fresh_node.port) as log_in:
        session = log_in("shop")
        session.execute("INSERT INTO demo.t (p) VALUES (1)")
        refuse(session, "CREATE ROLE boss WITH SUPERUSER = true")
        refuse(session, "GRANT ALL ON KEYSPACE demo TO shop", error=InvalidRequest, words="AllowAllAuthorizer")
    fresh_node.kill()
    fresh_node.start(settings(fresh_node.folder))
    with Logins(fresh_node.port) as log_in:
        session = log_in("shop")
        assert rows(session, "SELECT * FROM demo.t") == [(1,)]
        refuse(session, "INSERT INTO demo.t (p) VALUES (2)")


def test_a_cluster_agrees_on_roles_at_once(tmp_path):
    (tmp_path / "tholos.yaml").write_text(settings(tmp_path))
    nodes = Nodes(tmp_path / "cluster", net="127.0.93")
    try:
        nodes.run("up", 2, "--shards", "1", "--config", tmp_path / "tholos.yaml")
        with Logins(9042) as log_in, concurrent.futures.ThreadPoolExecutor(2) as pool:
            roots = [log_in("cassandra", f"{nodes.net}.{number}") for number in (1, 2)]
            for statement in [f"KEYSPACE k {REPLICATION}", "TABLE k.t (p int PRIMARY KEY)", "ROLE a", "ROLE b"]:
                roots[0].execute(f"CREATE {statement}")
            create(roots[0], "reader")
            reader = log_in("reader", f"{nodes.net}.2")
            select = reader.prepare("SELECT * FROM k.t WHERE p = ?")
            for _ in range(3):
                roots[0].execute("GRANT SELECT ON k.t TO reader")
                reader.execute(select, [1])
                reader.execute(select, [1])
                roots[0].execute("REVOKE SELECT ON k.t FROM reader")
                refuse(reader, select, [1])

            def together(*statements):
                futures = [pool.submit(root.execute, statement) for root, statement in zip(roots, statements, strict=True)]
                return [future.exception() for future in futures]

            assert together("GRANT ALTER ON k.t TO a", "GRANT DROP ON k.t TO a") == [None, None]
            assert [row.permission for row in roots[1].execute("LIST ALL OF a")] == ["ALTER", "DROP"]
            assert sorted(type(error).__name__ for error in together("GRANT a TO b", "GRANT b TO a")) == [
                "InvalidRequest",
                "NoneType",
            ]
    finally:
        nodes.close()


def test_a_replacement_needs_rights_on_both_tables_and_keeps_the_grants(root, user):
    root.execute("CREATE TABLE k.former (p int PRIMARY KEY)")
    root.execute("CREATE TABLE k.staged (p text PRIMARY KEY)")
    root.execute("INSERT INTO k.staged (p) VALUES ('new')")
    root.execute("GRANT SELECT ON k.former TO nobody")
    refuse(root, "ALTER TABLE k.staged WITH replaces = 't'", error=InvalidRequest, words="materialized view")
    refuse(root, "ALTER TABLE k.staged WITH replaces = 'x'", error=InvalidRequest, words="transactional_mode")
    replace = "ALTER TABLE k.staged WITH replaces = 'former'"
    staged = [f"{permission} ON k.staged" for permission in ("ALTER", "SELECT", "DROP")]
    for grant in [*staged, "CREATE ON KEYSPACE k", "MODIFY ON k.former", "DROP ON k.former"]:
        refuse(user, replace, words=grant.split()[0])
        refuse(user, replace + " AND read_repair_chance = 0", words=grant.split()[0])
        root.execute(f"GRANT {grant} TO nobody")
    user.execute(replace)
    assert rows(user, "SELECT * FROM k.former") == [("new",)]
    user.execute("DROP TABLE k.former")
