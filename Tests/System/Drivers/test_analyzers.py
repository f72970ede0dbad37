# SPDX-License-Identifier: Apache-2.0
"""The language analyzers of a `fulltext_index` and of `index_analyzer`."""

from nodes import wait_for

FRENCH = "USING 'fulltext_index' WITH OPTIONS = {'analyzer': 'french'}"


def test_a_french_index_finds_words_typed_without_accents(session):
    session.execute("CREATE TABLE t (k int PRIMARY KEY, v text)")
    session.execute(f"CREATE CUSTOM INDEX words ON t (v) {FRENCH}")
    for row in enumerate(["l'hôtel", "robe d'été"]):
        session.execute("INSERT INTO t (k, v) VALUES (%s, %s)", row)
    for key, word in enumerate(["hotels", "ete"]):
        assert [row.k for row in session.execute("SELECT k FROM t ORDER BY BM25(v, %s) LIMIT 5", [word])] == [key]
    assert "analysis" not in session.execute("DESCRIBE INDEX words").one().create_statement


def test_a_word_with_accents_finds_its_forms_and_its_plain_spelling(session):
    session.execute("CREATE TABLE t (k int PRIMARY KEY, v text)")
    session.execute("CREATE CUSTOM INDEX ON t (v) USING 'fulltext_index' WITH OPTIONS = {'analyzer': 'italian'}")
    session.execute("CREATE INDEX ON t (v) USING 'sai' WITH OPTIONS = {'index_analyzer': 'italian'}")
    for row in enumerate(["arriverà domani", "arrivera domani", "arrivare oggi", "domani"]):
        session.execute("INSERT INTO t (k, v) VALUES (%s, %s)", row)
    ranked = [row.k for row in session.execute("SELECT k FROM t ORDER BY BM25(v, 'arriverà') LIMIT 5")]
    assert ranked[0] == 0 and sorted(ranked) == [0, 1, 2]
    for words, keys in ("arriverà", [0, 1, 2]), ("domani arriverà", [0, 1]), ("arriverà arrivera", [0, 1]):
        assert sorted(row.k for row in session.execute("SELECT k FROM t WHERE v : %s", [words])) == keys


def test_an_older_index_is_rebuilt_and_answers_meanwhile(fresh_node):
    fresh_node.start("feature_level: 9")
    with fresh_node.connect() as cluster:
        session = cluster.connect()
        session.execute("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
        session.execute("CREATE TABLE k.t (k int PRIMARY KEY, v text)")
        session.execute(f"CREATE CUSTOM INDEX words ON k.t (v) {FRENCH}")
        session.execute("INSERT INTO k.t (k, v) VALUES (1, 'hôtel')")
        assert not list(session.execute("SELECT k FROM k.t ORDER BY BM25(v, 'hotel') LIMIT 5"))
        described = list(session.execute("DESCRIBE TABLE k.t"))
    fresh_node.admin("flush")
    fresh_node.admin("raisefeaturelevel")
    fresh_node.kill()
    fresh_node.start()
    with fresh_node.connect() as cluster:
        session = cluster.connect("k")
        search = session.prepare("SELECT k FROM t ORDER BY BM25(v, ?) LIMIT 5")

        def is_rebuilt():
            assert list(session.execute(search, ["hôtel"])) == [(1,)]
            return list(session.execute(search, ["hotel"]))

        wait_for(is_rebuilt, "the new analyzer")
        assert list(session.execute("DESCRIBE TABLE k.t")) == described
        assert list(session.execute("SELECT index_name FROM system_schema.indexes WHERE keyspace_name = 'k'")) == [("words",)]
        session.execute("DROP INDEX words")
        wait_for(lambda: not list(fresh_node.data.glob("data/k/t-*/*.idx")), "the removal of its files")
        session.execute(f"CREATE CUSTOM INDEX words ON t (v) {FRENCH}")
