# SPDX-License-Identifier: Apache-2.0
"""Collections in the whole-table commands of `tholos sstable`, and their names in `tholos admin`."""

import datetime
import json
import subprocess

from bson import Binary, Int64, ObjectId, json_util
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
