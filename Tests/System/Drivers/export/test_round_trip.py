# SPDX-License-Identifier: Apache-2.0
"""Any table, exported and imported by any route, reads the same: now and, if its TTLs were exported, after each of them.

THOLOS_TEST_SEEDS=20 tries more tables.
"""

import io
import itertools
import random
import struct
import subprocess
import time
from dataclasses import dataclass

import pytest
from cassandra.protocol import QueryMessage
from nodes import BINARY
from round_trips import VALUES, tholos
from seeds import seeds

TTLS = [0, 10_000, 20_000]
# The non-frozen types, and changes of their elements.
CHANGES = {
    "list<text>": ["{0} = {0} + ['a']", "{0} = ['b', 'a'] + {0}"],
    "set<double>": ["{0} = {0} + {{1.5}}", "{0} = {0} + {{2.5}}", "{0} = {0} - {{NaN}}"],
    "map<text, timestamp>": ["{0}['a'] = 1", "{0}['b'] = 2"],
    "place": ["{0}.street = 'a'", '{0}."Zip" = 2'],
}
KINDS = ["static counter", "static list", "only keys", "one row", "any", "compact"]


@dataclass
class Table:
    name: str
    kind: str
    keys: list
    statics: dict
    regulars: dict
    options: str

    @classmethod
    def draw(cls, generator, name, kind):
        def columns(prefix, count):
            types = [generator.choice(list(generator.choice([VALUES, CHANGES]))) for _ in range(count)]
            return {f"{prefix}{index}": each for index, each in enumerate(types)}

        keys = ["p", *generator.choice([[], ["q"]]), *([] if kind == "one row" else generator.choice([["c"], ["c", "d"]]))]
        statics, regulars = {
            "static counter": ({"s0": "counter", "s1": "counter"}, {"v0": "counter"}),
            "static list": (columns("s", 1) | {"s1": "list<text>"}, columns("v", 1)),
            "only keys": ({}, {}),
            "one row": ({}, columns("v", 2)),
            "any": (columns("s", generator.randint(0, 2)), columns("v", 3)),
            "compact": ({}, generator.choice([{}, {"v0": "text"}])),
        }[kind]
        lifetime = f"WITH default_time_to_live = {generator.choice(TTLS)}"
        return cls(
            name, kind, keys, statics, regulars, {"static counter": "", "compact": "WITH COMPACT STORAGE"}.get(kind, lifetime)
        )

    @property
    def partition(self):
        return [key for key in self.keys if key in "pq"]

    def definition(self, name):
        columns = [f"{key} int" for key in self.keys] + [f"{column} {kind} STATIC" for column, kind in self.statics.items()]
        columns += [f"{column} {kind}" for column, kind in self.regulars.items()]
        key = ", ".join([f"({', '.join(self.partition)})", *self.keys[len(self.partition) :]])
        return f"CREATE TABLE {name} ({', '.join(columns)}, PRIMARY KEY ({key})) {self.options}"

    def write(self, generator, timestamp):
        """A statement that changes a row, or only the static columns of its partition."""
        is_static = self.statics and generator.random() < 0.3
        columns = self.statics if is_static else self.statics | self.regulars
        sizes = {"p": 12 if self.kind == "one row" else 4, "q": 1, "c": 5, "d": 2}
        key = {name: str(generator.randrange(sizes[name])) for name in (self.partition if is_static else self.keys)}
        where = "WHERE " + " AND ".join(f"{name} = {value}" for name, value in key.items())
        regular = generator.choice(list(self.statics if is_static else self.regulars) or [None])
        if self.kind == "static counter":
            return f"UPDATE {self.name} SET {regular} = {regular} + {generator.randint(1, 3)} {where}"
        using = f"USING TIMESTAMP {timestamp}" + generator.choice(["", *(f" AND TTL {ttl}" for ttl in TTLS)])
        if regular and generator.random() < 0.5:
            value = generator.choice([*VALUES[columns[regular]], "null"])
            change = generator.choice(
                [each.format(regular) for each in CHANGES.get(columns[regular], [])] + [f"{regular} = {value}"]
            )
            return f"UPDATE {self.name} {using} SET {change} {where}"
        required = regular if is_static or self.kind == "compact" else None
        chosen = [name for name in columns if name == required or generator.random() < 0.4]
        cells = key | {name: generator.choice(VALUES[columns[name]]) for name in chosen}
        return f"INSERT INTO {self.name} ({', '.join(cells)}) VALUES ({', '.join(cells.values())}) {using}"


@dataclass
class Route:
    table: Table
    copy: str
    file: str
    flags: list
    source: str
    target: str


@pytest.fixture
def read_later(monkeypatch):
    """Reads as if some seconds had passed, with the protocol's now_in_seconds, which the driver does not offer."""

    def read(session, query, seconds):
        original = QueryMessage._write_query_params

        def write(message, out, version):
            own = io.BytesIO()
            original(message, own, version)
            parameters = bytearray(own.getvalue())
            parameters[4] |= 1
            out.write(parameters + struct.pack(">i", int(time.time()) + seconds))

        with monkeypatch.context() as patch:
            patch.setattr(QueryMessage, "_write_query_params", write)
            return [row[0] for row in session.execute(query)]

    return read


def draw_routes(generator, tables):
    formats = itertools.cycle(generator.sample(["csv", "tsv", "ndjson", "json"], 4))
    for table in tables:
        partly = generator.choice([[], ["--ttl"], ["--writetime"]])
        ways = [(["--ttl", "--writetime"], "node"), (generator.choice([["--ttl"], ["--ttl", "--writetime"]]), "folder")]
        for number, (flags, target) in enumerate([*ways, (partly, generator.choice(["node", "folder"]))]):
            copy = f"{table.name}_{number}"
            yield Route(table, copy, f"{copy}.{next(formats)}", flags, generator.choice(["node", "folder"]), target)
        yield Route(table, f"{table.name}_copy", f"{table.name}.csv", [], "shell", "shell")


@pytest.mark.parametrize("seed", seeds(1))
def test_any_table_reads_the_same_after_any_route(fresh_node, read_later, seed):
    generator = random.Random(seed)
    tables = [Table.draw(generator, f"t{number}", kind) for number, kind in enumerate(KINDS)]
    routes = list(draw_routes(generator, tables))
    places = {"node": ["--host", "127.0.0.1", "--port", fresh_node.port], "folder": ["--embedded", fresh_node.data]}

    def export(place):
        for route in (each for each in routes if each.source == place):
            arguments = [*route.flags, "--page-size", generator.choice([3, 2000]), f"k.{route.table.name}", route.file]
            tholos("export", *places[place], *arguments, cwd=fresh_node.folder)

    def load(place):
        for route in (each for each in routes if each.target == place):
            tholos(
                "import",
                *places[place],
                "--batch-rows",
                generator.choice([2, 512]),
                f"k.{route.copy}",
                route.file,
                cwd=fresh_node.folder,
            )

    fresh_node.start()
    with fresh_node.connect() as cluster:
        session = cluster.connect()
        session.execute("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
        session.set_keyspace("k")
        session.execute('CREATE TYPE place (street text, "Zip" int)')
        for table in tables:
            session.execute(table.definition(table.name))
            for timestamp in generator.sample(range(1000, 2000), 40):
                session.execute(table.write(generator, timestamp))
        for route in routes:
            session.execute(route.table.definition(route.copy))
    export("node")
    copies = [
        f"COPY {each.table.name} TO '{each.file}'; COPY {each.copy} FROM '{each.file}';"
        for each in routes
        if each.source == "shell"
    ]
    tholos("shell", *places["node"], "-k", "k", "-e", "".join(copies), cwd=fresh_node.folder)
    assert fresh_node.terminate() == 0
    export("folder")
    load("folder")
    fresh_node.start()
    load("node")
    with fresh_node.connect(protocol_version=5) as cluster:
        session = cluster.connect("k")
        assert read_later(session, "SELECT JSON * FROM t2", 25_000) != read_later(session, "SELECT JSON * FROM t2", 0)
        for route in routes:
            selectors = ["*"]
            values = [*route.table.statics, *route.table.regulars]
            if "--writetime" in route.flags and route.table.kind != "static counter":
                selectors.append(", ".join(f"writetime({name})" for name in values or [""]))
            for selected, seconds in itertools.product(selectors, [0, 15_000, 25_000] if "--ttl" in route.flags else [0]):
                wanted, found = (
                    read_later(session, f"SELECT JSON {selected} FROM {name}", seconds) for name in (route.table.name, route.copy)
                )
                assert found == wanted, f"{selected} after {seconds} s by {route}"


@pytest.fixture
def run(node, tmp_path):
    return lambda command, *arguments, code=0: tholos(
        command, "--host", "127.0.0.1", "--port", node.port, *arguments, code=code, cwd=tmp_path
    )


def test_a_static_counter_counts_once_across_a_resume_and_files(run, session, tmp_path):
    session.execute("CREATE TABLE t (p int, c int, s counter STATIC, n counter, PRIMARY KEY (p, c))")
    (tmp_path / "a.csv").write_text("p,c,s,n\n1,1,60,1\n1,2,60,bad\n1,3,60,1\n")
    (tmp_path / "b.csv").write_text("p,c,s,n\n1,4,60,1\n2,1,60,1\n")
    run("import", "--max-rejects", "0", f"{session.keyspace}.t", "a.csv", "b.csv", code=3)
    run("import", f"{session.keyspace}.t", "a.csv", "b.csv", code=1)
    assert sorted(session.execute("SELECT p, c, s, n FROM t")) == [(1, 1, 60, 1), (1, 3, 60, 1), (1, 4, 60, 1), (2, 1, 60, 1)]


def test_static_increments_that_are_no_repetition_add_up(run, session, tmp_path):
    session.execute("CREATE TABLE t (p int, c int, s counter STATIC, n counter, PRIMARY KEY (p, c))")
    (tmp_path / "a.csv").write_text("p,c,s,n\n1,1,1,1\n1,1,1,1\n1,2,2,1\n1,,2,\n1,,2,\n")
    run("import", f"{session.keyspace}.t", "a.csv")
    assert list(session.execute("SELECT c, s, n FROM t")) == [(1, 8, 2), (2, 8, 1)]


def test_a_file_that_repeats_a_static_list_gives_it_once(run, session, tmp_path):
    session.execute("CREATE TABLE t (p int, c int, l list<int> STATIC, PRIMARY KEY (p, c))")
    lines = [f'{c % 2},{c},"[7, 7]","[10, 20]","[null, {9000 - c}]"\n' for c in range(4)]
    (tmp_path / "a.csv").write_text("p,c,l,writetime(l),ttl(l)\n" + "".join(lines))
    run("import", f"{session.keyspace}.t", "a.csv")
    assert sorted(session.execute("SELECT c, l, writetime(l) FROM t")) == [(c, [7, 7], [10, 20]) for c in range(4)]


def test_a_static_counter_that_changes_during_an_export_has_one_value(node, run, session, tmp_path):
    session.execute("CREATE TABLE t (p int, c text, s counter STATIC, n counter, PRIMARY KEY (p, c))")
    # More than the export reads ahead of a full pipe.
    (tmp_path / "a.csv").write_text("p,c,s,n\n" + "".join(f"1,{c:060000},5,1\n" for c in range(100)))
    run("import", f"{session.keyspace}.t", "a.csv")
    command = [
        BINARY,
        "export",
        "--host",
        "127.0.0.1",
        "--port",
        str(node.port),
        "--page-size",
        "5",
        "--quiet",
        f"{session.keyspace}.t",
    ]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as export:
        lines = [export.stdout.readline() for _ in range(2)][1:]
        session.execute("UPDATE t SET s = s + 1 WHERE p = 1")
        lines += export.stdout
    assert [line.split(",")[2] for line in lines] == ["5"] * 100


def test_the_times_of_a_row_are_its_last_fields(run, session):
    session.execute("CREATE TABLE t (k int PRIMARY KEY, v int)")
    session.execute("INSERT INTO t (k) VALUES (1) USING TIMESTAMP 5")
    session.execute("UPDATE t USING TIMESTAMP 6 SET v = 0 WHERE k = 2")
    export = ["export", "--ttl", "--writetime", f"{session.keyspace}.t"]
    assert run(*export) == "k,v,writetime(v),ttl(v),writetime(),ttl()\n1,,,,5,0\n2,0,6,,,\n"
    assert run(*export, "--no-header") == "1,,,,5,0\n2,0,6,,,\n"
    run(*export, "t.csv")
    run("import", "--create", "--key", "k", "--ttl", "9000", f"{session.keyspace}.u", "t.csv")
    assert run("export", f"{session.keyspace}.u") == "k,v\n1,\n2,0\n"
    assert session.execute("SELECT ttl() FROM u WHERE k = 1").one()[0] == pytest.approx(8500, abs=500)


def test_rows_that_share_a_static_value_repeat_no_key(node, session, tmp_path):
    session.execute("CREATE TABLE t (p int, c int, s int STATIC, v int, PRIMARY KEY (p, c))")
    command = [BINARY, "import", "--host", f"127.0.0.1:{node.port}", f"{session.keyspace}.t", "t.csv"]
    for last, is_repeated in [(2, False), (1, True)]:
        (tmp_path / "t.csv").write_text(f"p,c,s,v,writetime(s),writetime(v)\n1,1,4,5,40,10\n1,{last},4,6,40,20\n")
        done = subprocess.run(command, capture_output=True, text=True, cwd=tmp_path, timeout=120, check=True)
        assert ("1 record overwrote" in done.stdout + done.stderr) == is_repeated


def test_the_header_does_not_depend_on_the_rows(run, session):
    session.execute("CREATE TABLE t (k int PRIMARY KEY, v int)")
    assert run("export", "--ttl", f"{session.keyspace}.t") == "k,v,ttl(v),ttl()\n"
    assert run("export", "--writetime", f"{session.keyspace}.t") == "k,v,writetime(v),writetime()\n"
