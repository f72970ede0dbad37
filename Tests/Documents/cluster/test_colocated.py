# SPDX-License-Identifier: Apache-2.0
"""A colocated keyspace lives on one set of replicas, through everything that moves or restores data."""

import json
import subprocess
from contextlib import ExitStack

import pytest
from nodes import BINARY, PATIENT, Node, output_of, wait_for
from pymongo.errors import OperationFailure

KEYS = list(range(30))
TWO = "replication = {'class': 'NetworkTopologyStrategy', 'datacenter1': 2}"


def cql(node, statements):
    return output_of(BINARY, "shell", "127.0.0.1", node.cql_port, "--format", "json", "-e", statements)


def rows(node, query):
    return [json.loads(line) for line in cql(node, f"CONSISTENCY ALL; {query}").splitlines() if line.startswith("{")]


def is_colocated(node, keyspace):
    return "AND colocated = true;" in cql(node, f"DESCRIBE KEYSPACE {keyspace}")


def owners(nodes):
    """The nodes that have all of `shop`."""
    status = json.loads(nodes[0].admin("status", "shop", "--json"))["data_centers"][0]["nodes"]
    ids = [each["host_id"] for each in status if each["owns"] == pytest.approx(1)]
    return [node for node in nodes if rows(node, "SELECT host_id FROM system.local")[0]["host_id"] in ids]


def check(node):
    assert sorted(row["k"] for row in rows(node, "SELECT k FROM shop.t")) == KEYS
    wait_for(lambda: sorted(row["k"] for row in rows(node, "SELECT k FROM shop.by_v")) == KEYS, "the view's rows")
    with node.connect() as client:
        assert [each["n"] for each in client.shop.c.find().sort("n")] == KEYS


@pytest.fixture
def start(tmp_path):
    with ExitStack() as stack:

        def started(name, **settings):
            node = Node(tmp_path / name, num_shards=1, num_tokens=4, auto_repair="disabled", **PATIENT, **settings)
            if "seeds" in settings:
                node.settings["seeds"] = f"127.0.0.1:{(settings['seeds'] or node).storage_port}"
            stack.callback(node.kill)
            return node.start()

        yield started


def test_the_setting_is_the_default_for_new_keyspaces(start):
    node = start("lone", colocate_new_keyspaces="true")
    cql(node, f"CREATE KEYSPACE a WITH {TWO}; CREATE KEYSPACE b WITH {TWO} AND colocated = false")
    cql(node, "ALTER KEYSPACE a WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 1}")
    with node.connect() as client:
        for name in ("c", "d", "admin"):
            client[name].c.insert_one({})
        with pytest.raises(OperationFailure, match="colocated = false"):
            client.admin.command("shardCollection", "c.c", key={"_id": "hashed"})
        node.admin("setclustersetting", "colocate_new_keyspaces", "false")
        client.drop_database("d")
        client.d.c.insert_one({})
    node.kill()
    node.start()
    assert [name for name in ("a", "b", "c", "d", "admin") if is_colocated(node, name)] == ["a", "c"]
    assert "colocated" not in cql(node, "SELECT * FROM system_schema.keyspaces")
    assert node.admin("describecluster").count("colocated=true") == 2


def test_tools_and_movements_follow_the_replicas(start, tmp_path):
    nodes = [start("0", seeds=None)]
    nodes += [start(name, seeds=nodes[0]) for name in "12"]
    wait_for(lambda: all(node.admin("status").count("\nUN ") == 3 for node in nodes), "three nodes that are up")
    cql(
        nodes[0],
        f"CREATE KEYSPACE shop WITH {TWO} AND colocated = true; CREATE TABLE shop.t (k int PRIMARY KEY, v int);"
        "CREATE MATERIALIZED VIEW shop.by_v AS SELECT * FROM shop.t WHERE k IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, k)",
    )
    first, second = owners(nodes)
    [other] = [node for node in nodes if node not in (first, second)]
    cql(other, "CONSISTENCY ALL;" + "".join(f"INSERT INTO shop.t (k, v) VALUES ({key}, {-key});" for key in KEYS))
    with other.connect() as client:
        client.shop.c.create_index("n", unique=True)
        client.shop.c.insert_many({"n": key} for key in KEYS)
    for node in nodes:
        node.admin("repair", "--full", "shop")
        node.admin("cleanup")
    check(other)
    assert len(other.admin("getendpoints", "shop", "t", 1).split()) == 2
    query = "SELECT partitions_count FROM system.size_estimates WHERE keyspace_name = 'shop' AND table_name = 't'"
    assert [sum(row["partitions_count"] for row in rows(node, query)) for node in (first, second, other)] == [15, 15, 0]

    output_of(BINARY, "export", "--port", other.cql_port, "--parts", 3, "--format", "ndjson", "shop.t", tmp_path / "parts")
    lines = [line for part in (tmp_path / "parts").glob("part*") for line in part.read_text().splitlines()]
    assert sorted(json.loads(line)["k"] for line in lines) == KEYS

    other.admin("backup", tmp_path / "backup")
    for level in (5, None):
        target = start(f"level-{level}", feature_level=level)
        target.admin("restore", tmp_path / "backup")
        assert is_colocated(target, "shop") == (level is None)
        check(target)
        target.kill()

    # The snapshot is restored onto other replicas than those that took it.
    other.admin("snapshot", "--cluster", "-t", "before", "shop")
    for colocated in ("false", "true"):
        cql(other, f"TRUNCATE shop.t; ALTER KEYSPACE shop WITH colocated = {colocated}")
        wait_for(lambda: not any("replication change" in node.admin("netstats") for node in nodes), "the change to end")
        other.admin("restoresnapshot", "-t", "before", "--replace", "shop")
        check(other)

    leaver = owners(nodes)[0]
    leaver.admin("decommission")
    nodes.remove(leaver)
    check(nodes[0])


def test_a_restore_needs_only_the_replicas_that_a_new_keyspace_gets(start, tmp_path):
    node = start("0", seeds=None)
    others = [start(name, seeds=node) for name in "12"]
    wait_for(lambda: node.admin("status").count("\nUN ") == 3, "three nodes that are up")
    cql(node, f"CREATE KEYSPACE shop WITH {TWO} AND colocated = true; CREATE KEYSPACE spread WITH {TWO}")
    cql(node, "CREATE TABLE shop.t (k int PRIMARY KEY);" + "".join(f"INSERT INTO shop.t (k) VALUES ({key});" for key in KEYS))
    node.admin("backup", tmp_path / "backup")
    # Two replicas of some token stay up.
    kept = owners([node, *others])
    [down] = [each for each in [node, *others] if each not in kept]
    down.kill()
    wait_for(lambda: all("\nDN " in each.admin("status") for each in kept), "the node to be down")
    restore = [BINARY, "admin", "--port", str(kept[0].admin_port), "restore", tmp_path / "backup", "--as", "copy"]
    assert "is down" in subprocess.run([*restore, "spread"], capture_output=True, text=True, check=False).stderr
    output_of(*restore, "shop")
    assert is_colocated(kept[0], "copy") and sorted(row["k"] for row in rows(kept[0], "SELECT k FROM copy.t")) == KEYS


def test_a_database_whose_name_cql_would_not_create_can_be_altered(start):
    node = start("lone")
    for name in ("my-app", "café", "x" * 60):
        with node.connect() as client:
            client[name].c.insert_one({})
        cql(node, f'ALTER KEYSPACE "{name}" WITH {TWO} AND colocated = true')
        assert "'datacenter1': '2'" in cql(node, f'DESCRIBE KEYSPACE "{name}"')
        assert is_colocated(node, f'"{name}"')
