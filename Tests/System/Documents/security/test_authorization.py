# SPDX-License-Identifier: Apache-2.0
"""Logins, users and permissions on the document port."""

import base64
import hashlib
import hmac
import itertools
import json
import shutil
import socket
import struct
import subprocess
import uuid

import bson
import pytest
from bson import Binary, Int64
from cassandra import InvalidRequest
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import Cluster
from nodes import Node, wait_for
from pymongo.errors import OperationFailure

PASSWORD = "correct horse"
NUMBERS = itertools.count()
WITHOUT_LOGIN = {
    "authenticate", "buildInfo", "connectionStatus", "hello", "isMaster", "listCommands", "ping", "saslContinue", "saslStart",
    "whatsmyuri",
}  # fmt: skip
# These show or change only what belongs to the client.
WITH_ANY_LOGIN = {
    "abortTransaction", "commitTransaction", "endSessions", "isdbgrid", "killSessions", "logout", "refreshSessions", "startSession",
}  # fmt: skip


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    folder = tmp_path_factory.mktemp("secure")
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
        assert secure.terminate() == 0, secure.read_log()
    finally:
        secure.kill()


@pytest.fixture(scope="module")
def client(node):
    with node.connect(username="cassandra", password=PASSWORD) as connected:
        yield connected


@pytest.fixture(scope="module")
def cql(node):
    login = PlainTextAuthProvider("cassandra", PASSWORD)
    with Cluster(["127.0.0.1"], port=node.cql_port, auth_provider=login) as driver, driver.connect() as session:
        yield session


@pytest.fixture
def user(node, db):
    """Creates a user of `db` with roles, and returns `db` as that user sees it. `user.name` is the last one's name."""
    clients = []

    def make(*roles):
        make.name = f"user{next(NUMBERS)}"
        db.command("createUser", make.name, pwd=PASSWORD, roles=list(roles))
        clients.append(node.connect(username=make.name, password=PASSWORD, authSource=db.name))
        return clients[-1][db.name]

    yield make
    for each in clients:
        each.close()


def code(database, *command, **fields):
    """The error code of a command or of its first statement; 0 if it succeeds."""
    try:
        return database.command(*command, **fields).get("writeErrors", [{"code": 0}])[0]["code"]
    except OperationFailure as failure:
        return failure.code


def aggregate(database, *stages, on="open", **options):
    return code(database, "aggregate", on, pipeline=list(stages), cursor={}, **options)


class Wire:
    """One connection without a driver, which would choose sessions and log in by itself."""

    def __init__(self, node):
        self.socket = socket.create_connection(("127.0.0.1", node.port), timeout=60)
        self.file = self.socket.makefile("rb")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.file.close()
        self.socket.close()

    def send(self, database, command):
        body = bson.encode(command | {"$db": database})
        self.socket.sendall(struct.pack("<iiiiIB", 21 + len(body), 1, 0, 2013, 0, 0) + body)
        (length,) = struct.unpack("<i", self.file.read(4))
        return bson.decode(self.file.read(length - 4)[17:])

    def prove(self, database, name, password=PASSWORD):
        """Starts a login, and returns the command that finishes it."""
        first = f"n={name},r=nonce"
        challenge = self.send(database, {"saslStart": 1, "mechanism": "SCRAM-SHA-256", "payload": f"n,,{first}".encode()})
        fields = dict(part.split("=", 1) for part in challenge["payload"].decode().split(","))
        salted = hashlib.pbkdf2_hmac("sha256", password.encode(), base64.b64decode(fields["s"]), int(fields["i"]))
        key = hmac.digest(salted, b"Client Key", "sha256")
        final = f"c=biws,r={fields['r']}"
        signature = hmac.digest(hashlib.sha256(key).digest(), f"{first},{challenge['payload'].decode()},{final}".encode(), "sha256")
        proof = base64.b64encode(bytes(a ^ b for a, b in zip(key, signature, strict=True))).decode()
        return {"saslContinue": 1, "conversationId": 1, "payload": f"{final},p={proof}".encode()}

    def log_in(self, database, name):
        assert self.send(database, self.prove(database, name))["done"] is False
        assert self.send(database, {"saslContinue": 1, "conversationId": 1, "payload": b""})["done"] is True
        return self


def test_every_command_is_refused_without_a_login_or_a_permission(node, client, db, user):
    db.c.insert_many([{"_id": n} for n in range(3)])
    listed = client.admin.command("listCommands")["commands"]
    assert {name for name, entry in listed.items() if not entry["requiresAuth"]} == WITHOUT_LOGIN
    user({"role": "dbOwner", "db": "elsewhere"})
    with Wire(node) as anonymous, Wire(node) as stranger, Wire(node) as owner:
        stranger.log_in(db.name, user.name)
        cursor = owner.log_in("admin", "cassandra").send(db.name, {"find": "c", "batchSize": 1})["cursor"]["id"]
        special = {
            "bulkWrite": {"bulkWrite": 1, "nsInfo": [{"ns": db.c.full_name}], "ops": [{"insert": 0, "document": {}}]},
            "dataSize": {"dataSize": db.c.full_name},
            "splitVector": {"splitVector": db.c.full_name},
            "explain": {"explain": {"find": "c"}},
            "getMore": {"getMore": Int64(cursor), "collection": "c"},
            "killCursors": {"killCursors": "c", "cursors": [Int64(cursor)]},
            "listDatabases": {"listDatabases": 1, "authorizedDatabases": False},
            "renameCollection": {"renameCollection": db.c.full_name, "to": "elsewhere.c"},
        }
        for name in listed.keys() - WITHOUT_LOGIN:
            database = "admin" if listed[name]["adminOnly"] else db.name
            command = special.get(name, {name: "c"})
            refusal = anonymous.send(database, command)
            assert (name, refusal.get("code")) == (name, 13) and "requires authentication" in refusal["errmsg"]
            if name not in WITH_ANY_LOGIN:
                refusal = stranger.send(database, command)
                assert (name, refusal.get("code")) == (name, 13) and "may not" in refusal["errmsg"]
        assert owner.send(db.name, special["getMore"])["cursor"]["nextBatch"] == [{"_id": 1}, {"_id": 2}]


def test_a_transaction_has_the_permissions_of_its_user_and_is_out_of_reach_of_others(client, db, user):
    db.c.insert_one({"_id": 1})
    reader, writer = user("read"), user("readWrite")
    with reader.client.start_session() as session, session.start_transaction():
        assert reader.c.find_one(session=session) == {"_id": 1}
        with pytest.raises(OperationFailure, match="may not"):
            reader.c.insert_one({}, session=session)
    with writer.client.start_session() as session, session.start_transaction():
        writer.c.insert_one({"_id": 2}, session=session)
        reader.client.admin.command("killSessions", [session.session_id])
        assert not reader.client.admin.command({"currentOp": 1, "$ownOps": True, "type": "idleSession"})["inprog"]
    assert list(db.c.find()) == [{"_id": 1}, {"_id": 2}]


def test_the_login_exchange(node, db, user):
    user("read")
    with Wire(node) as wire:
        start = {"saslStart": 1, "mechanism": "SCRAM-SHA-256", "payload": b"n,,n=nobody,r=a", "db": db.name}
        hello = wire.send("admin", {"hello": 1, "saslSupportedMechs": "x.nobody", "speculativeAuthenticate": start})
        assert (hello["saslSupportedMechs"], hello["speculativeAuthenticate"]["done"]) == (["SCRAM-SHA-256"], False)
        old = wire.send(db.name, start | {"mechanism": "PLAIN"})
        assert old["code"] == 334 and "SCRAM-SHA-256" in old["errmsg"]
        assert wire.send(db.name, start | {"payload": b"\xff"})["code"] == 18
        wrong = wire.send(db.name, wire.prove(db.name, user.name, "wrong"))
        assert wrong["code"] == 18 and wrong == wire.send(db.name, wire.prove(db.name, "nobody"))
        proof = wire.prove(db.name, user.name)
        assert wire.send(db.name, {"find": "c"})["code"] == 13
        assert wire.send(db.name, proof)["ok"] == wire.send(db.name, {"find": "c"})["ok"] == 1
        assert wire.send(db.name, {"connectionStatus": 1})["authInfo"] == {
            "authenticatedUsers": [{"user": user.name, "db": db.name}],
            "authenticatedUserRoles": [{"role": "read", "db": db.name}],
        }
        wire.send(db.name, {"logout": 1})
        assert [wire.send(db.name, command)["code"] for command in (proof, {"find": "c"})] == [17, 13]


def test_a_large_message_needs_a_login(node, db):
    with Wire(node) as wire:
        wire.socket.sendall(struct.pack("<iiii", 1 << 20, 1, 0, 2013))
        assert wire.file.read(1) == b""
    db.c.insert_one({"large": "x" * (1 << 20)})


def test_built_in_roles(db, user):
    commands = {
        "find": {"find": "c"},
        "insert": {"insert": "c", "documents": [{}]},
        "index": {"createIndexes": "c", "indexes": [{"key": {"a": 1}, "name": "a"}]},
        "list": {"listCollections": 1},
        "collMod": {"collMod": "c"},
        "bypass": {"insert": "c", "documents": [{}], "bypassDocumentValidation": True},
        "users": {"usersInfo": 1},
        "status": {"serverStatus": 1},
    }
    db.c.insert_one({})
    allowed = {
        "read": {"find", "list"},
        "readWrite": {"find", "insert", "index", "list"},
        "dbAdmin": {"index", "list", "collMod"},
        "dbOwner": commands.keys() - {"status"},
        "root": commands.keys(),
    }
    allowed |= {f"{name}AnyDatabase": allowed[name] for name in ("read", "readWrite", "dbAdmin")}
    own = user()
    for role, names in allowed.items():
        is_global = role == "root" or role.endswith("AnyDatabase")
        db.command("updateUser", user.name, roles=[{"role": role, "db": "admin" if is_global else db.name}])
        assert {name: code(own, command) for name, command in commands.items()} == {n: 0 if n in names else 13 for n in commands}
        assert code(own.client.other, "listCollections") == (0 if is_global else 13)
    db.command("updateUser", user.name, roles=["readWrite"])
    assert (code(own, "drop", "c"), code(own, "dropDatabase")) == (0, 13)


def test_cluster_wide_roles(db, user):
    commands = {
        "find": {"find": "c"},
        "insert": {"insert": "c", "documents": [{}]},
        "delete": {"delete": "c", "deletes": [{"q": {}, "limit": 1}]},
        "sizes": {"aggregate": "c", "pipeline": [{"$collStats": {"storageStats": {}, "latencyStats": {}}}], "cursor": {}},
        "status": {"serverStatus": 1},
    }
    of_admin = {"kill": {"killOp": 1, "op": 0}, "merge": {"_mergeAuthzCollections": 1, "tempUsersCollection": "a.b", "db": ""}}
    db.c.insert_one({})
    own = user()
    for role, names in {
        "clusterMonitor": {"sizes", "status"},
        "clusterAdmin": {"sizes", "status", "kill"},
        "backup": {"find", "sizes", "status"},
        "restore": {"insert", "merge"},
    }.items():
        db.command("updateUser", user.name, roles=[{"role": role, "db": "admin"}])
        codes = {name: code(own.client.admin if name in of_admin else own, each) for name, each in (commands | of_admin).items()}
        assert codes == {name: 0 if name in names else 13 for name in codes}, role
        assert code(own.client.system_auth, "find", "roles") == 13
    restorer, manager = user.name, user({"role": "userAdminAnyDatabase", "db": "admin"})
    assert code(manager, "grantRolesToUser", user.name, roles=[{"role": "restore", "db": "admin"}]) == 13
    assert code(manager, "updateUser", restorer, pwd="p") == 13


def test_a_custom_role_permits_its_actions_only(db, user):
    commands = [
        ({"find"}, {"find": "c"}),
        ({"insert"}, {"insert": "c", "documents": [{}]}),
        ({"update"}, {"update": "c", "updates": [{"q": {}, "u": {}}]}),
        ({"update", "insert"}, {"update": "c", "updates": [{"q": {}, "u": {}, "upsert": True}]}),
        ({"remove"}, {"delete": "c", "deletes": [{"q": {}, "limit": 1}]}),
        ({"find", "update"}, {"findAndModify": "c", "update": {}}),
        ({"find", "remove"}, {"findAndModify": "c", "remove": True}),
        ({"find", "changeStream"}, {"aggregate": "c", "pipeline": [{"$changeStream": {}}], "cursor": {}}),
        ({"createIndex"}, {"createIndexes": "c", "indexes": [{"key": {"a": 1}, "name": "a"}]}),
        ({"dropIndex"}, {"dropIndexes": "c", "index": "*"}),
        ({"collMod"}, {"collMod": "c"}),
    ]
    db.command("createRole", "inner", privileges=[], roles=[])
    db.command("createRole", "outer", privileges=[], roles=["inner"])
    assert code(db, "updateRole", "inner", roles=["outer"]) == 5
    own = user("outer")
    for actions in (["insert"], ["find", "update"], ["insert", "update"], ["createIndex", "find", "remove"]):
        privileges = [{"resource": {"db": db.name, "collection": "c"}, "actions": actions}]
        db.command("updateRole", "inner", privileges=privileges)
        db.c.drop()
        assert [code(own, each) for _, each in commands] == [0 if needed <= set(actions) else 13 for needed, _ in commands]
        bulk = code(own.client.admin, "bulkWrite", ops=[{"delete": 0, "filter": {}}], nsInfo=[{"ns": db.c.full_name}])
        assert (bulk, code(own, "find", "other")) == (0 if "remove" in actions else 13, 13)
    assert db.command("rolesInfo", "outer", showPrivileges=True)["roles"][0]["inheritedPrivileges"] == privileges
    assert code(user("dbOwner"), "grantRolesToUser", user.name, roles=["outer"]) == 13
    db.command("dropRole", "inner")
    assert code(own, "find", "c") == 13


def test_scram_sha_1_is_for_users_who_were_given_it(node, db):
    def logins(password):
        codes = []
        for mechanism in ("SCRAM-SHA-1", "SCRAM-SHA-256", "DEFAULT"):
            with node.connect(username="old", password=password, authSource=db.name, authMechanism=mechanism) as connected:
                codes.append(code(connected[db.name], "find", "c"))
        return codes

    db.command("createUser", "old", pwd="p", roles=["read"], mechanisms=["SCRAM-SHA-1"])
    assert logins("p") == [0, 18, 0]
    db.command("updateUser", "old", pwd="q")
    assert logins("q") == [0, 0, 0]
    db.command("updateUser", "old", mechanisms=["SCRAM-SHA-256"])
    assert logins("q") == [18, 0, 0]
    assert code(db, "updateUser", "old", mechanisms=["SCRAM-SHA-1"]) == 2
    both = ["SCRAM-SHA-1", "SCRAM-SHA-256"]
    db.command("updateUser", "old", mechanisms=both)
    assert logins("q") == [18, 0, 0]
    wait_for(lambda: f"{db.name}.old is stored without SCRAM-SHA-1" in node.read_log(), "the notice")
    db.client.admin.command("updateUser", f"{db.name}.old", pwd="r", mechanisms=both)
    assert logins("r") == [0, 0, 0]


def test_user_commands_and_their_errors(node, db):
    db.command("createUser", "ada", pwd="ﬁrst", roles=["read"], customData={"team": 1})
    db.command("grantRolesToUser", "ada", roles=["dbAdmin", "read", {"role": "read", "db": "x"}])
    db.command("revokeRolesFromUser", "ada", roles=["read"])
    (ada,) = db.command("usersInfo", 1)["users"]
    assert (ada["_id"], ada["customData"], "credentials" in ada) == (f"{db.name}.ada", {"team": 1}, False)
    assert ada["roles"] == [{"role": "dbAdmin", "db": db.name}, {"role": "read", "db": "x"}]
    assert "find" in db.command("rolesInfo", "read", showPrivileges=True)["roles"][0]["privileges"][0]["actions"]
    with node.connect(username="ada", password="first", authSource=db.name) as normalized:
        assert normalized[db.name].command("usersInfo", "ada")["users"] == [ada]
    new = {"createUser": "bob", "pwd": "p", "roles": []}
    for expected, command in [
        (51003, new | {"createUser": "ada"}),
        (31, new | {"roles": ["root"]}),
        (2, new | {"pwd": ""}),
        (2, new | {"mechanisms": ["PLAIN"]}),
        (50692, new | {"pwd": "₹"}),
        (50692, new | {"pwd": "\x07"}),
        (2, {"updateUser": "ada"}),
        (11, {"dropUser": "bob"}),
        (11, {"grantRolesToUser": "bob", "roles": ["read"]}),
    ]:
        assert code(db, command) == expected, command
    assert code(db.client.admin, "dropUser", "cassandra") == 20
    assert code(db.client.admin, "revokeRolesFromUser", "cassandra", roles=["root"]) == 20
    assert db.command("dropAllUsersFromDatabase")["n"] == 1
    assert db.command("usersInfo", "ada")["users"] == []


def test_an_owner_gains_nothing_through_users(client, cql, db, user):
    owner = user("dbOwner", {"role": "dbOwner", "db": "admin"})
    for role, database in [("root", "admin"), ("readAnyDatabase", "admin"), ("read", "other")]:
        roles = [{"role": role, "db": database}]
        assert code(owner, "grantRolesToUser", user.name, roles=roles) == code(owner, "updateUser", user.name, roles=roles) == 13
        assert code(owner, "createUser", "helper", pwd="p", roles=roles) == 13
    owner.command("createUser", "helper", pwd="p", roles=["readWrite"])
    assert code(owner, "updateUser", "helper", pwd="q") == 0
    cql.execute(f'GRANT SELECT ON ALL KEYSPACES TO "{db.name}.helper"')
    assert code(owner, "updateUser", "helper", pwd="r") == code(owner, "dropAllUsersFromDatabase") == 13
    assert code(owner.client.admin, "updateUser", "cassandra", pwd="r") == 13
    assert code(owner.client.admin, "createUser", "cassandra", pwd="r", roles=[]) == 51003
    assert code(owner, "usersInfo", "helper", showCredentials=True) == 13


def test_one_account_serves_both_protocols(node, cql, db, user):
    db.c.insert_one({"_id": 1})
    user("read")
    login = PlainTextAuthProvider(f"{db.name}.{user.name}", PASSWORD)
    with Cluster(["127.0.0.1"], port=node.cql_port, auth_provider=login) as driver, driver.connect() as session:
        assert session.execute(f"SELECT id FROM {db.name}.c").one().id == "1"
    anything = user({"role": "readAnyDatabase", "db": "admin"})
    for keyspace, table in [("system_auth", "roles"), ("system_traces", "sessions"), ("system_views", "clients")]:
        assert code(anything.client[keyspace], "find", table) == 13
        assert db.client[keyspace][table].find_one() is None


def test_pipelines_and_views_read_only_what_was_granted(cql, db, user):
    db.open.insert_one({"_id": 1})
    db.secret.insert_one({"_id": 1, "pin": 1234, "name": "ada"})
    join = {"$lookup": {"from": "secret", "pipeline": [], "as": "all"}}
    db.create_collection("names", viewOn="secret", pipeline=[join, {"$project": {"name": 1}}])
    own = user()
    role = f'"{db.name}.{user.name}"'
    for grant in ["SELECT ON {}.open", "MODIFY ON {}.open", "SELECT ON {}.names"]:
        cql.execute(f"GRANT {grant.format(db.name)} TO {role}")
    assert own.names.find_one() == {"_id": 1, "name": "ada"}
    assert aggregate(own, {"$unionWith": "names"}) == aggregate(own, {"$merge": "open"}) == 0
    graph = {"from": "secret", "startWith": 1, "connectFromField": "a", "connectToField": "_id", "as": "all"}
    for stage in [join, {"$unionWith": "secret"}, {"$graphLookup": graph}]:
        union = {"$unionWith": {"coll": "open", "pipeline": [stage]}}
        nested = {"$facet": {"f": [{"$lookup": {"from": "open", "as": "a", "pipeline": [union]}}]}}
        assert aggregate(own, {"$match": {"none": 1}}, nested) == aggregate(own, stage, on="names") == 13
    for stage in [{"$out": "secret"}, {"$merge": "new"}, {"$merge": {"into": {"db": "other", "coll": "open"}}}]:
        assert aggregate(own, stage) == 13
    assert aggregate(own, {"$merge": "open"}, bypassDocumentValidation=True) == 13
    assert code(own, "explain", {"find": "secret"}) == code(own, "listCollections") == 13
    assert sorted(own.list_collection_names(authorizedCollections=True)) == ["names", "open"]
    assert own.client.list_database_names() == [db.name]
    spaces = [{"ns": db.open.full_name}, {"ns": db.secret.full_name}]
    assert code(own.client.admin, "bulkWrite", nsInfo=spaces, ops=[{"insert": n, "document": {}} for n in (0, 1)]) == 13
    assert db.open.count_documents({}) == 1

    cql.execute(f"GRANT MODIFY ON KEYSPACE {db.name} TO {role}")
    assert code(own, "insert", "new", documents=[{}]) == code(own, "findAndModify", "secret", remove=True) == 13
    assert code(own, "update", "new", updates=[{"q": {}, "u": {}, "upsert": True}]) == 13
    db.command("grantRolesToUser", user.name, roles=["dbAdmin"])
    assert code(own, "insert", "new", documents=[{}]) == code(own, "create", "mine", viewOn="open") == 0
    assert code(own, "create", "v", viewOn="secret") == code(own, "collMod", "names", viewOn="open", pipeline=[join]) == 13
    assert code(own, "collMod", "names", pipeline=[]) == 72
    assert code(own.client.admin, "renameCollection", db.secret.full_name, to=f"{db.name}.moved") == 13


def test_a_writer_replaces_and_moves_collections(client, db, user):
    other = client[db.name + "_other"]
    own = user("readWrite", {"role": "readWrite", "db": other.name})
    own.open.insert_one({"_id": 1})
    assert aggregate(own, {"$out": "copy"}) == 0
    own.client.admin.command("renameCollection", db.copy.full_name, to=other.c.full_name)
    assert other.c.find_one() == {"_id": 1}
    assert code(own.client.admin, "renameCollection", db.open.full_name, to="third.c") == 13
    client.drop_database(other)


def test_a_replaced_collection_keeps_its_grants(cql, db, user):
    db.open.insert_one({"_id": 1})
    db.report.insert_one({"_id": 0})
    own = user()
    for name in ["open", "report"]:
        cql.execute(f'GRANT SELECT ON {db.name}.{name} TO "{db.name}.{user.name}"')
    assert aggregate(db, {"$out": "report"}) == 0
    assert own.report.find_one() == {"_id": 1}
    db.open.rename("report", dropTarget=True)
    assert (code(own, "find", "report"), code(own, "find", "open")) == (0, 13)


def test_explaining_a_write_shows_no_stored_value(cql, db, user):
    db.c.insert_one({"pin": "hidden"})
    cql.execute(f"CREATE TABLE {db.name}.t (id int PRIMARY KEY, pin text)")
    cql.execute(f"INSERT INTO {db.name}.t (id, pin) VALUES (1, 'hidden')")
    own = user()
    cql.execute(f'GRANT MODIFY ON KEYSPACE {db.name} TO "{db.name}.{user.name}"')
    quoting = {"$expr": {"$toInt": "$pin"}}
    for name, message in [("c", "need permission to read"), ("t", "may not read")]:
        for write in [
            {"delete": name, "deletes": [{"q": quoting, "limit": 0}]},
            {"update": name, "updates": [{"q": quoting, "u": {}}]},
        ]:
            with pytest.raises(OperationFailure, match=message) as failure:
                own.command("explain", write)
            assert "hidden" not in str(failure.value)
    cql.execute(f"DROP TABLE {db.name}.t")


def test_running_commands_cannot_be_listed_within_a_facet(db):
    assert aggregate(db, {"$facet": {"f": [{"$currentOp": {}}]}}) == 40600


def test_cql_names_the_role_of_an_admin_user(client, cql):
    client.admin.command("createUser", "ops", pwd=PASSWORD, roles=[])
    with pytest.raises(InvalidRequest, match='is the role "admin.ops"'):
        cql.execute("GRANT SELECT ON ALL MBEANS TO ops")
    client.admin.command("dropUser", "ops")


def test_commands_on_the_node_are_audited(node, client):
    client.admin.command("killOp", op=2**31 - 1)
    client.admin.command("setParameter", ttlMonitorSleepSecs=60)
    client.admin.command("killAllSessions", [])
    client.admin.command("killAllSessionsByPattern", [])

    def actions():
        lines = [json.loads(line) for line in (node.data / "audit" / "audit.jsonl").read_text().split("\n")[:-1]]
        return {e["action"] for e in lines if e["event"] == "admin_command" and e["protocol"] == "documents"}

    wait_for(lambda: actions() == {"killOp", "setParameter", "killAllSessions", "killAllSessionsByPattern"}, "four audit lines")


def test_a_revocation_reaches_open_cursors_and_connections(db, user):
    db.c.insert_many([{"_id": n} for n in range(5)])
    own = user("read")
    cursor = own.c.find(batch_size=1)
    assert [next(cursor), next(cursor)] == [{"_id": 0}, {"_id": 1}]
    db.command("revokeRolesFromUser", user.name, roles=["read"])
    with pytest.raises(OperationFailure, match="may not read"):
        next(cursor)
    db.command("dropUser", user.name)
    db.command("createUser", user.name, pwd="another", roles=["read"])
    assert code(own, "find", "c") == 13


def test_users_do_not_share_a_session(node, db, user):
    db.c.insert_many([{"_id": n, "n": 0} for n in range(3)])
    session = {"lsid": {"id": Binary.from_uuid(uuid.uuid4())}}
    write = {"findAndModify": "c", "update": {"$inc": {"n": 1}}, "new": True, "txnNumber": Int64(1)} | session
    user("readWrite")
    with Wire(node) as first, Wire(node) as second:
        first.log_in("admin", "cassandra")
        second.log_in(db.name, user.name)
        assert [wire.send(db.name, write)["value"]["n"] for wire in (first, second, first, second)] == [1, 2, 1, 2]
        cursor = first.send(db.name, {"find": "c", "batchSize": 1} | session)["cursor"]["id"]
        more = {"getMore": Int64(cursor), "collection": "c", "batchSize": 1} | session
        assert second.send(db.name, more)["code"] == 13
        for command in ({"endSessions": [session["lsid"]]}, {"killSessions": []}):
            assert second.send("admin", command)["ok"] == 1
        assert first.send(db.name, more)["ok"] == 1


def test_refusals_and_changes_are_audited_without_passwords(node, db, user):
    own = user("readWrite")
    own["a\nb"].insert_one({})
    assert code(own, "dropDatabase") == 13
    path = node.data / "audit" / "audit.jsonl"

    def events():
        lines = [json.loads(line) for line in path.read_text().split("\n")[:-1]]
        return [(e["event"], e["action"], e.get("resource")) for e in lines if f"{db.name}.{user.name}" in e.values()]

    wait_for(lambda: ("refusal", "dropDatabase", db.name) in events(), "the refusal in the audit log")
    assert ("role_change", 'createUser ["readWrite"]', f"{db.name}.{user.name}") in events()
    assert ("schema_change", "create", f"{db.name}.a\nb") in events()
    assert PASSWORD not in path.read_text() + node.read_log()


def test_dump_and_restore_as_a_user(node, db, user, tmp_path):
    if not shutil.which("mongodump"):
        pytest.skip("MongoDB's database tools are not installed")
    db.c.insert_many([{"_id": n} for n in range(200)])
    db.c.create_index("a")
    db.create_collection("v", viewOn="c", pipeline=[{"$limit": 2}])
    user("readWrite")
    login = [node.uri, "-u", user.name, "--authenticationDatabase", db.name, f"--archive={tmp_path / 'dump'}"]
    subprocess.run(["mongodump", *login, "--db", db.name], input=PASSWORD + "\n", text=True, check=True)
    db.client.drop_database(db)
    subprocess.run(["mongorestore", *login, "--stopOnError"], input=PASSWORD + "\n", text=True, check=True)
    assert (db.c.count_documents({}), db.v.count_documents({}), len(db.c.index_information())) == (200, 2, 2)


def test_a_change_stream_needs_and_keeps_needing_the_right_to_read(db, user):
    reader = user("read")
    everything = {"$changeStream": {"allChangesForCluster": True}}
    assert aggregate(reader.client.admin, everything, on=1) == 13
    assert aggregate(reader.client.elsewhere, {"$changeStream": {}}, on=1) == 13
    with reader.watch() as stream:
        db.c.insert_one({"_id": 1})
        assert stream.next()["documentKey"] == {"_id": 1}
        db.command("revokeRolesFromUser", user.name, roles=["read"])
        with pytest.raises(OperationFailure, match="not authorized"):
            stream.try_next()


def test_privileges_are_spelled_out(client, db, user):
    def actions(database, resource):
        status = database.command("connectionStatus", showPrivileges=True)["authInfo"]["authenticatedUserPrivileges"]
        [found] = [set(each["actions"]) for each in status if each["resource"] == resource]
        return found

    own = actions(user("read"), {"db": db.name, "collection": ""})
    assert ({"find", "changeStream"} <= own, "insert" in own) == (True, False)
    assert {"find", "changeStream", "createRole"} <= actions(client.admin, {"db": "", "collection": ""})


def test_an_administrator_of_all_users_manages_custom_roles_but_gains_no_root(db, user):
    manager, local = user({"role": "userAdminAnyDatabase", "db": "admin"}), user("userAdmin")
    root = {"role": "root", "db": "admin"}
    db.command("createRole", "mighty", privileges=[], roles=[root])
    for command in [
        {"createRole": "clerk", "privileges": [], "roles": ["read"]},
        {"createUser": "app", "pwd": "p", "roles": ["clerk"]},
        {"updateUser": "app", "pwd": "q"},
        {"updateRole": "clerk", "roles": ["readWrite"]},
    ]:
        assert [code(local, command), code(manager, command)] == [13, 0], command
    for command in [
        {"createRole": "other", "privileges": [], "roles": [root]},
        {"updateRole": "clerk", "roles": ["mighty"]},
        {"updateRole": "mighty", "roles": []},
        {"grantRolesToUser": "app", "roles": ["mighty"]},
        {"dropRole": "mighty"},
    ]:
        assert code(manager, command) == 13, command
    assert code(manager, "dropRole", "clerk") == 0


def test_a_reader_resumes_before_a_database_but_not_after_its_keyspace(cql, db, user):
    watched = user({"role": "readAnyDatabase", "db": "admin"}).c
    with watched.watch() as stream:
        token = stream.resume_token
    with watched.watch(resume_after=token, max_await_time_ms=50) as stream:
        db.c.insert_one({"_id": 1})
        token = wait_for(stream.try_next, "the first write")["_id"]
    cql.execute(f'DROP KEYSPACE "{db.name}"')
    with pytest.raises(OperationFailure, match="cannot resume"):
        watched.watch(resume_after=token)


def test_a_reader_watches_a_missing_database_without_creating_it(cql, db, user):
    with user("read").c.watch(max_await_time_ms=50) as stream:
        assert stream.try_next() is None
        assert db.name not in [row.keyspace_name for row in cql.execute("SELECT keyspace_name FROM system_schema.keyspaces")]
        db.c.insert_one({"_id": 1})
        assert wait_for(stream.try_next, "the first write")["fullDocument"] == {"_id": 1}
