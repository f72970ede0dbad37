# SPDX-License-Identifier: Apache-2.0
"""Long requests leave their shard to others. The tests count CPU time, which a busy machine does not distort."""

import re
import time
import urllib.request
from pathlib import Path

import pytest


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
        client.db.c.insert_many({"_id": n, "text": "ab" * 2000} for n in range(1000))
        used = {kind: time - before.get(kind, 0) for kind, time in cpu_by_thread(node).items()}
    assert used["long"] + used["compute"] > 2 * used["shard"], used


@pytest.mark.measures
def test_the_metrics_time_turns_without_the_sleep_between_them(new_node):
    node = new_node(num_shards=1).start()

    def turns():
        with urllib.request.urlopen(f"http://127.0.0.1:{node.admin_port}/metrics", timeout=60) as answer:
            found = re.findall(r"^tholos_shard_turn_duration_seconds_(count|sum) (\S+)", answer.read().decode(), re.MULTILINE)
        return {name: float(value) for name, value in found} | {"cpu": cpu_by_thread(node)["shard"] / 1e9}

    with node.connect() as client:
        before = turns()
        for number in range(200):
            client.db.c.insert_one({"_id": number})
        time.sleep(2)
        grown = {name: value - before[name] for name, value in turns().items()}
    assert grown["count"] >= 200
    assert grown["cpu"] / 4 < grown["sum"] < grown["cpu"] + 1.5, grown
