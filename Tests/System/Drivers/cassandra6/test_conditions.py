# SPDX-License-Identifier: Apache-2.0
"""The conditions, index hints and branches of Cassandra 6."""

import itertools
import random

import pytest
from cassandra import InvalidRequest
from statements import run, wait_for_texts

ROWS = list(itertools.product(range(4), range(4)))


def condition(source):
    """A WHERE over the clustering columns (a, b) that needs no filtering, and the rows that pass it."""
    x, y, z = (source.randrange(-1, 5) for _ in range(3))
    first, second = sorted(source.sample(ROWS, 2))
    return source.choice(
        [
            (f"a != {x}", lambda a, b: a != x),
            (f"a != {x} AND a != {y} AND a > {z}", lambda a, b: a not in (x, y) and a > z),
            (f"a NOT IN ({x}, {y}, {x})", lambda a, b: a not in (x, y)),
            ("a NOT IN ()", lambda a, b: True),
            (f"a IN ({x}, {y}) AND b != {z}", lambda a, b: a in (x, y) and b != z),
            (f"(a, b) != {first}", lambda a, b: (a, b) != first),
            (f"(a, b) NOT IN ({second}, {first}) AND a <= {z}", lambda a, b: (a, b) not in (first, second) and a <= z),
            (f"(a, b) BETWEEN {first} AND {second}", lambda a, b: first <= (a, b) <= second),
        ]
    )


@pytest.mark.parametrize("order", ["a ASC, b ASC", "a DESC, b ASC", "a ASC, b DESC"])
def test_negations_select_and_delete_the_rows_that_they_name(session, order):
    session.execute(f"CREATE TABLE t (p int, a int, b int, PRIMARY KEY (p, a, b)) WITH CLUSTERING ORDER BY ({order})")
    source = random.Random(order)
    for p in range(24):
        session.execute(
            "BEGIN UNLOGGED BATCH " + "".join(f"INSERT INTO t (p, a, b) VALUES ({p}, {a}, {b});" for a, b in ROWS) + "APPLY BATCH"
        )
        text, passes = condition(source)
        query = f"SELECT a, b FROM t WHERE p = {p}"
        assert sorted(map(tuple, session.execute(session.prepare(f"{query} AND {text}")))) == [
            row for row in ROWS if passes(*row)
        ], text
        session.execute(f"DELETE FROM t WHERE p = {p} AND {text}")
        assert sorted(map(tuple, session.execute(query))) == [row for row in ROWS if not passes(*row)], text


def test_null_passes_no_negation(session):
    run(
        session,
        "CREATE TABLE t (p int PRIMARY KEY, n int, tags set<text>, m map<text, int>)",
        "INSERT INTO t (p, n, tags, m) VALUES (1, 1, {'spam'}, {'a': 1})",
        "INSERT INTO t (p, n, tags, m) VALUES (2, 2, {'news'}, {'b': 2})",
        "INSERT INTO t (p) VALUES (3)",
    )
    for text in ["n != 1", "n NOT IN (1)", "tags NOT CONTAINS 'spam'", "m NOT CONTAINS KEY 'a'", "m NOT CONTAINS 1", "m['b'] != 1"]:
        assert [row.p for row in session.execute(f"SELECT p FROM t WHERE {text} ALLOW FILTERING")] == [2], text
        with pytest.raises(InvalidRequest, match="ALLOW FILTERING"):
            session.execute(f"SELECT p FROM t WHERE {text}")
    assert [row.p for row in session.execute(session.prepare("SELECT p FROM t WHERE p NOT IN ? ALLOW FILTERING"), [[1, 3]])] == [2]
    assert [row.p for row in session.execute("SELECT p FROM t WHERE token(p) BETWEEN token(2) AND token(2)")] == [2]


def test_hints_choose_the_indexes(session):
    run(
        session,
        "CREATE TABLE t (p int PRIMARY KEY, a int, b int)",
        "CREATE INDEX by_a ON t (a) USING 'sai'",
        "CREATE INDEX by_b ON t (b) USING 'sai'",
        *(f"INSERT INTO t (p, a, b) VALUES ({p}, {p % 2}, {p % 3})" for p in range(6)),
    )
    query = "SELECT p FROM t WHERE a = 1 AND b = 0"
    for hint in ["WITH included_indexes = {by_b}", "ALLOW FILTERING WITH excluded_indexes = {by_a}"]:
        assert [row.p for row in session.execute(f"{query} {hint}")] == [3]
        steps = [" ".join(map(str, row)) for row in session.execute(f"EXPLAIN {query} {hint}")]
        assert any("by_b" in step for step in steps) and not any("by_a" in step for step in steps), steps
    for statement, message in {
        f"{query} WITH excluded_indexes = {{by_a}}": "ALLOW FILTERING",
        f"{query} WITH included_indexes = {{other}}": "doesn't have an index named other",
        f"{query} WITH included_indexes = {{by_a}} AND excluded_indexes = {{by_a}}": "both included and excluded: by_a",
        "SELECT p FROM t WHERE a = 1 WITH included_indexes = {by_b}": "included indexes with this query: by_b",
    }.items():
        with pytest.raises(InvalidRequest, match=message):
            session.execute(statement)


def test_a_transaction_takes_the_first_branch_that_holds(session):
    session.execute("CREATE TABLE t (k text PRIMARY KEY, n int) WITH transactional_mode = 'full'")
    step = """BEGIN TRANSACTION LET row = (SELECT * FROM t WHERE k = 'a');
        IF row IS NULL THEN INSERT INTO t (k, n) VALUES ('a', 1); INSERT INTO t (k, n) VALUES ('first', 0);
        ELSE IF row.n < 2 THEN UPDATE t SET n += 10 WHERE k = 'a';
        ELSE IF row.n < 20 THEN UPDATE t SET n += 100 WHERE k = 'a'; DELETE FROM t WHERE k = 'first';
        ELSE UPDATE t SET n = 0 WHERE k = 'a'; END IF
        UPDATE t SET n = row.n WHERE k = 'before'; COMMIT TRANSACTION"""
    for expected in [{"a": 1, "first": 0}, {"a": 11, "first": 0, "before": 1}, {"a": 111, "before": 11}, {"a": 0, "before": 111}]:
        session.execute(step)
        assert dict(map(tuple, session.execute("SELECT k, n FROM t"))) == expected


def test_a_write_names_a_negation_beside_an_equality(session):
    session.execute("CREATE TABLE t (p int, c int, v int, PRIMARY KEY (p, c))")
    for verb, column in itertools.product(["DELETE FROM t", "UPDATE t SET v = 1"], "pc"):
        with pytest.raises(InvalidRequest, match=f"{column} cannot be restricted by more than one relation"):
            session.execute(f"{verb} WHERE p = 1 AND c = 1 AND {column} != 2")


def test_views_take_negations_and_conditions_on_elements(session):
    session.execute("CREATE TABLE t (p int, c frozen<set<int>>, m frozen<map<text, int>>, PRIMARY KEY (p, c))")
    views = {
        "p != 1 AND c CONTAINS 7 AND m NOT CONTAINS KEY 'b'": ["2"],
        "p NOT IN (2, 3) AND c NOT CONTAINS 9 AND m CONTAINS KEY 'a' AND m CONTAINS 5 AND m NOT CONTAINS 6": ["1"],
    }
    for number, where in enumerate(views):
        session.execute(f"CREATE MATERIALIZED VIEW v{number} AS SELECT * FROM t WHERE {where} PRIMARY KEY (p, c, m)")
        assert f"WHERE {where}\n" in session.execute(f"DESCRIBE MATERIALIZED VIEW v{number}").one().create_statement
    rows = ["3, {7}, {'b': 5}", "4, {8, 9}, {'a': 5}", "5, {8}, {'a': 5, 'c': 6}", "6, {8}, {'c': 5}", "7, {8}, {'a': 4}"]
    rows += ["1, {7}, {'a': 5}", "2, {6, 7}, {'a': 5}"]
    run(session, *(f"INSERT INTO t (p, c, m) VALUES ({row})" for row in rows))
    for number, expected in enumerate(views.values()):
        wait_for_texts(session, f"SELECT p FROM v{number}", expected)
