# SPDX-License-Identifier: Apache-2.0
"""What drivers, shells and monitoring tools ask a node; sessions; GridFS."""

import json
import random
import socket

import gridfs
import pytest
from nodes import wait_for
from pymongo.errors import CursorNotFound, OperationFailure


def test_driver_sees_a_router_of_version_8(client):
    assert client.is_mongos
    assert client.server_info()["versionArray"] == [8, 0, 0, 0]
    assert client.admin.command("getParameter", featureCompatibilityVersion=1)["featureCompatibilityVersion"] == {"version": "8.0"}


def test_diagnostics_describe_this_node(node, client, db):
    admin = client.admin
    assert admin.command("getCmdLineOpts")["parsed"]["document_port"] == str(node.port)
    assert admin.command("hostInfo")["system"]["hostname"].endswith(f":{node.port}")
    assert admin.command("whatsmyuri")["you"].startswith("127.0.0.1:")
    assert admin.command("connectionStatus", showPrivileges=True)["authInfo"]["authenticatedUserPrivileges"] == []
    with socket.create_connection(("127.0.0.1", node.port)) as connection:
        connection.sendall(bytes(16))
        assert connection.recv(1) == b""
    assert any("length is 0" in json.loads(line)["msg"] for line in admin.command("getLog", "global")["log"])
    assert admin.command("getLog", "startupWarnings")["log"] == []
    commands = admin.command("listCommands")["commands"]
    assert commands["listDatabases"]["adminOnly"]
    assert "mapReduce" not in commands
    db.c.insert_one({})
    assert admin.command("top")["totals"][f"{db.name}.c"]["writeLock"]["count"] > 0


def test_server_status_counts_operations(node, db):
    before = db.command("serverStatus")
    db.c.insert_many([{"a": n} for n in range(5)])
    db.c.find_one()
    db.c.update_many({}, {"$inc": {"a": 1}})
    after = db.command("serverStatus", network=0)
    counted = {name: after["opcounters"][name] - before["opcounters"][name] for name in ("insert", "query", "update", "delete")}
    assert counted == {"insert": 5, "query": 1, "update": 1, "delete": 0}
    assert (after["pid"], "network" in after) == (node.process.pid, False)
    assert after["mem"]["resident"] > 0 < after["connections"]["current"]


@pytest.mark.parametrize(
    ("command", "code", "words"),
    [
        ({"atlasVersion": 1}, 59, "atlasVersion"),
        ({"getParameter": 1, "nothing": 1}, 72, "parameter"),
        ({"getLog": "nothing"}, 96, "nothing"),
        ({"mapReduce": "c"}, 115, "JavaScript"),
        ({"commitTransaction": 1}, 125, "needs a transaction"),
        ({"createRole": "r"}, 115, "CREATE ROLE"),
        ({"killSessions": [{}]}, 40414, "id"),
    ],
)
def test_refusals(client, command, code, words):
    with pytest.raises(OperationFailure, match=words) as failure:
        client.admin.command(command)
    assert failure.value.code == code


def test_killing_a_session_closes_its_cursors_only(client, db):
    db.c.insert_many([{"_id": n} for n in range(10)])
    with client.start_session() as killed, client.start_session() as other:
        cursors = [db.c.find(session=session, batch_size=2) for session in (killed, other)]
        assert [next(cursor) for cursor in cursors] == [{"_id": 0}] * 2
        client.admin.command("killSessions", [killed.session_id])
        with pytest.raises(CursorNotFound):
            list(cursors[0])
        assert len(list(cursors[1])) == 9


def test_causally_consistent_session_reads_its_writes(client, db):
    with client.start_session(causal_consistency=True) as session:
        db.c.insert_one({"_id": 1}, session=session)
        assert db.c.find_one(session=session) == {"_id": 1}


def test_gridfs(db):
    bucket = gridfs.GridFSBucket(db)
    first, second = (random.Random(seed).randbytes(1_500_000) for seed in (1, 2))
    first_id = bucket.upload_from_stream("file", first)
    bucket.upload_from_stream("other", second, metadata={"kind": "noise"})
    stream = bucket.open_download_stream(first_id)
    stream.seek(700_000)
    assert stream.read() == first[700_000:]
    bucket.delete(first_id)
    assert [file.read() for file in bucket.find({"metadata.kind": "noise"})] == [second]
    assert db.fs.chunks.count_documents({}) == 6
    assert db.fs.chunks.index_information()["files_id_1_n_1"]["unique"]


def test_an_application_can_count_its_clients(node, client):
    """FiftyOne deletes all temporary datasets when this count says that it is alone."""

    def count():
        stages = [{"$currentOp": {"allUsers": True}}, {"$match": {"appName": "counted", "command.hello": 1}}]
        return len(list(client.admin.aggregate(stages)))

    with node.connect(appname="counted") as first, node.connect(appname="counted") as second:
        first.admin.command("ping")
        second.admin.command("ping")
        assert count() == 2
    wait_for(lambda: count() == 0, "the connections to close")
