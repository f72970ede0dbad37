# SPDX-License-Identifier: Apache-2.0
"""A small table that compaction has cut into several files, as it does a large one."""

import json

from command_line import Tools
from nodes import BINARY


def create(node, keyspace, factor, rows, slice_mib=1):
    """The table is `t`. Its rows have 10 KB, and are not compressed."""
    tools = Tools(node.folder, keyspace, node)
    replication = {"class": "SimpleStrategy", "replication_factor": factor}
    sizes = {"min_sstable_size": f"{slice_mib * 512}KiB", "target_sstable_size": f"{slice_mib}MiB"}
    options = f"compression = {{'enabled': false}} AND compaction = { {'class': 'UnifiedCompactionStrategy', **sizes} }"
    tools.shell("-e", f"CREATE KEYSPACE {keyspace} WITH replication = {replication}")
    tools.query(f"CREATE TABLE t (k int PRIMARY KEY, v text) WITH {options}")
    path = node.folder / "rows.csv"
    path.write_text("k,v\n" + "".join(f"{k},{'x' * 10_000}\n" for k in range(rows)))
    tools.run([BINARY, "import", "--host", f"127.0.0.1:{node.cql_port}", "--fresh", "--consistency", "ALL", f"{keyspace}.t", path])
    node.admin("flush", keyspace)
    node.admin("compact", keyspace)
    return tools


def keys(node, table):
    output = Tools(node.folder, "system", node).shell("--format", "json", "-e", f"CONSISTENCY QUORUM; SELECT k FROM {table}").stdout
    return sorted(json.loads(line)["k"] for line in output.splitlines() if line.startswith("{"))
