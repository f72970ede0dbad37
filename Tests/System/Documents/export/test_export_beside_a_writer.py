# SPDX-License-Identifier: Apache-2.0
"""An export of a collection that exceeds the cache reads its files about once, also beside a writer."""

import concurrent.futures
import json
import random

from command_line import Tools
from nodes import BINARY
from sized_cluster import file_calls


def test_a_writer_does_not_make_an_export_read_by_key(new_node, tmp_path):
    node = new_node(num_shards=1, block_cache_size="1MiB").start()
    chance = random.Random(1)
    tools = Tools(tmp_path, "app", node)
    with node.connect(retryWrites=False) as client, concurrent.futures.ThreadPoolExecutor() as pool:
        client.app.c.insert_many({"_id": n, "text": chance.randbytes(150).hex()} for n in range(20_000))
        node.admin("flush")
        stored = sum(path.stat().st_size for path in node.data.glob("data/app/c-*/*.sst"))
        before = file_calls(node, "rchar")
        export = pool.submit(
            tools.run, [BINARY, "export", *tools.import_place, "--documents", "--page-size", "1024", "app.c", "out.json"]
        )
        while not export.done():
            client.app.c.update_one({"_id": 7}, {"$inc": {"seen": 1}})
            concurrent.futures.wait([export], timeout=0.02)
        export.result()
    assert file_calls(node, "rchar") - before < 4 * stored
    lines = (tmp_path / "out.json").read_text().splitlines()
    assert [int(json.loads(line)["_id"]["$numberInt"]) for line in lines] == list(range(20_000))
