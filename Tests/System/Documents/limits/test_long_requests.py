# SPDX-License-Identifier: Apache-2.0
"""Long requests leave their shard to others. The tests count CPU time, which a busy machine does not distort."""

import re
import urllib.request
from pathlib import Path


def cpu_by_thread(node):
    """Nanoseconds for each kind of thread."""
    times = {}
    for task in Path(f"/proc/{node.process.pid}/task").iterdir():
        kind = (task / "comm").read_text().strip().split("-")[0]
        times[kind] = times.get(kind, 0) + int((task / "schedstat").read_text().split()[0])
    return times


def test_a_large_insert_computes_off_its_shard(new_node):
    node = new_node(num_shards=1).start()
    with node.connect() as client:
        client.db.create_collection("c", validator={"text": {"$regex": "^(a|b)*$"}})
        before = cpu_by_thread(node)
        client.db.c.insert_many({"_id": n, "text": "ab" * 200} for n in range(3000))
        used = {kind: time - before.get(kind, 0) for kind, time in cpu_by_thread(node).items()}
    assert used["long"] + used["compute"] > used["shard"] / 2, used


def test_the_metrics_count_turns(node, db):
    def turns():
        with urllib.request.urlopen(f"http://127.0.0.1:{node.admin_port}/metrics", timeout=60) as answer:
            return int(re.search(r"^tholos_shard_turn_duration_seconds_count (\d+)", answer.read().decode(), re.MULTILINE)[1])

    before = turns()
    for _ in range(50):
        db.command("ping")
    assert turns() >= before + 50
