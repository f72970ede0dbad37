# SPDX-License-Identifier: Apache-2.0
"""The console of a node with logins and permissions."""

import json

import pytest
from console import Nodes
from nodes import wait_for

PASSWORD = "pä55 w:rd"


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    folder = tmp_path_factory.mktemp("guarded")
    (folder / "password").touch(0o600)
    (folder / "password").write_text(PASSWORD)
    settings = "authenticator: PasswordAuthenticator\nauthorizer: CassandraAuthorizer\n"
    settings += f"initial_superuser_password_file: {folder}/password\n"
    with Nodes(folder, "127.0.86", [settings]) as running:
        running.root = running.log_in("cassandra", PASSWORD)[1]["token"]
        for statement in [
            "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
            "CREATE TABLE shop.open (id int PRIMARY KEY)",
            "CREATE TABLE shop.secret (id int PRIMARY KEY)",
            "INSERT INTO shop.open (id) VALUES (42)",
            "db.notes.insertMany([{_id: 1}, {_id: 2}])",
            "db.diary.insertOne({_id: 1})",
        ]:
            running.execute(statement, running.root, **({"keyspace": "shop"} if statement.startswith("db.") else {}))
        yield running


def reader(nodes, name, options=""):
    """The token of a new role that may look at the node, and read one table and one collection."""
    nodes.execute(f"CREATE ROLE {name} WITH PASSWORD = '{PASSWORD}' AND LOGIN = true {options}", nodes.root)
    for resource in ["ALL MBEANS", "shop.open", "shop.notes"]:
        nodes.execute(f"GRANT SELECT ON {resource} TO {name}", nodes.root)
    return nodes.log_in(name, PASSWORD)[1]["token"]


def is_audited(nodes, **fields):
    file = nodes.folder / "node1/data/audit/audit.jsonl"
    return wait_for(lambda: any(fields.items() <= json.loads(line).items() for line in file.read_text().split("\n")[:-1]))


def test_the_form_logs_in_and_out(page, nodes):
    reader(nodes, "ada")
    page.open("query")
    page.fill("input[name=user]", "ada")
    page.fill("input[name=password]", "wrong")
    page.click(".login button")
    page.shows(".login .error", "incorrect")
    page.fill("input[name=password]", PASSWORD)
    page.click(".login button")
    page.run("SELECT * FROM open")
    assert page.texts("#result td") == ["42"] and page.texts("#account .user") == ["ada"]
    page.run("SELECT * FROM secret")
    page.shows("#result .error", "no SELECT permission")
    token = page.browser.execute_script("return sessionStorage.token")
    assert nodes.api("status", token)[0] == 200
    page.click("#log-out")
    page.shows(".login")
    assert nodes.api("status", token)[0] == 401
    assert is_audited(nodes, event="login", user="ada", protocol="admin") and is_audited(nodes, event="login_failure", user="ada")


def test_first_rows_obey_the_permissions_and_masks_of_the_role(page, nodes):
    reader(nodes, "clerk")
    nodes.execute("CREATE TABLE shop.members (id int PRIMARY KEY, phone text MASKED WITH mask_inner(0, 2))", nodes.root)
    nodes.execute("INSERT INTO shop.members (id, phone) VALUES (1, '555123')", nodes.root)
    nodes.execute("GRANT SELECT ON shop.members TO clerk", nodes.root)
    page.open("tables/shop/members")
    page.fill("input[name=user]", "clerk")
    page.fill("input[name=password]", PASSWORD)
    page.click(".login button")
    assert page.shows("#result td") == ["1", "****23"]
    for name in ["secret", "diary"]:
        page.open(f"tables/shop/{name}")
        page.shows("#result .error", name)
        assert page.texts("#result td") == []
    page.open("tables")
    page.shows("#keyspaces tr", "shopAvailable1 replica")
    page.click("#log-out")
    page.shows(".login")


def test_every_route_needs_a_session_and_the_permission(nodes):
    token = reader(nodes, "demoted")
    nodes.execute("REVOKE SELECT ON ALL MBEANS FROM demoted", nodes.root)
    for name in ["query", "status", "tasks", "sstables", "toppartitions", "nodestats", "indexstats", "keyspaces", "unknown"]:
        assert [nodes.api(name, each)[0] for each in ["", "guess", token]] == [401, 401, 403], name
    status, answer = nodes.log_in("demoted", PASSWORD)
    assert status == 403 and "GRANT SELECT ON ALL MBEANS" in answer["error"]
    assert nodes.request("POST", "/v1/status", None, {"Authorization": f"Bearer {nodes.root}"}).status == 401


def test_queries_have_the_permissions_of_the_role(nodes):
    token = reader(nodes, "grace")
    assert nodes.execute("db.notes.find()", token, keyspace="shop")["documents"] == [{"_id": 1}, {"_id": 2}]
    for statement in [
        "SELECT * FROM secret",
        "INSERT INTO open (id) VALUES (1)",
        "DROP TABLE open",
        "GRANT ALL ON ALL KEYSPACES TO grace",
        "db.diary.find()",
        "db.notes.deleteMany({})",
        "db.notes.aggregate([{$lookup: {from: 'diary', pipeline: [], as: 'all'}}])",
    ]:
        assert nodes.attempt(statement, token, keyspace="shop")[0] == 403, statement
    page = nodes.execute("db.notes.find().batchSize(1)", nodes.root, keyspace="shop")["next"]
    assert nodes.attempt("db.", token, page=page)[0] == 403
    assert nodes.api("toppartitions", token, keyspace="shop", tables=["secret"], milliseconds="0")[0] == 403
    assert is_audited(nodes, event="refusal", user="grace", protocol="cql")
    assert is_audited(nodes, event="refusal", user="grace", protocol="documents")


def test_only_comments_may_follow_a_document_statement(nodes):
    for rest in ["; db.notes.drop()", "; // first\n.limit(1)"]:
        assert "one statement at a time" in nodes.attempt("db.notes.find()" + rest, nodes.root, keyspace="shop")[1]["error"]
    for rest in [";", " ; ;\r\n", "; // all", "; /* a; b */ ;"]:
        assert nodes.execute("db.notes.find()" + rest, nodes.root, keyspace="shop")["documents"] == [{"_id": 1}, {"_id": 2}]


def test_queries_count_against_the_rate_limit_of_the_role(nodes):
    token = reader(nodes, "hasty", "AND OPTIONS = {'max_requests_per_second': 1}")
    for statement in ["SELECT * FROM open", "db.notes.find()"]:
        assert "hasty" in wait_for(lambda statement=statement: nodes.attempt(statement, token, keyspace="shop")[1].get("error"))


def test_a_session_ends_with_its_password_or_its_role(nodes):
    for name, change in [
        ("one", "ALTER ROLE one WITH PASSWORD = 'new'"),
        ("two", "ALTER ROLE two WITH LOGIN = false"),
        ("three", "DROP ROLE three"),
    ]:
        token = reader(nodes, name)
        assert nodes.api("version", token)[0] == 200
        nodes.execute(change, nodes.root)
        assert nodes.api("version", token)[0] == 401, change
