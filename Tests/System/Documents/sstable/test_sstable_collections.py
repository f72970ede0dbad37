# SPDX-License-Identifier: Apache-2.0
"""Collections in the whole-table commands of `tholos sstable`, and their names in `tholos admin`."""

import datetime
import json
import subprocess

import pytest
from bson import Binary, Int64, ObjectId, json_util
from command_line import Tools
from nodes import BINARY

NAME = "a'b\x1b[31m\x9b\u202e\nc"
SHOWN = r"a'b\x1b[31m\x9b\u202e\nc"
IDS = ["bob", -7, Int64(2**60), ObjectId(), Binary(b"\0\1", 128), datetime.datetime.fromisoformat("2020-01-02")]


def tholos(*arguments):
    done = subprocess.run([BINARY, *map(str, arguments)], capture_output=True, timeout=120, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout.decode()


def objects(*arguments):
    return [json_util.loads(line) for line in tholos("sstable", *arguments, "--json").split("\n") if line]


def test_collections_are_merged_queried_and_ranked_beside_a_running_node(new_node):
    node = new_node().start()
    admin = ("admin", "--port", node.admin_port)
    with node.connect() as client:
        collection = client.db[NAME]
        collection.insert_many([{"_id": id} for id in IDS] + [{"_id": "big", "text": "x" * 5000}])
        tholos(*admin, "flush")
        collection.delete_many({"_id": {"$in": IDS}})
        collection.update_one({"_id": "big"}, {"$set": {"text": "y"}})
        tholos(*admin, "flush")
    (folder,) = node.data.glob("data/db/a_b*")
    assert [row["cells"][0]["value"] for row in objects("dump", "--merged", folder)] == [{"_id": "big", "text": "y"}]
    deleted = [row["_id"] for row in objects("dump", "--merged", "--tombstones", "--keys-only", folder)]
    assert len(deleted) == len(IDS) and all(id in deleted for id in IDS)
    assert [json.loads(row["doc"]) for row in objects("query", f'SELECT doc FROM "{NAME}"', folder)] == [
        {"_id": "big", "text": "y"}
    ]
    assert objects("top", folder)[0]["_id"] == "big"
    assert sum(file["tombstones"] for file in objects("why-kept", folder)) >= len(IDS)
    for command in [("sstable", "diagram", folder), (*admin, "tablestats", "db"), (*admin, "tablehistograms", "db")]:
        assert SHOWN in tholos(*command), command
    for options in [("--json",), ("-F", "json")]:
        text = tholos(*admin, "tablestats", *options, "db")
        assert text.isascii() and json.dumps(NAME) in json.dumps(json.loads(text))


def test_reports_speak_of_collections_indexes_and_ids(tmp_path):
    def sstable(*arguments, code=0):
        done = subprocess.run([BINARY, "sstable", *arguments], capture_output=True, text=True, timeout=120, check=False)
        assert done.returncode == code, done.stdout + done.stderr
        return done

    data, key = tmp_path / "db", f"ObjectId('{ObjectId()}')"
    script = f"""use shop
        db.orders.createIndex({{customer: 1, n: -1}}, {{unique: true}})
        db.orders.insertMany([{{_id: {key}, customer: 'ada', n: 7}}, {{_id: 2, customer: 'bob', n: 8}}])
        db.orders.deleteOne({{_id: 2}})"""
    tholos("shell", "--embedded", data, "-e", script)
    for options in [[], ["--merged"]]:
        done = sstable("dump", *options, "--key", key, "--key", "absent", data / "data/shop")
        assert "ada" in done.stdout and "nothing was found for --key absent\n" in done.stderr
    assert 'customer_1_n_-1 on {"customer":1,"n":-1}' in sstable("info", data).stdout
    for command in ["ls", "info", "top", "why-kept", "diagram"]:
        assert "shop.orders (unique index customer_1_n_-1)" in sstable(command, data / "data/shop").stdout, command
    assert 'value="ada", 7' in sstable("top", data / "data/shop").stdout

    (tmp_path / "nb-1-big-Data.db").write_bytes(bytes(200))
    assert "tholos import --format cassandra" in sstable("verify", tmp_path / "nb-1-big-Data.db", code=1).stderr

    def damage(offset):
        copy.write_bytes(intact[:offset] + bytes([intact[offset] ^ 1]) + intact[offset + 1 :])

    # The index block follows the only data block.
    intact, copy = max((file.read_bytes() for file in data.glob("data/shop/orders*/*.sst")), key=len), tmp_path / "1.sst"
    damage(50)
    assert "no rows are lost" not in sstable("verify", copy, code=1).stdout
    block = json.loads(sstable("verify", "--json", copy, code=1).stdout)["problems"][0]
    damage(block["offset"] + block["length"] + 20)
    for command in [["verify"], ["dump"], ["dump", "--merged"], ["query", "SELECT * FROM orders"]]:
        done = sstable(*command, copy, code=1)
        assert "no rows are lost" in done.stdout + done.stderr and ", keys " not in done.stdout + done.stderr


def test_damaged_indexes_snapshots_and_wrapped_sums_are_reported(new_node, tmp_path):
    node = new_node().start()
    tools = Tools(tmp_path, "shop", node)
    tools.query(
        "db.users.createIndex({mail: 1}, {unique: true}); db.users.insertOne({mail: 'a'});"
        "CREATE TABLE t (id int PRIMARY KEY, n int);" + "".join(f"INSERT INTO t (id, n) VALUES ({n}, 2000000000);" for n in (1, 2))
    )
    node.admin("snapshot", "-t", "monday")
    assert node.terminate() == 0

    def sstable(*words, code=0):
        return tools.run([BINARY, "sstable", *words], code=code)

    said = sstable("query", "SELECT sum(n) FROM t", node.data).stderr
    assert "sum(n) overflowed" in said and "partition key" not in said
    assert "monday" in sstable("why-kept", node.data, "t").stderr
    path = next(line.split()[0] for line in sstable("ls", node.data).stdout.splitlines() if "unique index" in line)
    with open(path, "r+b") as file:
        file.seek(50)
        file.write(b"damage")
    assert path in sstable("verify", node.data, "users", code=1).stdout
    sstable("verify", node.data, "t")


@pytest.mark.parametrize("is_embedded", [True, False])
def test_a_deleted_unique_value_is_gone_after_a_stop(new_node, tmp_path, is_embedded):
    node = None if is_embedded else new_node().start()
    tools = Tools(tmp_path, "shop", node)
    tools.query("db.u.createIndex({m: 1}, {unique: true}); db.u.insertMany([{_id: 1, m: 'ann@x'}, {_id: 2, m: 'bob@x'}])")
    tools.query("db.u.deleteOne({_id: 2})")
    assert is_embedded or node.terminate() == 0
    data = tmp_path / "data" if is_embedded else node.data
    (claims,) = data.glob("data/shop/_claims*")
    live = tholos("sstable", "dump", "--merged", claims)
    assert "ann@x" in live and "bob@x" not in live
    assert "if its node crashed" in tools.run([BINARY, "sstable", "why-kept", data, "u"]).stderr


def test_a_collection_is_shown_with_its_hidden_tables_options_and_copies(new_node, tmp_path):
    node = new_node().start()
    tools = Tools(tmp_path, "shop", node)
    tools.query(
        "db.createCollection('users', {insertionOrder: true, validator: {mail: {$type: 'string'}}});"
        "db.users.createIndex({mail: 1}, {unique: true}); db.users.insertOne({mail: 'a'});"
        "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t (id) VALUES (1)"
    )
    node.admin("flush")

    def sstable(command, *options, name="users"):
        return tools.run([BINARY, "sstable", command, *options, node.data, name])

    for command in ["ls", "info", "top", "diagram", "why-kept"]:
        assert "unique index mail_1" in sstable(command).stdout, command
    for words in [["ls", "--json"], ["dump"], ["dump", "--merged"]]:
        done = sstable(*words)
        assert "claims" not in done.stdout and "claims" in done.stderr, words
    assert "insertion order on record id" in sstable("info").stdout
    options, index = (json.loads(line.partition(": ")[2]) for line in sstable("schema").stdout.splitlines()[1:3])
    assert options["validator"] == {"mail": {"$type": "string"}} and options["insertionOrder"]
    assert index["key"] == {"mail": 1} and index["unique"]

    said = sstable("why-kept").stderr
    assert "the commit log has writes to shop.users," in said and "history" not in said
    node.admin("enablehistory", "shop")
    assert sstable("why-kept").stderr.count("the history of shop") == 1
    assert "history" not in sstable("why-kept", name="t").stderr
    assert node.terminate() == 0
    assert "commit log" not in sstable("why-kept").stderr
