# SPDX-License-Identifier: Apache-2.0
"""Reads that pass over deleted rows, or over the other elements of a collection, give the same answers."""

import pytest
from cassandra import InvalidRequest
from cassandra.query import BatchStatement, BatchType


def write(session, text, rows):
    statement, batch = session.prepare(text), BatchStatement(BatchType.UNLOGGED)
    for row in rows:
        batch.add(statement, row)
    session.execute(batch)


@pytest.mark.parametrize("clause", ["LIMIT 2", "AND v = 1 LIMIT 2 ALLOW FILTERING"])
def test_range_deletions_before_the_first_rows_are_passed_once(session, clause):
    session.execute("CREATE TABLE t (p int, c int, v int, s int static, PRIMARY KEY (p, c))")
    write(session, "INSERT INTO t (p, c, v, s) VALUES (0, ?, 1, 7)", ((c,) for c in range(204)))
    write(session, "DELETE FROM t WHERE p = 0 AND c >= ? AND c <= ?", ((c, c + 1) for c in range(0, 200, 2)))
    select = f"SELECT c, s FROM t WHERE p = 0 {clause}"
    first, second = (session.execute(f"EXPLAIN ANALYZE {select}").one().tombstones for _ in range(2))
    assert first >= 200 and second < 5
    assert list(session.execute(select)) == [(200, 7), (201, 7)]
    session.execute("INSERT INTO t (p, c, v, s) VALUES (0, 50, 1, 8)")
    assert list(session.execute(select)) == [(50, 8), (200, 8)]
    session.execute("DELETE FROM t WHERE p = 0 AND c >= 0")
    for _ in range(2):
        assert list(session.execute(select)) == ([] if "v" in clause else [(None, 8)])


def test_elements_of_a_long_row(node, session):
    session.execute("CREATE TABLE t (p int PRIMARY KEY, m map<int, int>, s set<text>, v int)")
    update = session.prepare("UPDATE t SET m = m + ?, s = s + ?, v = 3 WHERE p = 0")
    session.execute(update, ({i: -i for i in range(-300, 300)}, {f"e{i}" for i in range(300)}))
    node.admin("flush", session.keyspace)
    session.execute("UPDATE t SET m = m - {-300, 5}, s = s + {'e77a'} WHERE p = 0")
    expected = {
        "m[50], m[5], m[999], v": (-50, None, None, 3),
        "m[..-298], m[3..6], s['e77'..'e78']": ({-299: 299, -298: 298}, {3: -3, 4: -4, 6: -6}, {"e77", "e77a", "e78"}),
        "m[-1], collection_count(m), s['e0']": (1, 598, "e0"),
    }
    for selectors, row in expected.items():
        text = f"SELECT {selectors} FROM t WHERE p = 0"
        prepared = session.prepare(text)
        assert [tuple(session.execute(each).one()) for each in (text, prepared, prepared)] == [row] * 3
    assert session.execute("SELECT m[1] FROM t WHERE m CONTAINS -200 ALLOW FILTERING").one() == (-1,)
    assert session.execute(session.prepare("SELECT m[?] FROM t WHERE p = 0"), (7,)).one() == (-7,)
    with pytest.raises(InvalidRequest):
        session.execute("SELECT m[blobAsInt(0x01)] FROM t WHERE p = 0")

    # The row exists by one element, which is neither selected nor at an end.
    session.execute("DELETE s, v FROM t WHERE p = 0")
    remove, select = session.prepare("UPDATE t SET m = m - ? WHERE p = 0"), session.prepare("SELECT m[50] FROM t WHERE p = 0")
    session.execute(remove, (set(range(-300, 300)) - {9},))
    assert [list(session.execute(select)) for _ in range(2)] == [[(None,)]] * 2
    session.execute(remove, ({9},))
    assert list(session.execute(select)) == []
