# SPDX-License-Identifier: Apache-2.0
"""`fulltext_index` and `BM25()`. The simulator's workload `search` checks them through deletions and faults."""

import math
import time

import pytest
from cassandra import InvalidRequest

TEXTS = {(1, 1): "The quick fox", (1, 2): "quick quick dogs", (2, 1): "A lazy dog", (3, 1): "fox and hound and fox"}


@pytest.fixture
def posts(session):
    session.execute("CREATE TABLE posts (k int, c int, body text, n int, s int STATIC, PRIMARY KEY (k, c))")
    for (k, c), body in TEXTS.items():
        session.execute("INSERT INTO posts (k, c, body, n, s) VALUES (%s, %s, %s, %s, %s)", (k, c, body, c, 10 * k))
    session.execute("CREATE CUSTOM INDEX words ON posts (body) USING 'fulltext_index'")
    return session


def search(session, words, condition="", limit=10):
    call = f"BM25(body, '{words}')"
    rows = session.execute(f"SELECT k, c, {call} AS score FROM posts WHERE {call} > 0 {condition} ORDER BY {call} LIMIT {limit}")
    return [((row.k, row.c), row.score) for row in rows]


def keys(*arguments, **options):
    return [key for key, _ in search(*arguments, **options)]


def test_rows_come_best_first_with_their_scores(posts):
    """The standard analyzer drops English stop words, which leaves ten words in four rows."""
    expected = [
        ((1, 2), math.log(2) * 2 / (2 + 1.2 * (0.25 + 0.75 * 3 / 2.5))),
        ((1, 1), math.log(2) / (1 + 1.2 * (0.25 + 0.75 * 2 / 2.5))),
    ]
    assert search(posts, "QUICK") == [(key, pytest.approx(score)) for key, score in expected]
    assert keys(posts, "quick fox", limit=1) == [(1, 1)]
    assert keys(posts, "the") == []


@pytest.mark.parametrize(
    ("condition", "expected"),
    [("k = 3", [(3, 1)]), ("k = 1 AND c > 1", [(1, 2)]), ("n = 2", [(1, 2)]), ("s >= 20", [(3, 1)]), ("k IN (2, 4)", [])],
)
def test_other_conditions_filter_before_the_limit(posts, condition, expected):
    assert keys(posts, "quick fox", f"AND {condition}", limit=1) == expected


def test_expired_texts_leave_the_results_and_the_statistics(posts, node):
    before = search(posts, "fox")
    for k in (7, 8):
        posts.execute(f"INSERT INTO posts (k, c, body) VALUES ({k}, 1, 'fox') USING TTL 3")
        if k == 7:
            node.admin("flush")
    assert sorted(keys(posts, "fox")[:2]) == [(7, 1), (8, 1)]
    time.sleep(3.1)
    assert search(posts, "fox") == before


def test_a_prepared_search_needs_one_text(posts):
    statement = posts.prepare("SELECT k, s, n FROM posts WHERE BM25(body, ?) > 0 AND c = ? ORDER BY BM25(body, ?) LIMIT ?")
    assert list(posts.execute(statement, ("lazy", 1, "lazy", 5))) == [(2, 20, 1)]
    for values, words in [(("lazy", 1, "dog", 5), "one text"), ((None, 1, None, 5), "null"), (("a", 1, "a", 1001), "1000")]:
        with pytest.raises(InvalidRequest, match=words):
            posts.execute(statement, values)


def test_the_index_is_described_and_serves_no_condition(posts):
    assert "USING 'fulltext_index'" in posts.execute("DESCRIBE INDEX words").one().create_statement
    with pytest.raises(InvalidRequest, match="ALLOW FILTERING"):
        posts.execute("SELECT k FROM posts WHERE body = 'A lazy dog'")
    assert list(posts.execute("SELECT k FROM posts WHERE body = 'A lazy dog' ALLOW FILTERING")) == [(2,)]
    posts.execute("INSERT INTO posts (k, c, body) VALUES (9, 1, %s)", ("filler " * 20_000 + "needle",))
    assert keys(posts, "needle") == [(9, 1)]


@pytest.mark.parametrize(
    ("statement", "words"),
    [
        ("SELECT k FROM posts WHERE BM25(body, 'a') > 0 LIMIT 1", "ORDER BY BM25"),
        ("SELECT k FROM posts ORDER BY BM25(body, 'a') LIMIT 1", "WHERE BM25"),
        ("SELECT k FROM posts WHERE BM25(body, 'a') > 1 ORDER BY BM25(body, 'a') LIMIT 1", "only with 0"),
        ("SELECT k FROM posts WHERE BM25(body, 'a') > 0 ORDER BY BM25(body, 'a')", "LIMIT"),
        ("SELECT count(*) FROM posts WHERE BM25(body, 'a') > 0 ORDER BY BM25(body, 'a') LIMIT 1", "aggregates"),
        ("DELETE FROM posts WHERE k = 1 AND BM25(body, 'a') > 0", "SELECT"),
        ("CREATE CUSTOM INDEX ON posts (n) USING 'fulltext_index'", "text or ascii"),
        ("CREATE CUSTOM INDEX ON posts (body) USING 'fulltext_index' WITH OPTIONS = {'analyzer': 'thai'}", "'analyzer'"),
    ],
)
def test_mistakes_are_named(posts, statement, words):
    with pytest.raises(InvalidRequest, match=words):
        posts.execute(statement)
