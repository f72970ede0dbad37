# SPDX-License-Identifier: Apache-2.0
"""A scan that decodes only some columns gives what whole rows give."""

import random
import struct
import time

import pytest
from cql_frames import Connection, query

ROWS = 3000
OTHERS = "c, d, e, f, g"


def pages(cql, text, size):
    """The rows of all pages, with integers for cells."""
    rows, state = [], b""
    while True:
        body = cql.call(query(text, options=struct.pack(">Bi", 14 if state else 6, size) + state))
        flags, width = struct.unpack_from(">ii", body, 4)
        state = body[12 : 16 + int.from_bytes(body[12:16], "big")] if flags & 2 else b""
        offset, cells = 16 + len(state), []
        while offset < len(body):
            (length,) = struct.unpack_from(">i", body, offset)
            offset += 4 + max(length, 0)
            cells.append(None if length < 0 else int.from_bytes(body[offset - length : offset], "big", signed=True))
        assert len(cells) <= size * width
        rows += [cells[start : start + width] for start in range(0, len(cells), width)]
        if not state:
            return rows


def whole_rows(cql):
    """The first four columns of all rows, which are p, k, a and b."""
    return [row[:4] for row in pages(cql, "SELECT * FROM k.t", ROWS)]


def aggregates(cql, *selectors, where=""):
    """They are of type bigint, and end an answer that begins with a warning."""
    body = cql.call(query(f"SELECT {', '.join(selectors)} FROM k.t {where}"))
    return [value for _, value in struct.iter_unpack(">iq", body[-12 * len(selectors) :])]


def check(cql):
    rows = whole_rows(cql)
    values = [b for _, _, _, b in rows if b is not None]
    assert cql.numbers("SELECT p, k FROM k.t") == [number for row in rows for number in row[:2]]
    assert aggregates(cql, "count(*)", "sum(b)", "min(b)", "max(b)") == [len(rows), sum(values), min(values), max(values)]
    assert cql.numbers("SELECT k FROM k.t WHERE a > 40 ALLOW FILTERING") == [k for _, k, a, _ in rows if (a or 0) > 40]
    assert cql.numbers("SELECT k FROM k.t WHERE p = 1 ORDER BY k DESC") == [k for p, k, _, _ in reversed(rows) if p == 1]
    assert cql.numbers("SELECT b FROM k.t WHERE b >= 97 ALLOW FILTERING") == [b for b in values if b >= 97]
    assert pages(cql, "SELECT a, b FROM k.t", 700) == [row[2:] for row in rows]
    assert pages(cql, "SELECT a, b FROM k.t WHERE p = 1 LIMIT 750", 600) == [row[2:] for row in rows if row[0] == 1][:750]
    assert aggregates(cql, "count(b)", where="WHERE a = 7 ALLOW FILTERING") == [sum(a == 7 and b is not None for *_, a, b in rows)]
    return len(rows)


@pytest.mark.parametrize("shards", [1, 2])
def test_narrow_scans_agree_with_whole_rows(new_node, shards):
    node = new_node(num_shards=shards, block_cache_size="1KiB").start()
    cql, pick = Connection(node.cql_port), random.Random(shards)
    cql.query("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
    columns = "p int, k int, a int, b bigint, c int, d int, e int, f int, g text, h set<int>, PRIMARY KEY (p, k)"
    cql.query(f"CREATE TABLE k.t ({columns}) WITH compression = {{'class': 'ColumnCompressor'}}")
    insert = cql.prepare(f"INSERT INTO k.t (p, k, a, b, {OTHERS}) VALUES (?, ?, ?, ?, ?, ?, ?, ?, 'text')")
    rows = ([n % 3, n, pick.randrange(50), pick.randrange(-99, 99), n, n + 1, 7, pick.randrange(9)] for n in range(ROWS))
    assert not any(cql.pipeline(insert, ([v.to_bytes(8 if i == 3 else 4, signed=True) for i, v in enumerate(row)] for row in rows)))
    node.admin("flush")
    assert check(cql) == ROWS

    changes = [
        "UPDATE k.t SET b = 500, h = h + {{1}} WHERE p = {} AND k = {}",
        "UPDATE k.t USING TTL 1 SET a = 45 WHERE p = {} AND k = {}",
        "DELETE a, b FROM k.t WHERE p = {} AND k = {}",
        "DELETE FROM k.t WHERE p = {} AND k = {}",
        "DELETE FROM k.t WHERE p = {0} AND k >= {1} AND k < {1} + 9",
        "UPDATE k.t SET c = 1 WHERE p = {} AND k = {} + 1",
    ]
    for flushes in True, False:
        for n in pick.sample(range(ROWS), 60):
            cql.query(pick.choice(changes).format(n % 3, n))
        if flushes:
            node.admin("flush")
    time.sleep(2)
    check(cql)
    cql.query("ALTER TABLE k.t DROP c")
    count = check(cql)

    # Once its new liveness has expired, such a row exists by cells that no query selects.
    for p, k, *_ in [row for row in whole_rows(cql) if row[1] % 3 == row[0] and row[2] is not None][::50]:
        cql.query(f"INSERT INTO k.t (p, k, a, b) VALUES ({p}, {k}, 1, 1) USING TTL 1")
    time.sleep(2)
    assert check(cql) == count
    node.admin("flush")
    assert aggregates(cql, "count(*)") == [count]
