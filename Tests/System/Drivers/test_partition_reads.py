# SPDX-License-Identifier: Apache-2.0
"""Reads of one partition on three nodes give the rows of a model, and all or nothing of a batch."""

import random
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from cassandra import ConsistencyLevel
from cassandra.query import SimpleStatement
from cluster_nodes import Nodes

TABLES = {"plain": "", "shared": "s int static, "}


@pytest.fixture(scope="module")
def session(tmp_path_factory):
    nodes = Nodes(tmp_path_factory.mktemp("cluster"), "127.0.174")
    try:
        nodes.run("up", 3, "--shards", "2")
        connected = nodes.connect()
        connected.execute("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}")
        for name, static in TABLES.items():
            connected.execute(f"CREATE TABLE k.{name} (p int, g int, c int, {static}v int, PRIMARY KEY (p, g, c))")
        yield connected
    finally:
        nodes.close()


def run(session, text, level=ConsistencyLevel.QUORUM, **options):
    return [tuple(row) for row in session.execute(SimpleStatement(text, consistency_level=level, **options))]


def batch(session, statements, level=ConsistencyLevel.ALL):
    run(session, f"BEGIN UNLOGGED BATCH {'; '.join(statements)}; APPLY BATCH", level)


@pytest.mark.parametrize("table", TABLES)
def test_the_slices_of_an_in_have_the_rows_of_a_model(session, table):
    draw = random.Random(1)
    keys = [(g, c) for g in range(300) for c in range(draw.choice([0, 1, 1, 6]))]
    batch(session, [f"INSERT INTO k.{table} (p, g, c, v) VALUES (0, {g}, {c}, {g + c})" for g, c in keys])
    batch(session, [f"DELETE FROM k.{table} WHERE p = 0 AND {rest}" for rest in ["g > 20 AND g < 40", "g = 7 AND c > 1"]])
    keys = [(g, c) for g, c in keys if not 20 < g < 40 and not (g == 7 and c > 1)]
    static = (5,) if TABLES[table] else ()
    if static:
        batch(session, [f"UPDATE k.{table} SET s = 5 WHERE p = 0"])
    for _ in range(30):
        groups = draw.sample(range(310), draw.choice([2, 9, 290]))
        rest, passing = draw.choice([("", range(6)), (" AND c > 0", range(1, 6)), (" AND c IN (0, 4)", (0, 4))])
        is_reversed, limit = draw.random() < 0.5, draw.choice([1, 4, 1000])
        wanted = sorted(((g, c, *static) for g, c in keys if g in groups and c in passing), reverse=is_reversed)
        where = f"FROM k.{table} WHERE p = 0 AND g IN ({', '.join(map(str, groups))}){rest}"
        text = f"SELECT g, c{', s' * len(static)} {where}{' ORDER BY g DESC, c DESC' * is_reversed} LIMIT {limit}"
        assert run(session, text, fetch_size=draw.choice([7, 5000])) == wanted[:limit], text
        assert run(session, f"SELECT count(*) {where}") == [(len(wanted),)], where


@pytest.mark.parametrize("table", TABLES)
def test_no_read_has_half_of_a_batch(session, table):
    batch(session, [f"INSERT INTO k.{table} (p, g, c, v) VALUES (1, {g}, 0, 0)" for g in range(400)])
    stop = threading.Event()

    def write():
        count = 0
        while not stop.is_set():
            count += 1
            changes = [f"UPDATE k.{table} SET v = {v} WHERE p = 1 AND g = {g} AND c = 0" for g, v in [(0, count), (399, -count)]]
            batch(session, changes, ConsistencyLevel.QUORUM)

    slices = "AND g IN (0, 1, 2, 3, 4, 5, 6, 7, 8, 399)"
    reads = [("v", slices), ("v", f"{slices} ORDER BY g DESC"), ("v", f"{slices} AND c = 0 ORDER BY g DESC"), ("sum(v)", "")]
    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            for selector, rest in reads * 30:
                for level in [ConsistencyLevel.ONE, ConsistencyLevel.QUORUM]:
                    rows = run(session, f"SELECT {selector} FROM k.{table} WHERE p = 1 {rest}", level)
                    assert sum(v for (v,) in rows) == 0, (selector, rest, level)
        finally:
            stop.set()
        writer.result()
