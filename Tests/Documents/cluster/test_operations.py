# SPDX-License-Identifier: Apache-2.0
"""Collections under `tholos admin`: table commands, snapshots, repair, hints, and nodes that join and leave."""

import datetime
import json

import pytest
from nodes import wait_for
from pymongo.errors import DuplicateKeyError

ODD_NAMES = ["fs.chunks", "/x/./y z", "ü€\n😀", "n" * 240]
PATIENT = {"num_tokens": 4, "read_request_timeout": "20s", "write_request_timeout": "10s", "cas_contention_timeout": "10s"}


def fill(collection, count=20):
    collection.create_index("a", unique=True)
    collection.insert_many({"_id": n, "a": -n} for n in range(count))


def by_index(collection):
    return [document["_id"] for document in collection.find().sort("a", -1).hint("a_1").batch_size(7)]


def own_copy(node, database):
    """What a node itself has of `c`, if it is a replica of everything."""
    with node.connect(readPreference="nearest") as client:
        return by_index(client[database].c)


def wait_for_up(nodes):
    for node in nodes:
        wait_for(lambda node=node: node.admin("status").count("\nUN ") == len(nodes), f"{len(nodes)} nodes that are up", 120)


def test_odd_names_and_renames_survive_admin_commands_and_a_crash(new_node):
    node = new_node().start()
    with node.connect() as client:
        db = client["my-db€"]
        for name in ODD_NAMES:
            fill(db[name])
            for command in ["flush", "compact", "scrub"]:
                node.admin(command, db.name, name)
            statistics = json.loads(node.admin("--json", "tablestats", f"{db.name}.{name}"))
            assert statistics["keyspaces"][0]["tables"][0]["space_live"] > 0
        db[ODD_NAMES[0]].rename("renamed")
        db.renamed.insert_one({"_id": 20, "a": -20})
    node.kill()
    assert all(len(path.relative_to(node.data).parts) == 4 for path in node.folder.rglob("*.sst") if "snapshots" not in path.parts)
    with node.start().connect() as client:
        assert by_index(client["my-db€"].renamed) == list(range(21))
        assert all(by_index(client["my-db€"][name]) == list(range(20)) for name in ODD_NAMES[1:])


def test_a_snapshot_brings_back_collections_with_their_unique_indexes(node, client):
    db = client["snap-€"]
    for name in ODD_NAMES:
        fill(db[name])
    node.admin("snapshot", "-t", "kept", db.name)
    assert "fs.chunks" in node.admin("listsnapshots")
    client.drop_database(db.name)
    db.create_collection("other")
    node.admin("restoresnapshot", "-t", "kept", db.name)
    for name in ODD_NAMES:
        assert by_index(db[name]) == list(range(20))
        with pytest.raises(DuplicateKeyError):
            db[name].insert_one({"a": -3})
    db[ODD_NAMES[0]].rename("renamed")
    node.admin("restoresnapshot", "-t", "kept", db.name)
    assert sorted(db.list_collection_names()) == sorted(["other", "renamed", *ODD_NAMES[1:]])
    node.admin("clearsnapshot", "-t", "kept", db.name)
    assert "kept" not in node.admin("listsnapshots")
    client.drop_database(db.name)


@pytest.mark.parametrize("means", ["hints", "repair", "read"])
def test_a_node_gets_the_writes_that_it_missed(cluster, means):
    database, (first, _, absent) = f"missed-{means}", cluster
    with first.connect() as client:
        collection = client[database].c
        fill(collection)
        wait_for(lambda: own_copy(absent, database) == list(range(20)), "the last replica to have the documents")
        if means != "hints":
            first.admin("disablehandoff")
        absent.kill()
        # The node is not yet known to be down, so this scan has to replace it.
        assert by_index(collection) == list(range(20))
        wait_for(lambda: "\nDN " in first.admin("status"), "the node to be seen as down")
        collection.delete_many({"_id": {"$lt": 5}})
        collection.update_one({"_id": 5}, {"$set": {"a": -100}})
        collection.insert_one({"_id": 20, "a": -20})
        expected = [*range(6, 21), 5]
        absent.start()
        wait_for_up(cluster)
        first.admin("enablehandoff")
        if means == "hints":
            wait_for(lambda: own_copy(absent, database) == expected, "hints to arrive")
        else:
            assert own_copy(absent, database) == list(range(20))
            if means == "repair":
                absent.admin("repair", database)
            else:
                with absent.connect() as other:
                    assert by_index(other[database].c) == expected
            assert own_copy(absent, database) == expected
        client.drop_database(database)


def test_ttl_and_renames_in_a_cluster(cluster):
    with cluster[0].connect() as client, cluster[1].connect() as other:
        client.expiring.c.insert_many({"t": datetime.datetime(2000 + n % 2 * 500, 1, 1, tzinfo=datetime.UTC)} for n in range(30))
        client.expiring.c.create_index("t", expireAfterSeconds=0)
        client.expiring.c.rename("a.b")
        for seconds in [1, 60]:
            for node in cluster:
                with node.connect() as each:
                    each.admin.command("setParameter", ttlMonitorSleepSecs=seconds)
            wait_for(lambda: other.expiring["a.b"].count_documents({}) == 15, "half of the documents to expire")
        client.drop_database("expiring")


def test_collections_move_to_a_node_that_joins_and_from_one_that_leaves(new_node):
    first, second = new_node(**PATIENT), new_node(**PATIENT)
    first.settings["seeds"] = second.settings["seeds"] = f"127.0.0.1:{first.storage_port}"
    with first.start().connect() as client:
        fill(client["my-db"]["fs/a.b"], 100)
        second.start()
        wait_for_up([first, second])
        assert by_index(client["my-db"]["fs/a.b"]) == list(range(100))
        first.admin("cleanup")
        assert by_index(client["my-db"]["fs/a.b"]) == list(range(100))
    first.admin("decommission")
    first.kill()
    with second.connect() as client:
        collection = client["my-db"]["fs/a.b"]
        assert by_index(collection) == list(range(100))
        with pytest.raises(DuplicateKeyError):
            collection.insert_one({"a": -3})
