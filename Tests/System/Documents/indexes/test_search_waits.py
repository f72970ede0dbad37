# SPDX-License-Identifier: Apache-2.0
"""A search that runs out of time while its index is built says why."""

import random

import pytest
from cql_frames import Connection
from pymongo.errors import ExecutionTimeout
from small_disk import can_mount, on_small_disk

SEARCH = [{"$search": {"text": {"query": "fox", "path": "title"}}}]
SELECT = "SELECT id FROM k.t ORDER BY BM25(body, 'fox') LIMIT 1"
REASON = r"waited for the build of its index, which is \d+% done on this node; the build lacks disk space"


@pytest.mark.skipif(not can_mount(), reason="a small disk needs a mount namespace")
@pytest.mark.measures
def test_a_search_says_that_the_build_of_its_index_lacks_disk_space(new_node):
    first = new_node(num_shards=1).start()
    filler = random.Random(1).randbytes(3 << 20)
    cql = Connection(first.cql_port)
    cql.query("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
    cql.query("CREATE TABLE k.t (id int PRIMARY KEY, body text, filler blob)")
    cql.query(f"INSERT INTO k.t (id, body, filler) VALUES (1, 'fox', 0x{filler.hex()})")
    with first.connect() as client:
        client.shop.films.insert_one({"title": "fox", "filler": filler})
        first.admin("flush")
        cql.query("CREATE CUSTOM INDEX ON k.t (body) USING 'fulltext_index'")
        client.shop.films.create_search_index({"definition": {"mappings": {"dynamic": True}}})
        cql.query(SELECT)
        assert len(list(client.shop.films.aggregate(SEARCH))) == 1
    assert first.terminate() == 0
    for companion in first.data.rglob("*.idx"):
        companion.unlink()
    size = sum(path.stat().st_size for path in first.data.rglob("*") if path.is_file())

    node = on_small_disk(new_node(num_shards=1, disk_reserve="1MiB"), size + (4 << 20), first.data).start()
    cql = Connection(node.cql_port)
    # So many timeouts of another cause would open the statement's circuit breaker.
    for _ in range(8):
        with pytest.raises(RuntimeError, match=REASON):
            cql.query(f"{SELECT} USING TIMEOUT 100ms")
    with node.connect() as client, pytest.raises(ExecutionTimeout, match=REASON):
        client.shop.films.aggregate(SEARCH, maxTimeMS=500)
