# SPDX-License-Identifier: Apache-2.0
"""A node whose disk is full gets its space back."""

import random

import pytest
from cql_frames import Connection
from nodes import PATIENT, wait_for
from small_disk import can_mount, fill_and_recover, free_bytes, on_small_disk, take_all_space

pytestmark = pytest.mark.skipif(not can_mount(), reason="a small disk needs a mount namespace")


@pytest.mark.parametrize(("reserve", "percent"), [("auto", 50), ("6MiB", 95)])
def test_deleting_frees_a_disk_whose_files_exceed_its_reserve(new_node, reserve, percent):
    node = on_small_disk(new_node(num_shards=1, disk_reserve=reserve), 48 << 20).start()
    options = "WITH compaction = {'class': 'UnifiedCompactionStrategy', 'min_sstable_size': '8MiB'}"
    found = fill_and_recover(node, percent, 50_000, options)
    assert found.free_afterwards > found.free_when_full + (5 << 20)


def test_a_series_of_drops_needs_no_free_byte(new_node):
    node = on_small_disk(new_node(num_shards=1, auto_snapshot="false", **PATIENT), 64 << 20)
    node.settings["seeds"] = f"127.0.0.1:{node.storage_port}"
    cql = Connection(node.start().cql_port)
    cql.query("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
    # Their records fill more than the last block of each log.
    names = [f"k.{'t' * 40}{number}" for number in range(60)]
    for name in names:
        cql.query(f"CREATE TABLE {name} (id int PRIMARY KEY, body blob)")
    cql.query(f"INSERT INTO {names[-1]} (id, body) VALUES (1, 0x{random.Random(1).randbytes(500_000).hex()})")
    node.admin("flush")
    take_all_space(node)
    assert free_bytes(node) == 0
    for name in names:
        cql.query(f"DROP TABLE {name}")
    wait_for(lambda: free_bytes(node) > 0, "the last table's space")
    assert "cluster log" not in node.read_log()
