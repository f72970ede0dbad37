# SPDX-License-Identifier: Apache-2.0
"""A member with a bad disk leaves service, so that default drivers see no error and no old value. Then it returns."""

import contextlib
import json
import signal
import socket
import subprocess
import time
import urllib.error
import urllib.request

import pymongo
import pytest
from cassandra import ConsistencyLevel
from cassandra.cluster import Cluster
from cassandra.query import SimpleStatement
from cql_frames import ONE, QUORUM, Connection
from nodes import PATIENT, ROOT, wait_for


def readiness(node):
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{node.admin_port}/ready", timeout=30) as reply:
            return reply.read().decode().strip()
    except urllib.error.HTTPError as error:
        return error.read().decode().strip()


def is_open(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def out_of_service(node):
    (center,) = json.loads(node.admin("status", "--json"))["data_centers"]
    return [member["out_of_service"] for member in center["nodes"] if "out_of_service" in member]


def unwritable_keyspaces(node):
    """Those for which the console says that writes fail."""
    address = f"http://127.0.0.1:{node.admin_port}/console/api/keyspaces"
    with urllib.request.urlopen(urllib.request.Request(address, b"{}", {"Content-Type": "application/json"}), timeout=60) as reply:
        return [each["name"] for each in json.load(reply)["keyspaces"] if "write_outage" in each]


def failing_disk(tmp_path):
    library = tmp_path / "failing-disk.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, ROOT / "tools/lib/failing-disk.c"], check=True)
    return library


def start(new_node, tmp_path, fault):
    """Returns a replica set of three. Each has the fault while its folder has a file of that name."""
    library = failing_disk(tmp_path)
    nodes = [new_node(num_shards=1, num_tokens=4, auto_repair="disabled", document_replica_set="rs0", **PATIENT) for _ in range(3)]
    for node in nodes:
        node.prefix = ["env", f"LD_PRELOAD={library}", f"{fault}={node.folder / fault}"]
        node.settings["seeds"] = f"127.0.0.1:{nodes[0].storage_port}"
        node.launch()
    for node in nodes:
        node.wait_until_ready()
    wait_for(lambda: all(node.admin("status").count("\nUN ") == 3 for node in nodes), "all nodes to be up")
    return nodes


def order(client):
    with client.start_session() as session:
        session.with_transaction(lambda _: client.k.orders.insert_one({}, session=session))


@pytest.mark.parametrize("fault", ["DISK_FAILS", "DISK_HANGS", "DISK_FULL"])
def test_the_primary_leaves_service_and_returns(new_node, tmp_path, fault):
    nodes = start(new_node, tmp_path, fault)
    with (
        pymongo.MongoClient([f"127.0.0.1:{node.port}" for node in nodes], replicaSet="rs0") as client,
        Cluster(["127.0.0.1"], port=nodes[0].cql_port, connect_timeout=60, control_connection_timeout=60) as driver,
    ):
        session = driver.connect(wait_for_all_pools=True)
        session.default_timeout = 60
        session.execute("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}")
        session.execute("CREATE TABLE k.plans (k int PRIMARY KEY, v int)")
        order(client)
        (bad,) = [node for node in nodes if node.port == client.primary[1]]
        others = [node for node in nodes if node is not bad]
        healthy = Connection(others[0].cql_port, timeout=60)
        (bad.folder / fault).touch()
        healthy.query("INSERT INTO k.plans (k, v) VALUES (0, 0)", QUORUM)
        reason = "disk full" if fault == "DISK_FULL" else "disk failing"
        wait_for(lambda: all(out_of_service(node) == [reason] for node in others), "the peers to know")
        assert readiness(bad).startswith("its disk")
        assert f"Out of service: 127.0.0.1 ({reason})" in bad.admin("status")
        if fault == "DISK_FULL":
            wait_for(lambda: "k" not in unwritable_keyspaces(others[0]), "the console to count two good disks")
            # A client that knows no other node gets the rows of the other replicas.
            healthy.query("UPDATE k.plans SET v = 1 WHERE k = 0", QUORUM)
            assert Connection(bad.cql_port, timeout=60).numbers("SELECT v FROM k.plans WHERE k = 0", ONE) == [1]

        # No node that lacks a definition or a role may serve.
        healthy.query("ALTER TABLE k.plans ADD added int")
        wait_for(lambda: not is_open(bad.cql_port) and not is_open(bad.port), "the ports to close")
        wait_for(lambda: others[0].admin("status").count("\nDN ") == 1, "the status")
        wait_for(lambda: client.primary not in (None, ("127.0.0.1", bad.port)), "another primary")
        for key in range(12):
            session.execute(SimpleStatement(f"UPDATE k.plans SET v = 2 WHERE k = {key}", consistency_level=ConsistencyLevel.QUORUM))
            assert session.execute(f"SELECT v FROM k.plans WHERE k = {key}").one().v == 2
            assert [row.v for row in session.execute("SELECT v FROM k.plans")] == [2] * (key + 1)
        order(client)
        assert client.k.orders.count_documents({}) == 2

        (bad.folder / fault).unlink()
        if fault == "DISK_FAILS":
            bad.kill()
            bad.start()
        wait_for(lambda: readiness(bad) == "ok" and not out_of_service(others[0]), "the return")
        returned = Connection(bad.cql_port, timeout=60)
        wait_for(lambda: returned.numbers("SELECT v FROM k.plans", ONE) == [2] * 12, "the hints")
        with bad.connect(directConnection=True) as direct:
            assert direct.k.orders.count_documents({}) == 2
        if fault == "DISK_FULL":
            for node in nodes:
                (node.folder / fault).touch()
            with pytest.raises(RuntimeError):
                healthy.query("INSERT INTO k.plans (k, v) VALUES (0, 2)", QUORUM)
            wait_for(lambda: all("the disk is full" in node.read_log() for node in nodes), "full disks")
            wait_for(lambda: all(readiness(node) == "ok" for node in nodes), "all nodes to serve")
            wait_for(lambda: "k" in unwritable_keyspaces(bad), "the console to say that writes fail")
            assert returned.numbers("SELECT v FROM k.plans", ONE) == [2] * 12


def write_for(seconds, nodes):
    """Sends a few writes a second through each node, and waits for none of them."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        for node in nodes:
            with contextlib.suppress(OSError, RuntimeError):
                Connection(node.cql_port, timeout=0.1).query("INSERT INTO k.plans (k) VALUES (0)", QUORUM)


def test_equally_slow_disks_and_a_pause_close_no_ports(new_node, tmp_path):
    nodes = start(new_node, tmp_path, "DISK_SLOW")
    readers = [Connection(node.cql_port, timeout=60) for node in nodes]
    readers[0].query("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}")
    readers[0].query("CREATE TABLE k.plans (k int PRIMARY KEY)")
    write_for(1, nodes)
    for node in nodes:
        (node.folder / "DISK_SLOW").touch()
    write_for(15, nodes)
    # Its sync is running, and the other disks are fast again.
    nodes[2].freeze()
    for node in nodes[:2]:
        (node.folder / "DISK_SLOW").unlink()
    time.sleep(12)
    nodes[2].started.send_signal(signal.SIGCONT)
    time.sleep(3)
    assert [reader.numbers("SELECT k FROM k.plans", ONE) for reader in readers] == [[0]] * 3
    assert not any("closes its client ports" in node.read_log() for node in nodes)
    assert "check its disk" not in nodes[2].read_log()


def test_the_console_says_when_a_lone_node_cannot_write(new_node, tmp_path):
    node, fault = new_node(num_shards=1, **PATIENT), tmp_path / "full"
    node.prefix = ["env", f"LD_PRELOAD={failing_disk(tmp_path)}", f"DISK_FULL={fault}"]
    node.launch()
    node.wait_until_ready()
    client = Connection(node.cql_port, timeout=60)
    client.query("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", ONE)
    client.query("CREATE TABLE k.plans (k int PRIMARY KEY)", ONE)
    assert unwritable_keyspaces(node) == []
    fault.touch()
    with pytest.raises(RuntimeError):
        client.query("INSERT INTO k.plans (k) VALUES (0)", ONE)
    wait_for(lambda: "k" in unwritable_keyspaces(node), "the console to say that writes fail")
    fault.unlink()
    wait_for(lambda: unwritable_keyspaces(node) == [], "the console to see the free space")
