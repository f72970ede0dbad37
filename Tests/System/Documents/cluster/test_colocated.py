# SPDX-License-Identifier: Apache-2.0
"""A colocated keyspace lives on one set of replicas, through everything that moves or restores data."""

import json
import re
import subprocess
from contextlib import ExitStack

import pytest
from nodes import BINARY, PATIENT, Node, output_of, wait_for
from pymongo.errors import OperationFailure

KEYS = list(range(30))
ONE = "replication = {'class': 'NetworkTopologyStrategy', 'datacenter1': 1}"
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
    target = start("target")
    target.admin("restore", tmp_path / "backup")
    assert is_colocated(target, "shop")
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


def test_a_join_reads_each_paxos_state_once(start):
    # Documents leave Paxos states only at this level.
    nodes = [start("0", seeds=None, feature_level=9)]
    nodes += [start(name, seeds=nodes[0], feature_level=9) for name in "12"]
    wait_for(lambda: all(node.admin("status").count("\nUN ") == 3 for node in nodes), "three nodes that are up")
    tenants, size = [f"tenant{number}" for number in range(12)], 4000
    cql(nodes[0], "".join(f"CREATE KEYSPACE {name} WITH {TWO} AND colocated = true;" for name in tenants))
    with nodes[0].connect(retryWrites=False) as client:
        for name in tenants:
            client[name].c.insert_many(({"_id": f"{name}-{key}", "note": "x" * size} for key in KEYS), ordered=False)
    joined = start("3", seeds=nodes[0], feature_level=9)
    gained = len(tenants) - joined.admin("snapshot", *tenants).count("has no rows")
    assert gained > 1
    assert len(rows(joined, "SELECT row_key FROM system.paxos")) == gained * len(KEYS)
    # The documents come in SSTables, so these rows are the states.
    streamed = int(re.search(r"Streaming is complete: .* and (\d+) of rows", joined.read_log())[1])
    assert streamed < 1.5 * gained * len(KEYS) * size


def test_a_node_without_the_rows_says_so(start):
    nodes = [start("0", seeds=None)]
    nodes += [start(name, seeds=nodes[0]) for name in "12"]
    wait_for(lambda: all(node.admin("status").count("\nUN ") == 3 for node in nodes), "three nodes that are up")
    cql(nodes[0], f"CREATE KEYSPACE shop WITH {ONE} AND colocated = true; CREATE TABLE shop.t (k int PRIMARY KEY)")
    [owner] = owners(nodes)
    other = next(node for node in nodes if node is not owner)
    cql(other, "INSERT INTO shop.t (k) VALUES (1); DROP TABLE shop.t")
    with other.connect() as far, owner.connect() as near:
        far.shop.c.insert_many({"n": key} for key in KEYS)
        owner.admin("flush")
        for command, field in [("dbStats", "storageSize"), ("dbStats", "indexSize"), ({"collStats": "c"}, "totalSize")]:
            assert far.shop.command(command)[field] == near.shop.command(command)[field] > 0
        assert next(far.list_databases(filter={"name": "shop"}))["sizeOnDisk"] > 0
    for command, warning in [("repair shop", "no replica"), ("snapshot", "has no rows"), ("listsnapshots", "only other nodes")]:
        assert warning in other.admin(*command.split()) and warning not in owner.admin(*command.split())

    [local] = rows(owner, "SELECT host_id FROM system.local")
    owner.terminate()
    wait_for(lambda: "\nDN " in other.admin("status"), "the node to be down")
    assert "only replica of all or part of shop" in other.admin("removenode", local["host_id"])


def test_rows_that_their_owner_has_are_no_last_copies(start):
    nodes = [start("0", seeds=None)]
    nodes.append(start("1", seeds=nodes[0]))

    def alter(colocated):
        wait_for(lambda: all(node.admin("status").count("\nUN ") == 2 for node in nodes), "two nodes that are up")
        cql(nodes[0], f"ALTER KEYSPACE shop WITH colocated = {colocated}")
        wait_for(lambda: not any("replication change" in node.admin("netstats") for node in nodes), "the change to end")

    cql(nodes[0], f"CREATE KEYSPACE shop WITH {ONE}; CREATE TABLE shop.t (k int PRIMARY KEY)")
    cql(nodes[0], "".join(f"INSERT INTO shop.t (k) VALUES ({key});" for key in KEYS))
    alter("true")
    [former] = set(nodes) - set(owners(nodes))
    # A node that restarts or stalls no longer knows that it has handed its rows over.
    former.terminate()
    former.start()
    alter("false")
    assert "last-copies" not in former.admin("listsnapshots")
    assert sorted(row["k"] for row in rows(former, "SELECT k FROM shop.t")) == KEYS


def test_a_database_with_a_name_from_mongodb_can_be_altered(start):
    node = start("lone")
    for name in ("my-app", "café", "x" * 60):
        with node.connect() as client:
            client[name].c.insert_one({})
        cql(node, f'ALTER KEYSPACE "{name}" WITH {TWO} AND colocated = true')
        assert "'datacenter1': '2'" in cql(node, f'DESCRIBE KEYSPACE "{name}"')
        assert is_colocated(node, f'"{name}"')
