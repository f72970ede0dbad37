# SPDX-License-Identifier: Apache-2.0
"""Callers such as Spring Data's `Slice` read one page, so a page is full or says that it is not."""

from cassandra.query import SimpleStatement


def test_a_full_page_has_a_paging_state_also_if_no_row_follows(session):
    session.execute("CREATE TABLE t (p int, c int, PRIMARY KEY (p, c))")
    for c in range(6):
        session.execute("INSERT INTO t (p, c) VALUES (1, %s)", [c])
    expected = {"": [3, 3, 0], "WHERE p = 1": [3, 3, 0], "WHERE p = 1 ORDER BY c DESC": [3, 3, 0], "WHERE p = 1 LIMIT 6": [3, 3]}
    for condition, sizes in {**expected, "WHERE p = 1 GROUP BY c": [3, 3, 0], "WHERE p = 1 AND c > 0": [3, 2]}.items():
        text = f"SELECT c FROM t {condition}"
        for statement in (SimpleStatement(text), session.prepare(text)):
            statement.fetch_size = 3
            pages = [session.execute(statement)]
            while pages[-1].has_more_pages:
                pages.append(session.execute(statement, paging_state=pages[-1].paging_state))
            assert [len(page.current_rows) for page in pages] == sizes, text


def test_a_filtered_page_is_full_however_many_rows_it_skips(fresh_node):
    with fresh_node.start("range_request_timeout: 100s\n").connect() as cluster, cluster.connect() as session:
        session.execute("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
        session.execute("CREATE TABLE k.t (p int, c int, v int, PRIMARY KEY (p, c))")
        update = session.prepare("UPDATE k.t SET v = ? WHERE p = 1 AND c IN ?")
        for start in range(0, 120_000, 5_000):
            session.execute(update, [0, list(range(start, start + 5_000))])
        session.execute(update, [1, [0, 119_999]])
        page = session.execute("SELECT c FROM k.t WHERE p = 1 AND v = 1 LIMIT 2 ALLOW FILTERING")
        assert page.current_rows == [(0,), (119_999,)]


def test_a_page_that_memory_ends_has_a_warning(session):
    session.execute("CREATE TABLE t (k int PRIMARY KEY, v blob)")
    session.execute(session.prepare("UPDATE t SET v = ? WHERE k IN (0, 1, 2, 3, 4, 5)"), [bytes(1 << 20)])
    page = session.execute("SELECT v, v AS w, v AS x, v AS y FROM t")
    assert f"has {len(page.current_rows)} of 5000 rows" in page.response_future.warnings[0]
    assert len(list(page)) == 6
    assert not session.execute(SimpleStatement("SELECT k FROM t", fetch_size=2)).response_future.warnings


def test_selected_keys_of_a_map_count_by_their_own_size(session):
    session.execute("CREATE TABLE t (k int PRIMARY KEY, m map<int, text>)")
    entries = {key: str(key) for key in range(300)} | {300: "x" * 1_000_000}
    session.execute(session.prepare("INSERT INTO t (k, m) VALUES (1, ?)"), [entries])
    keys = ", ".join(f"m[{key}] AS v{key}" for key in range(300))
    assert list(session.execute(f"SELECT {keys} FROM t WHERE k = 1").one()) == [str(key) for key in range(300)]


def test_a_slow_scan_does_not_look_empty(fresh_node):
    """The scan takes many times as long as a page may."""
    with fresh_node.start("range_request_timeout: 10ms\n").connect() as cluster, cluster.connect() as session:
        session.execute("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
        session.execute("CREATE TABLE k.users (p int, c int, email text, PRIMARY KEY (p, c))")
        update = session.prepare("UPDATE k.users SET email = ? WHERE p = 1 AND c IN ?")
        for start in range(0, 20_000, 2_000):
            session.execute(update, ["a" * 400, list(range(start, start + 2_000))])
        session.execute(update, ["aaaaada@x.org", [20_000]])
        query = "SELECT c FROM k.users WHERE email LIKE '%a_a_ada@%' LIMIT 1 ALLOW FILTERING"
        assert session.execute(query, timeout=120).one() == (20_000,)
