# SPDX-License-Identifier: Apache-2.0
"""The history behind transactions and change streams: its limits, backups, restores and changes of the cluster."""

import contextlib
import json
import os
import pathlib
import socket
import threading
import types
import urllib.request

import pytest
from nodes import Node, wait_for
from pymongo.errors import DuplicateKeyError, OperationFailure

HISTORY_LOST = 286


def statistics(node):
    return json.loads(node.admin("--json", "historystats"))


def history(node, name):
    return next((each for each in statistics(node)["databases"] if each["name"] == name), None)


def token_before_a_write(collection):
    with collection.watch() as stream:
        token = stream.resume_token
        collection.insert_one({})
        stream.next()
    return token


def is_lost(collection, token):
    try:
        with collection.watch(resume_after=token) as stream:
            stream.try_next()
    except OperationFailure as error:
        if error.code != HISTORY_LOST:
            raise
        return True
    return False


def transfer(source, target, amount):
    def move(session):
        source.update_one({"_id": 1}, {"$inc": {"balance": -amount}}, session=session)
        target.update_one({"_id": 1}, {"$inc": {"balance": amount}}, session=session, upsert=True)

    with source.database.client.start_session() as session:
        session.with_transaction(move)


@contextlib.contextmanager
def after_first_table(node, action):
    """A proxy for the node's admin port that calls `action` when a backup has copied its first table."""

    def copy(source, sink):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                sink.sendall(data)

    def serve():
        tables = 0
        with contextlib.suppress(OSError):
            while True:
                with listener.accept()[0] as client, socket.create_connection(("127.0.0.1", node.admin_port)) as server:
                    head = client.recv(65536)
                    if b"backuprows" in head and (tables := tables + 1) == 2:
                        action()
                    server.sendall(head)
                    threading.Thread(target=copy, args=(client, server), daemon=True).start()
                    copy(server, client)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=serve, daemon=True).start()
        yield types.SimpleNamespace(binary=node.binary, admin_port=listener.getsockname()[1])
        listener.shutdown(socket.SHUT_RDWR)


def back_up(node, folder, names, action):
    with after_first_table(node, action) as proxy:
        return json.loads(Node.admin(proxy, "--json", "backup", folder, *names))


def contents(db):
    return {name: list(db[name].find().sort("_id")) for name in db.list_collection_names()}


def test_admin_and_metrics_show_the_history_and_what_is_open(node, client, db):
    db.a.insert_one({"_id": 1})
    assert history(node, db.name) is None
    with db.a.watch(), client.start_session() as session, session.start_transaction():
        db.a.insert_one({"_id": 2}, session=session)
        db.a.insert_one({"_id": 3})
        shown = statistics(node)
        with urllib.request.urlopen(f"http://127.0.0.1:{node.admin_port}/metrics") as answer:
            metrics = dict(line.rsplit(" ", 1) for line in answer.read().decode().splitlines() if line[0] != "#")
    own = next(each for each in shown["databases"] if each["name"] == db.name)
    assert min(shown["open_transactions"], shown["open_change_streams"], own["bytes"]) > 0
    assert min(int(metrics["tholos_transactions_open"]), int(metrics["tholos_change_streams_open"])) > 0
    assert int(metrics[f'tholos_history_bytes{{keyspace="{db.name}"}}']) > 0
    assert int(metrics[f'tholos_history_horizon_seconds{{keyspace="{db.name}"}}']) == own["horizon"] // 1_000_000
    assert db.name in node.admin("historystats")


def test_an_old_history_is_removed_and_so_is_that_of_a_database_without_collections(new_node):
    node = new_node(document_history_retention="1s").start()
    with node.connect() as client:
        things = client.shop.things
        token = token_before_a_write(things)
        things.insert_many({"bytes": os.urandom(10_000)} for _ in range(20))
        assert history(node, "shop")["bytes"] > 200_000
        token_before_a_write(client.gone.things)
        client.gone.things.drop()
        node.admin("flush")
        wait_for(lambda: history(node, "shop")["bytes"] == 0, "the history to be compacted away")
        assert is_lost(things, token)
        assert things.count_documents({}) == 21
        wait_for(lambda: history(node, "gone") is None, "the hidden tables to be dropped")


def test_a_backup_holds_the_transactions_made_while_it_runs_as_a_whole(node, client, db, tmp_path):
    other = client[db.name + "_other"]
    db.a.create_index("mail", unique=True)
    db.a.insert_many([{"_id": 1, "balance": 100}, {"_id": 2, "mail": "x"}])
    transfer(db.a, db.b, 1)
    transfer(db.a, other.c, 2)

    def write():
        transfer(db.a, db.b, 10)
        transfer(db.a, other.c, 20)
        transfer(db.a, db.created_meanwhile, 30)
        db.a.delete_one({"_id": 2})
        db.a.insert_one({"_id": 3, "mail": "x"})

    report = back_up(node, tmp_path / "backup", [db.name, other.name], write)
    assert not [warning for warning in report["warnings"] if "atomic" in warning]
    expected = contents(db), contents(other)
    assert expected[0]["a"][0]["balance"] == 37
    client.drop_database(db)
    client.drop_database(other)
    node.admin("restore", tmp_path / "backup")
    assert (contents(db), contents(other)) == expected
    with pytest.raises(DuplicateKeyError):
        db.a.insert_one({"mail": "x"})
    client.drop_database(other)


def test_a_backup_holds_the_whole_of_a_first_transaction(node, client, db, tmp_path):
    db.a.insert_one({"_id": 1, "balance": 100})
    db.b.insert_one({"_id": 1, "balance": 0})
    back_up(node, tmp_path / "backup", [db.name], lambda: transfer(db.a, db.b, 10))
    client.drop_database(db)
    node.admin("restore", tmp_path / "backup")
    assert [db[name].find_one()["balance"] for name in "ab"] == [90, 10]


def test_a_backup_from_one_replica_warns_and_a_restore_ends_streams(node, db, tmp_path):
    token = token_before_a_write(db.a)
    assert "is not atomic" in node.admin("backup", "--consistency", "one", tmp_path / "backup", db.name)
    assert not is_lost(db.a, token)
    node.admin("restore", "--merge", tmp_path / "backup")
    assert is_lost(db.a, token)
    assert not is_lost(db.a, token_before_a_write(db.a))


def test_a_restored_snapshot_ends_streams(node, db):
    token = token_before_a_write(db.a)
    node.admin("snapshot", "-t", db.name, db.name)
    assert not is_lost(db.a, token)
    node.admin("restoresnapshot", "-t", db.name, db.name)
    assert is_lost(db.a, token)
    assert not is_lost(db.a, token_before_a_write(db.a))


def test_a_backup_of_format_3_is_restored_without_a_history(node, client):
    node.admin("restore", pathlib.Path(__file__).parents[1] / "backups/backup-3")
    assert [client.bank3[name].find_one()["balance"] for name in "ab"] == [89, 11]
    assert history(node, "bank3") is None
    client.drop_database("bank3")


def test_the_largest_document_is_replaced_in_a_database_with_a_history(client, db):
    size = (16 << 20) - 100
    db.a.insert_one({"_id": 1, "bytes": b"a" * size})
    with db.a.watch([{"$project": {"operationType": 1}}]) as stream:
        assert len(db.a.find_one_and_replace({"_id": 1}, {"bytes": b"b" * size})["bytes"]) == size
        assert stream.next()["operationType"] == "replace"


def test_a_history_follows_a_join_and_restarts_when_its_only_replica_is_lost(new_node):
    first, second = (new_node(num_tokens=4, num_shards=1, auto_repair="disabled") for _ in range(2))
    first.settings["seeds"] = second.settings["seeds"] = f"127.0.0.1:{first.storage_port}"
    with first.start().connect() as client:
        things = client.shop.things
        token = token_before_a_write(things)
        things.insert_many({"_id": number} for number in range(20))
        with second.start().connect() as through_second, through_second.shop.things.watch(resume_after=token) as stream:
            ids = [stream.next()["documentKey"]["_id"] for _ in range(21)]
            assert sorted(ids[1:]) == list(range(20))
        lost = json.loads(second.admin("--json", "info"))["id"]
        assert second.terminate() == 0
        wait_for(lambda: "\nDN " in first.admin("status"), "the second node to be down")
        first.admin("removenode", lost)
        assert is_lost(things, token)
        assert not is_lost(things, token_before_a_write(things))
