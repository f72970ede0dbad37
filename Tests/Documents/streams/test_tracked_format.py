# SPDX-License-Identifier: Apache-2.0
"""A data folder with a history, a capped collection and a tracked table, as their first formats wrote it. Never regenerate it."""

import pathlib
import tarfile

from cassandra.cluster import Cluster
from nodes import Node

TOKEN = {"_data": "010006639D5C6A29B30000000000000000000000000000000000000000007900"}


def test_the_first_formats_stay_readable_and_writable(tmp_path):
    with tarfile.open(pathlib.Path(__file__).with_name("tracked-1.tar.gz")) as archive:
        archive.extractall(tmp_path)
    node = Node(tmp_path).start()
    try:
        with node.connect() as client, Cluster(["127.0.0.1"], port=node.cql_port, schema_metadata_enabled=False) as driver:
            db = client.shop
            assert [entry["_id"] for entry in db.log.find()] == [7, 8, 1]
            db.log.insert_one({"_id": 0})
            driver.connect().execute("BEGIN TRANSACTION UPDATE shop.stock SET count -= 1 WHERE item = 'tea'; COMMIT TRANSACTION")
            assert [entry["_id"] for entry in db.log.find()] == [8, 1, 0]
            with db.watch(resume_after=TOKEN, full_document="stored") as stream:
                events = [next(stream) for _ in range(9)]
    finally:
        node.kill()
    changes = {}
    for event in events:
        changes.setdefault(event["ns"]["coll"], []).append((event["operationType"], event["documentKey"]["_id"]))
    assert changes["accounts"] == [("update", "ada"), ("update", "bob")]
    assert [event["fullDocument"]["balance"] for event in events[:2]] == [6, 4]
    assert events[0]["txnNumber"] == events[1]["txnNumber"]
    assert sorted(changes["log"]) == [("delete", 7), ("delete", 9), ("insert", 0), ("insert", 1)]
    assert [event["fullDocument"]["count"] for event in events if event["ns"]["coll"] == "stock"] == [5, 3, 2]
