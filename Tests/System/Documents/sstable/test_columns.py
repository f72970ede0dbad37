# SPDX-License-Identifier: Apache-2.0
"""Which files get the column codec, and what the tools say of them."""

import json

import pytest
from command_line import Tools
from nodes import BINARY, output_of, wait_for

TABLE = "CREATE TABLE t (station int, at timestamp, heat double, note text, PRIMARY KEY (station, at))"
ROWS = 6000


def fill(node, folder, options="", rows=ROWS):
    tools = Tools(folder, "k", node)
    tools.shell("-e", "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
    tools.query(TABLE + options)
    lines = (f"{n % 3},{1_750_000_000_000 + n // 3 * 60_000},{n * 7 % 300 / 10},note {n % 5}\n" for n in range(rows))
    (folder / "t.csv").write_text("station,at,heat,note\n" + "".join(lines))
    tools.run([BINARY, "import", "--host", "127.0.0.1", "--port", str(node.cql_port), "k.t", "t.csv"])
    node.admin("flush")
    return tools


def infos(node, table="t"):
    (folder,) = node.data.glob(f"data/k/{table}-*")
    return [json.loads(output_of(BINARY, "sstable", "info", "--json", path)) for path in folder.glob("*.sst")]


def has_columns(node, table="t"):
    return any(info["columnBlocks"] for info in infos(node, table))


def test_a_compaction_gives_columns_and_the_same_rows(new_node, tmp_path):
    node = new_node(num_shards=1).start()
    tools = fill(node, tmp_path)
    rows = tools.query("SELECT station, at, heat, note, writetime(heat) FROM t")
    node.admin("compact")
    (info,) = infos(node)
    columns = {column["name"]: column for column in info["columnBytes"]}
    assert info["failedColumnBlocks"] == 0 and info["sections"]["rows"] < 6 * ROWS
    assert columns["heat"]["encodings"][0] == "decimals" and columns["at"]["bytes"] < columns["heat"]["bytes"]
    node.kill()
    node.start()
    assert len(rows) == ROWS and tools.query("SELECT station, at, heat, note, writetime(heat) FROM t") == rows


def test_the_default_compression_gives_columns_also_where_it_is_named(new_node, tmp_path):
    node = new_node(num_shards=1).start()
    fill(
        node,
        tmp_path,
        " WITH compression = {'chunk_length_in_kb': '16', 'class': 'org.apache.cassandra.io.compress.LZ4Compressor'}",
    )
    node.admin("compact")
    assert has_columns(node)


@pytest.mark.parametrize("compressor", ["LZ4Compressor', 'lz4_compressor_type': 'fast", "ZstdCompressor"])
def test_a_named_compressor_is_obeyed_also_after_a_restart(new_node, tmp_path, compressor):
    node = new_node(num_shards=1).start()
    fill(node, tmp_path, f" WITH compression = {{'class': '{compressor}'}}")
    node.kill()
    node.start().admin("compact")
    assert not has_columns(node)


def test_the_class_gives_flushes_columns_and_is_described(new_node, tmp_path):
    node = new_node(num_shards=1).start()
    tools = fill(node, tmp_path, " WITH compression = {'class': 'ColumnCompressor'}")
    assert has_columns(node)
    (line,) = [line for line in tools.shell("-e", "DESCRIBE k.t").stdout.splitlines() if "compression" in line]
    assert line.strip() == "AND compression = {'chunk_length_in_kb': '8', 'class': 'ColumnCompressor'}"


def test_a_small_merge_keeps_the_columns_of_its_input(new_node, tmp_path):
    node = new_node(num_shards=1).start()
    tools = fill(node, tmp_path, " WITH compression = {'class': 'ColumnCompressor', 'levels': 'LZ4Compressor,LZ4Compressor'}")
    assert not has_columns(node)
    node.admin("compact")
    for at in range(4):
        tools.query(";".join(f"INSERT INTO t (station, at) VALUES ({station}, {at})" for station in range(20)))
        node.admin("flush")
    wait_for(lambda: len(list(node.data.glob("data/k/t-*/*.sst"))) <= 2, "a merge")
    assert has_columns(node)


def test_a_collection_is_shown_by_its_fields_and_keeps_its_index(new_node):
    node = new_node(num_shards=1).start()
    documents = [{"_id": n, "sensor": {"name": f"s{n % 9}", "heat": n % 70 / 2}, "is_on": n % 4 == 0} for n in range(ROWS)]
    with node.connect() as client:
        client.k.c.create_index("sensor.heat")
        client.k.c.insert_many(documents)
        node.admin("flush")
        node.admin("compact")
        assert {"sensor.name", "sensor.heat"} <= {column["name"] for column in infos(node, "c")[0]["columnBytes"]}
        assert list(client.k.c.find().sort("_id")) == documents
        assert list(client.k.c.find({"sensor.heat": 3.5}).sort("_id")) == documents[7::70]
