# SPDX-License-Identifier: Apache-2.0
"""A statement means the same on every route, or gets a warning."""

import json
import os

import duckdb_cli
import pytest
from command_line import Tools
from nodes import BINARY

TABLES = """CREATE KEYSPACE test WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}; USE test;
    CREATE TABLE users (id int PRIMARY KEY, name text, email text, age int, price double, tags list<text>, seen text);
    CREATE INDEX ON users (name) USING 'sai' WITH OPTIONS = {'case_sensitive': 'false'}; CREATE INDEX ON users (email);
    INSERT INTO users (id, name, email, age, price, tags, seen) VALUES (1, 'Ann', 'a@x', 7, 19.99, ['a'], '2024-05-14T08:00:00');
    INSERT INTO users (id, name, email, age, price, tags, seen) VALUES (2, 'ann', 'b@x', 8, 2.25, ['b'], '2024-05-15T08:00:00');
    CREATE TABLE laps (race int, lap int, speed int, PRIMARY KEY (race, lap));
    INSERT INTO laps (race, lap, speed) VALUES (1, 1, 9); INSERT INTO laps (race, lap, speed) VALUES (1, 2, 5);"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("THOLOS_DUCKDB", os.environ.get("THOLOS_DUCKDB") or duckdb_cli.__path__[0] + "/duckdb")
        tools = Tools(tmp_path_factory.mktemp("routes"), "test")
        tools.shell("-e", TABLES)
        events = [
            {"id": str(1000 + n), "code": n, "created": f"2024-05-{13 + n % 3}T08:30:00Z", "by": {"name": "u"}} for n in range(300)
        ]
        (tools.folder / "events.jsonl").write_text("".join(json.dumps(event) + "\n" for event in events))
        tools.run([BINARY, "import", *tools.import_place, "events.jsonl"])
        tools.shell("-e", "db.events.createIndex({code: 1})")
        yield tools


def ask(tools, statement):
    """The rows, and what the shell has said about them."""
    done = tools.shell("--sql", "-k", "test", "--format", "json", "-e", statement)
    return [list(json.loads(line).values()) for line in done.stdout.splitlines()], done.stderr


@pytest.mark.parametrize(
    ("statement", "warning", "harmless"),
    [
        ("SELECT cast(price AS int) FROM users", "cut off a half", "SELECT cast(price AS int) FROM users WHERE id = 2"),
        ("SELECT id FROM users WHERE price < 0", "write price < -0.0", "SELECT id FROM users WHERE price < -0.0"),
        ("SELECT id FROM users WHERE price = 0", "-0.0 is less", "SELECT id FROM users WHERE price >= -0.0 AND price <= 0"),
        ("SELECT id FROM users WHERE price BETWEEN 0 AND 5", "-0.0 is less", "SELECT id FROM users WHERE price BETWEEN -0.0 AND 5"),
        ("SELECT id FROM users WHERE price IN (1, 0)", "-0.0 is less", "SELECT id FROM users WHERE price IN (1, 2)"),
        ("SELECT price::decimal FROM users", "three digits", "SELECT price::decimal(38, 10) FROM users"),
        ("SELECT round(price * 1e20) FROM users", "cut a number down", "SELECT round(price * 1e10) FROM users"),
        ("SELECT cast(price * 1e7 AS text) FROM users", "spelled a number", "SELECT cast(price AS text) FROM users"),
        ("SELECT cast(age AS varint) * 2 FROM users ORDER BY id", "as a double", "SELECT cast(age AS varint) * 2 FROM users"),
        ("SELECT id FROM users WHERE age >= 15 / (1 + 1) ALLOW FILTERING", "is an integer", "SELECT id FROM users WHERE age >= 7"),
        (
            "SELECT 10 - lap AS lap FROM laps WHERE race = 1 ORDER BY lap",
            "not by that alias",
            "SELECT speed, lap AS lap FROM laps WHERE race = 1 ORDER BY lap",
        ),
        ("SELECT log(price) FROM users", "natural logarithm", "SELECT log10(price) FROM users"),
        ("SELECT id,\n age // 2 AS half\nFROM users", "divide(a, b)", "SELECT id // the key\nFROM users WHERE email = 'a//1'"),
        ("SELECT id FROM users WHERE age >= 15 / 2 ALLOW FILTERING", "15 / 2 is 7", "SELECT id FROM users WHERE age >= 15 / 2"),
        (
            "SELECT speed AS lap FROM laps WHERE race = 1 ORDER BY lap DESC",
            "not by that alias",
            "SELECT speed AS pace FROM laps WHERE race = 1 ORDER BY lap DESC",
        ),
        ("SELECT id FROM users WHERE name = 'ann' ORDER BY id", "unlike its index", "SELECT id FROM users WHERE name = 'ann'"),
        ("SELECT tags FROM users ORDER BY id", "as text in Extended JSON", "SELECT tags FROM users"),
        ("SELECT count(0), max(id) FROM events", "not the field id", "SELECT count(*), max(id) FROM events"),
        (
            "SELECT count(*) FROM events WHERE created BETWEEN '2024-05-14 00:00:00' AND '2024-05-14 23:59:59'",
            "letter by letter",
            "SELECT count(*) FROM events WHERE created >= '2024-05-14' AND created < '2024-05-14T23:59:59Z'",
        ),
        (
            "SELECT id FROM users WHERE seen < '2024-05-14 12:00:00'",
            "letter by letter",
            "SELECT id FROM users WHERE seen::timestamptz < '2024-05-14 12:00:00'",
        ),
    ],
)
def test_a_difference_gets_a_warning_and_its_neighbour_none(folder, statement, warning, harmless):
    assert warning in ask(folder, statement)[1]
    assert warning not in ask(folder, harmless)[1]


@pytest.mark.parametrize(
    ("rest", "is_warned"),
    [
        ("sum(CASE WHEN created < '2024-05-14 23:00:00' THEN 1 END) FROM events", True),
        ("count(*) FILTER (WHERE created < '2024-05-14 23:00:00') FROM events", True),
        ("count(*) FROM events HAVING max(created) < '2024-05-15 23:00:00'", True),
        ("count(*) FROM events e WHERE '2024-05-14 12:00:00' > e.created", True),
        ("count(*) FROM events JOIN users ON created = seen", True),
        ("count(*) FROM events WHERE created < '2024-5-14'", True),
        ("count(*) FROM events WHERE created < '2024/05/14'", True),
        ("count(*) FROM events WHERE created < '05/14/2024'", True),
        ("count(*) FROM events WHERE created < '20240514'", True),
        ("count(*) FROM events WHERE created >= '2024' AND created < '2024-06'", False),
        ("count(*) FROM events WHERE created IN ('2024-05-14T08:30:00Z', '2024-05-14T10:30:00+02:00')", True),
        ("count(*) FROM events WHERE created BETWEEN '2024-05-13' AND '2024-05-14'", True),
        ("count_if(created > '2024-05-14 09:00:00') FROM events", True),
        ("count(*) FROM (SELECT created AS z FROM events) WHERE z > '2024-05-14 09:00:00'", True),
        ("max(created) AS newest FROM events HAVING newest > '2024-05-14 09:00:00'", True),
        ("count(*) FROM events WHERE created IN (SELECT seen FROM users)", True),
        ("count(*) FROM events WHERE created NOT IN (SELECT DISTINCT u.seen FROM users u WHERE age > 7)", True),
        ("count(*) FROM events WHERE created > (SELECT max(seen) FROM users)", True),
        ("count(*) FROM events WHERE created = ANY (SELECT seen FROM users)", True),
        ("count(*) FROM events WHERE created IN (VALUES ('2024-05-14T08:30:00Z'), ('2024-05-14 08:30:00'))", True),
        ("count(*) FROM events WHERE created IN (SELECT x FROM (VALUES ('2024-05-14 08:30:00')) v(x))", True),
        ("count(*) FROM events WHERE created IN (SELECT x FROM (VALUES ('2024-05-14T08:30:00Z')) v(x))", False),
        ("count(*) FROM events WHERE created = (SELECT max(created) FROM events)", False),
        ("count(*) FROM events WHERE '2024-05-13' <= created AND created < '2024-05-14'", False),
        ("count(*) FROM events a JOIN events b ON a.created = b.created", False),
        ("count(*) FROM events WHERE substr(created, 1, 16) < '2024-05-14T09:00'", False),
        ("count(*) FROM events WHERE year(created) = 2024 AND created < '2024-05-14 12:00:00'", False),
    ],
)
def test_text_that_is_compared_with_another_spelling_of_a_time_gets_a_warning_anywhere(folder, rest, is_warned):
    assert ("letter by letter" in ask(folder, f"SELECT {rest}")[1]) == is_warned


@pytest.mark.parametrize("options", [[], ["--documents"]])
@pytest.mark.parametrize(
    ("first", "later", "is_warned"),
    [
        ("T02:30:00+02:00", "T02:10:00+01:00", True),
        ("T10:00:00Z", "T10:00:00.5Z", True),
        ("T10:00:00Z", " 23:00:00", True),
        ("T10:00:00+00:00", "T10:00:00.5+00:00", False),
        ("T10:00:00", "T10:00:00.5", False),
    ],
)
def test_times_that_differ_in_their_spelling_are_not_ordered_in_silence(folder, tmp_path, options, first, later, is_warned):
    tools = Tools(tmp_path, "test")
    rows = [{"n": n, "t": f"2024-10-27{first if n < 300 else later}"} for n in range(400)]
    (tmp_path / "log.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    tools.run([BINARY, "import", *tools.import_place, *options, "log.jsonl"])
    for rest in ["n FROM log ORDER BY t DESC LIMIT 1", "n, t FROM log ORDER BY 2", "max(t) FROM log"]:
        assert ("letter by letter" in ask(tools, f"SELECT {rest}")[1]) == is_warned, rest
    assert not is_warned or "letter by letter" in ask(tools, f"SELECT n FROM log WHERE t > '2024-10-27{first}'")[1]
    rows, notes = ask(tools, "SELECT n FROM log ORDER BY t::timestamptz DESC, n LIMIT 1")
    assert rows == [[300]] and "letter by letter" not in notes


def test_a_tables_text_is_read_as_times_too(folder):
    assert ask(folder, "SELECT id, day(seen) FROM users ORDER BY id")[0] == [[1, 14], [2, 15]]
    refused = folder.shell("--sql", "-k", "test", "-e", "SELECT day(email) FROM users", code=1).stderr
    assert "::timestamptz" in refused and "whole" not in refused


def test_an_index_of_text_loses_no_times(folder):
    folder.query("db.days.insertOne({day: '2024-05-02', at: '2024-05-02T01:30:00Z'}); db.days.createIndexes([{day: 1}, {at: 1}])")
    assert ask(folder, "SELECT year(day) FROM days WHERE day = '2024-5-2'")[0] == [[2024]]
    assert ask(folder, """SELECT year("at") FROM days WHERE "at" = '2024-05-02 01:30:00'""")[0] == [[2024]]
    rows, notes = ask(folder, "SELECT count(*) + 0 FROM days WHERE day = '2024-05-02'")
    assert rows == [[1]] and "whole" not in notes


def test_only_the_field_that_needs_it_is_read_as_times(folder):
    folder.query("db.sent.insertOne({k: 1, day: '2024-05-02T01:30:00Z'})")
    folder.query("db.got.insertOne({k: 1, day: '2024-05-03T23:30:00-04:00'})")
    assert ask(folder, "SELECT year(s.day), g.day FROM sent s JOIN got g USING (k)")[0] == [[2024, "2024-05-03T23:30:00-04:00"]]


def test_a_list_of_ids_beyond_the_shells_parser_gets_the_warning_too(folder):
    listed = ", ".join(f"'{n}'" for n in range(1000, 3500))
    assert "not the field id" in ask(folder, f"SELECT * FROM events WHERE id IN ({listed})")[1]


@pytest.mark.parametrize(
    ("statement", "rows"),
    [
        ("SELECT upper(email) FROM users WHERE email = 'b@x'", [["B@X"]]),
        ("SELECT created FROM events WHERE code = 298", [["2024-05-14T08:30:00Z"]]),
        ("SELECT code * 2 FROM events WHERE code IN (7, 299) ORDER BY 1", [[14], [598]]),
    ],
)
def test_an_index_narrows_the_read(folder, statement, rows):
    found, notes = ask(folder, statement)
    assert found == rows and "whole" not in notes


def test_an_index_hides_neither_a_late_field_nor_another_type(folder):
    documents = [{"_id": n, "s": f"s{n}", "k": n} for n in range(250)] + [{"_id": 250, "late": 1, "k": "007"}]
    folder.query(f"db.m.insertMany({json.dumps(documents)}); db.m.createIndexes([{{s: 1}}, {{k: 1}}])")
    assert ask(folder, "SELECT (SELECT late FROM m WHERE m.s = 's7')")[0] == [[None]]
    assert "mixes types" in ask(folder, "SELECT count(*) FROM m WHERE k = 7")[1]


@pytest.mark.parametrize("selector", ["count(*)", "count(*) + 0"])
def test_a_key_hides_no_id_of_another_type(folder, tmp_path, selector):
    tools = Tools(tmp_path, "test")
    documents = [{"_id": n} for n in range(250)] + [{"_id": "7"}]
    tools.query(f"db.m.insertMany({json.dumps(documents)})")
    notes = ask(tools, f"SELECT {selector} FROM m WHERE _id = 7")[1]
    assert "mixes types" in notes and "whole" not in notes
    assert ask(tools, f"SELECT {selector} FROM m WHERE _id = 8") == ([[1]], "")


def test_only_the_fields_that_need_it_are_read_as_times(folder):
    folder.query("db.e.insertOne({on: '2024-05-31', ts: '2024-05-31T23:30:00-05:00'})")
    assert ask(folder, 'SELECT ts FROM e WHERE year("on") = 2024')[0] == [["2024-05-31T23:30:00-05:00"]]
    rows, notes = ask(folder, "SELECT month(ts) FROM e")
    assert rows == [[6]] and "times in UTC" in notes


def test_an_index_that_ignores_case_does_not(folder):
    found, notes = ask(folder, "SELECT upper(name) FROM users WHERE name = 'ann'")
    assert found == [["ANN"]] and "whole table" in notes


def test_text_is_read_as_times_only_where_it_must_be(folder):
    assert ask(folder, "SELECT day(created), count(*) FROM events GROUP BY 1 ORDER BY 1")[0] == [[13, 100], [14, 100], [15, 100]]
    assert ask(folder, "SELECT DISTINCT substr(created, 11, 3) FROM events")[0] == [["T08"]]


def test_describe_lists_the_fields_of_a_collection(folder):
    assert "code (number), created (string), by.name (string)" in folder.shell("--sql", "-e", "DESCRIBE test.events").stderr


def test_the_advice_on_copying_a_query_works(folder):
    query = "SELECT age, count(*) AS n FROM test.users GROUP BY age ORDER BY age"
    assert "tholos shell --sql --format csv -e" in folder.shell("-e", f"COPY ({query}) TO 'a.csv'", code=1).stderr
    assert folder.shell("--sql", "--format", "csv", "-e", query).stdout.split() == ["age,n", "7,1", "8,1"]
