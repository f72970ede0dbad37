# SPDX-License-Identifier: Apache-2.0
"""Backups and restores with one node of three missing, and the drivers of a node that misses the other two."""

import json
import subprocess

import pytest
from nodes import Node, connect, wait_for
from pymongo.errors import AutoReconnect, OperationFailure

KEYSPACE = "CREATE KEYSPACE {} WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {}}};"


def run(node, *arguments):
    return subprocess.run([node.binary, *map(str, arguments)], capture_output=True, text=True, check=False)


def cql(node, text):
    done = run(node, "shell", "127.0.0.1", node.cql_port, "--format", "json", "-e", text)
    assert done.returncode == 0, done.stderr
    return done.stdout


def refusal(node, *arguments):
    done = run(node, "admin", "--port", node.admin_port, *arguments)
    assert done.returncode == 1, done.stdout
    return done.stderr


def warnings(node, *arguments):
    return json.loads(node.admin("--json", *arguments))["warnings"]


def wait_for_up(nodes):
    for node in nodes:
        wait_for(lambda node=node: node.admin("status").count("\nUN ") == len(nodes), "all nodes to be up")


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    """Three nodes, with 20 rows in `whole.t` and 20 documents in `shop.items`."""
    settings = {"num_shards": 1, "num_tokens": 4, "auto_repair": "disabled", "write_request_timeout": "10s"}
    members = [Node(tmp_path_factory.mktemp("missing"), **settings) for _ in range(3)]
    try:
        for node in members:
            node.settings["seeds"] = f"127.0.0.1:{members[0].storage_port}"
            node.start()
        wait_for_up(members)
        tables = "CREATE TABLE whole.t (k int PRIMARY KEY); CREATE TABLE single.t (k int PRIMARY KEY); CONSISTENCY ALL;"
        rows = "".join(f"INSERT INTO whole.t (k) VALUES ({key});" for key in range(20))
        cql(members[0], KEYSPACE.format("whole", 3) + KEYSPACE.format("single", 1) + tables + rows)
        with members[0].connect(w=3) as client:
            client.shop.items.insert_many({"_id": key} for key in range(20))
        yield members
    finally:
        for node in members:
            node.kill()


def test_a_majority_is_enough_to_back_up_and_restore(nodes, tmp_path):
    first, _, absent = nodes
    assert warnings(first, "backup", tmp_path / "all") == []
    assert warnings(first, "restore", tmp_path / "all", "whole", "--as", "before") == []
    absent.kill()
    assert "at ALL" in refusal(first, "backup", tmp_path / "strict", "whole", "--consistency", "all")
    [warning] = warnings(first, "backup", tmp_path / "most", "whole", "shop")
    assert "did not answer" in warning
    assert "needs it for a majority" in refusal(first, "restore", tmp_path / "all", "single", "--as", "lost")
    assert "already contains data" in refusal(first, "restore", tmp_path / "most", "whole")
    assert "tholos admin repair copy" in warnings(first, "restore", tmp_path / "most", "whole", "--as", "copy")[-1]
    absent.start()
    wait_for_up(nodes)
    wait_for(lambda: not list((first.data / "hints").rglob("*.*")), "the hints to be delivered")
    for node in nodes[:2]:
        node.kill()
    assert "20" in cql(absent, "CONSISTENCY ONE; SELECT count(*) FROM copy.t")


def test_drivers_prefer_other_nodes_to_one_that_is_cut_off(nodes, node):
    """The shared `node` stands for the healthy side. A node that starts alone is cut off sooner than one that loses its peers."""
    lonely = nodes[0]
    for each in nodes:
        each.kill()
    lonely.start()
    assert "is cut off" in lonely.read_log()
    with (
        connect([lonely, node], localThresholdMS=1000) as either,
        lonely.connect(readPreference="nearest") as only,
    ):

        def round_trip():
            return either.topology_description.server_descriptions()["127.0.0.1", lonely.port].round_trip_time

        wait_for(round_trip, "the driver to know both nodes")
        for _ in range(20):
            either.preferred.items.update_many({}, {"$set": {"a": 1}}, upsert=True)
        either.drop_database("preferred")
        assert len(list(only.shop.items.find())) == 20 and only.admin.command("serverStatus")["ok"]
        # A network error makes such a driver ask its balancer for other connections.
        with lonely.connect(loadBalanced=True) as balanced, pytest.raises(AutoReconnect):
            balanced.shop.items.update_many({}, {"$set": {"a": 1}})
        with pytest.raises(OperationFailure):
            only.shop.items.update_many({}, {"$set": {"a": 1}})
        nodes[1].start()
        lonely.wait_for_output("no longer cut off")
        # That is less than the driver's interval between two checks.
        wait_for(lambda: (round_trip() or 1) < 1, "the driver to come back", seconds=8)
