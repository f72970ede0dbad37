# SPDX-License-Identifier: Apache-2.0
"""The shell answers everyday SQL on imported files, at a terminal or with --sql, without DuckDB. That is the reference."""

import json
import os
import pty
import random
import select
import subprocess

import duckdb_cli
import pytest
from cassandra.cluster import Cluster
from command_line import Tools
from nodes import BINARY

FILTERS = [
    "City = '{city}'",
    "sold > {n} AND price <= {n}.25",
    "sold BETWEEN 3 AND {n}",
    "city IN ('{city}', 'Rome')",
    "city <> '{city}'",
    "city LIKE '_o%' OR price IS NULL",
    "day >= '2024-03-1{digit}'",
    "price > sold",
    "NOT sold = digit",
    "round(price) = {n}",
    "sold > 999",
    "id = {n}",
]
STATEMENTS = [
    "SELECT id, city, price FROM {t} WHERE {where}",
    "SELECT count(*), count(price), sum(volume), avg(sold), max(id) FROM {t} WHERE {where}",
    "SELECT city, round(avg(sold), 2) AS mean, sum(volume) total FROM {t} WHERE {where} GROUP BY city ORDER BY total DESC",
    "SELECT s.id, round(s.price, 1), round(s.sold, -1) FROM {t} s WHERE {where} ORDER BY s.price DESC, 1, 3 LIMIT 7",
    "SELECT round(price) AS p, count(DISTINCT city) FROM {t} AS s WHERE {where} GROUP BY p HAVING count(*) > 1",
    "SELECT DISTINCT city, digit FROM {t} WHERE {where} ORDER BY 1, 2",
    "SELECT digit, min(price), avg(cast(sold AS double)) FROM {t} WHERE {where} GROUP BY 1 HAVING round(avg(sold)) > min(price)",
]
WHOLE = ["SELECT sum(volume) FROM {t}", "SELECT avg(sold) FROM {t}", "SELECT max(id) FROM {t}", "SELECT count(*) FROM {t}"]


@pytest.fixture(autouse=True)
def without_duckdb(monkeypatch):
    monkeypatch.setenv("THOLOS_DUCKDB", "absent")


def load(tools, name, text, *arguments):
    (tools.folder / name).write_text(text)
    tools.run([BINARY, "import", *tools.import_place, *arguments, name])


def at_terminal(tools, lines):
    """Types each line at its prompt, and returns what each has printed."""
    screen, side = pty.openpty()
    command = [BINARY, "shell", *tools.shell_place, "--quiet", "--no-color", "--format", "json"]
    variables = os.environ | {"TERM": "xterm", "THOLOS_HISTORY": ""}
    process = subprocess.Popen(command, cwd=tools.folder, stdin=side, stdout=side, stderr=side, env=variables)
    os.close(side)
    outputs = []
    try:
        for keys in ["", "PAGING OFF\n", *(line + ";\n" for line in lines)]:
            os.write(screen, keys.encode())
            shown = b""
            while not shown.endswith((b"tholos> ", b"tholos:test> ")):
                assert select.select([screen], [], [], 120)[0], shown
                shown += os.read(screen, 65536)
            outputs.append(shown.decode())
    finally:
        process.kill()
        process.wait()
        os.close(screen)
    return outputs[2:]


def rows(output, is_ordered):
    found = [json.loads(line).values() for line in output.splitlines() if line.startswith("{")]
    # DuckDB writes its widest integers as strings.
    texts = [[str(value) if str(value).isalpha() else f"{float(value) + 0.0:.6f}" for value in row] for row in found]
    return texts if is_ordered else sorted(texts)


def draw_record(draw, number):
    optional = [draw.choice(["Oslo", "Rome", "Bonn", "Lima"]), draw.randint(0, 30), draw.randint(-40, 240) / 8]
    values = [number, *(value if draw.random() < 0.9 else "" for value in optional)]
    values += [draw.randint(10**9, 2 * 10**9), draw.randint(0, 9), f"2024-03-{draw.randint(10, 19)}"]
    return ",".join(map(str, values)) + "\n"


@pytest.mark.parametrize("seed", range(8 if os.environ.get("THOLOS_THOROUGH") else 1))
def test_answers_at_a_terminal_are_those_of_duckdb_or_have_a_warning(tmp_path, seed):
    draw = random.Random(seed)
    tools = Tools(tmp_path, "test")
    header = "id,City,sold,price,volume,digit,day\n"
    cut = draw.randint(30, 200)
    # The second part repeats the ids of the first, so the guessed key does not hold.
    records = [draw_record(draw, number % cut) for number in range(230)]
    (tmp_path / "all.csv").write_text(header + "".join(records))
    for part, options in [(records[:cut], []), (records[cut:], ["--append"])]:
        load(tools, "t.csv", header + "".join(part), *options)
        load(tools, "c.csv", header + "".join(part), *(options or ["--documents"]))

    def where(text):
        return text.format(city=draw.choice(["Oslo", "Lima"]), n=draw.randint(4, 25), digit=draw.randint(0, 9))

    forms = WHOLE + [form.replace("{where}", where(text)) for text in FILTERS for form in draw.sample(STATEMENTS, 3)]
    script = ";\n.print ---\n".join(form.format(t="'all.csv'") for form in forms) + ";"
    reference = tools.run([duckdb_cli.__path__[0] + "/duckdb", "-bail", "-jsonlines"], input=script).stdout.split("---\n")
    statements = [form.format(t=table) for table in "tc" for form in forms]
    for statement, output, expected in zip(statements, at_terminal(tools, statements), reference * 2, strict=True):
        assert not any(error in output for error in ["Invalid", "Exception", "Error"]), output
        is_warned = "wrapped around" in output or "As in Cassandra" in output
        is_equal = rows(output, "ORDER" in statement) == rows(expected, "ORDER" in statement)
        assert is_equal != is_warned, f"{statement}\n{output}\n{expected}"


def test_sql_reads_a_collection_and_says_what_it_passes_over(tools):
    documents = [{"_id": n, "Tip": 1, "a": {"b": n % 2}} for n in range(210)] + [{"_id": 210, "Tip": "NA", "late": 5}]
    tools.query(f"db.c.insertMany({json.dumps(documents)})")
    statements = [
        "SELECT a.b, sum(tip) FROM c WHERE a.b = 1 GROUP BY 1",
        "SELECT max(late) FROM c",
        "SELECT * FROM c ORDER BY _id DESC LIMIT 1",
        "SELECT * FROM c LIMIT 1",
        "SELECT tips FROM c",
        "SELECT tip FROM c WHERE tip = 'x'",
        "SELECT * FROM c JOIN d ON c.a = d.a",
    ]
    done = tools.shell("-k", tools.database, "--sql", "--format", "csv", "--keep-going", "-e", ";".join(statements), code=1)
    assert done.stdout.split() == ["a.b,sum(Tip)", "1,105", "max(late)", "5", "_id,Tip,a.b", "210,NA,", "_id,Tip,a.b", "0,1,0"]
    for message in ["mixes types", "such as late", "no column tips; it has _id, Tip, a.b", "Tip (number)"]:
        assert done.stderr.count(message) == 1, done.stderr
    assert done.stderr.endswith("THOLOS_DUCKDB\n")
    assert done.stderr.count("This reads the whole collection") == 4

    script = tools.shell("-k", tools.database, "--format", "csv", "-e", f"{statements[3]}; {statements[0]}", code=1)
    assert script.stdout.startswith("id,doc\n") and "--sql" in script.stderr
    assert f"{tools.database}.c" in tools.shell("-e", "SELECT * FROM c", code=1).stderr


def test_a_null_array_and_a_field_named_id_are_not_misread_in_silence(tools):
    tools.query("db.c.insertMany([{id: 1, tags: [null]}, {id: 2, tags: null}, {id: 3}, {id: 4, tags: []}])")
    script = "".join(f"SELECT id FROM c WHERE tags IS {test} ORDER BY id;" for test in ["NULL", "NOT NULL"])
    done = tools.shell("-k", tools.database, "--sql", "--format", "csv", "-e", script + "SELECT id FROM c WHERE id = '1'")
    assert done.stdout.split() == ["id", "2", "3", "id", "1", "4", "id"]
    assert done.stderr.count("not the field id (number)") == 1


def test_star_keeps_the_place_of_fields_that_the_first_document_lacks(tools):
    tools.query("db.c.insertMany([{_id: 1, a: {x: 1}, c: 1}, {_id: 2, z: 2, a: {x: 2, y: 2}, b: 2, c: 2, d: 2}])")
    done = tools.shell("-k", tools.database, "--sql", "--format", "csv", "-e", "SELECT * FROM c")
    assert done.stdout.split() == ["_id,z,a.x,a.y,b,c,d", "1,,1,,,1,", "2,2,2,2,2,2,2"]


ARRAY_USES = [
    "SELECT sum({0}) FROM c",
    "SELECT _id FROM c WHERE {0} > 4",
    "SELECT count(*) FROM c GROUP BY {0}",
    "SELECT _id FROM c ORDER BY {0} LIMIT 1",
]


@pytest.mark.parametrize(("count", "has_values"), [(0, False), (200, False), (1, True), (200, True)])
def test_an_array_is_named_in_an_error_or_a_warning(tools, count, has_values):
    """The arrays follow `count` other documents, so they are within the shell's sample or beyond it."""
    fields = {"items": {"price": 1}, "sizes": 1} if has_values else {}
    documents = [{"_id": n, **fields} for n in range(count)] + [{"_id": count, "items": [{"price": 5}, {}], "sizes": [5, None]}]
    tools.query(f"db.c.insertMany({json.dumps(documents)})")
    statements = [use.format(field) for use in ARRAY_USES for field in ["items.price", "sizes"]]
    script = ";".join([*statements, "SELECT count(items) FROM c"])
    done = tools.shell("-k", tools.database, "--sql", "--format", "csv", "--keep-going", "-e", script, code=0 if has_values else 1)
    for message in ["items.price is inside the array items", "sizes is an array"]:
        assert done.stderr.count(f"{'Warning' if has_values else 'InvalidInput'}: {message}") == len(ARRAY_USES), done.stderr
    assert done.stderr.count("$unwind") == len(statements)
    assert done.stdout.split()[-2:] == ["count(items)", str(count + 1 if has_values else 1)]
    assert "gives the answer too" not in tools.shell("-k", tools.database, "-e", statements[0], code=1).stderr


def test_values_of_cql_that_differ_from_sql_have_a_warning(table_tools, db, node):
    db.other.insert_one({})
    table_tools.query(
        "CREATE TABLE t (p int, c int, n int, x double, l list<int>, PRIMARY KEY (p, c));"
        "INSERT INTO t (p, c, n, x, l) VALUES (1, 1, 99999, -2.5, [2147483647, 2]);"
        "INSERT INTO t (p, c, n, x, l) VALUES (2, 1, 4, 2.5, [1, 3])"
    )

    def warnings(*statements):
        return table_tools.shell("-k", db.name, "-e", ";".join(statements)).stderr

    select = "SELECT collection_sum(l), collection_avg(l), n * n, n / 2, round(x) FROM t WHERE "
    said = warnings(select + "p = 1", select + "p = 1", select + "p = 1 AND c = 1")
    for message in "collection_sum overflowed", "collection_avg keeps", "arithmetic overflowed", "division", "negative half":
        assert said.count(message) == 3, said
    said = warnings("SELECT p, sum(n * n), sum(n) / count(*) FROM t")
    assert "arithmetic overflowed" in said and "division" in said and "p is neither grouped" in said
    advised = "SELECT p, sum(cast(n AS varint) * n), cast(sum(n) AS double) / 2, min(round(cast(x AS decimal))) FROM t WHERE p = 1"
    assert warnings(select + "p = 2", advised) == ""
    with Cluster(["127.0.0.1"], port=node.cql_port, schema_metadata_enabled=False) as cluster:
        session = cluster.connect(db.name)
        [warning] = session.execute(session.prepare(select + "p = ?"), [1]).response_future.warnings
        assert "collection_sum overflowed" in warning


def test_bare_years_and_logarithms_of_integers_have_a_warning(tmp_path):
    tools = Tools(tmp_path, "test")
    load(tools, "t.csv", "id,day,at,n\n1,2015-05-01,2015-05-01 10:00,9000\n2,2022-05-01,2022-05-01 10:00,100\n")

    def warnings(filters, select, code=0):
        script = "".join(f"SELECT {what} FROM t WHERE {where};" for what in ("*", "count(*)") for where in filters)
        return tools.shell("--sql", "--keep-going", "-e", script + select, code=code).stderr

    said = warnings(["day >= '2021'", "n > 1 AND at < 20210305", "at > '2021' ALLOW FILTERING"], "SELECT log10(n) FROM t", 1)
    assert said.count("such as '2021-01-01'") == 6 and "of an integer has dropped a fraction" in said
    exact = "SELECT log10(n), log10(cast(n AS double)) FROM t WHERE id = 2"
    assert "Warning" not in warnings(["day > '2021-01-01' AND n < 2021", "day > '2021-01-01' LIMIT 2000"], exact)


def test_a_table_with_the_columns_of_a_collection_stays_a_table(table_tools):
    script = "db.c.insertOne({}); CREATE TABLE t (id text PRIMARY KEY, doc text); INSERT INTO t (id, doc) VALUES ('a', 'b')"
    done = table_tools.shell("--sql", "--format", "csv", "-e", f"use {table_tools.database}; {script}; SELECT * FROM t")
    assert done.stdout.endswith("\nid,doc\na,b\n")


def test_a_folder_in_the_place_of_a_host_gets_advice(tmp_path):
    assert "--embedded" in Tools(tmp_path, "test").run([BINARY, "shell", "./data"], code=2).stderr


def test_csv_can_be_safe_for_spreadsheets(tools):
    script = f"use {tools.database}; db.c.insertOne({{_id: -1, s: '=1+1'}}); db.c.find(); SELECT * FROM c"
    assert tools.shell("--sql", "--format", "csv", "--spreadsheet", "-e", script).stdout.endswith('_id,s\n-1,"\'=1+1"\n' * 2)
    assert "--format csv" in tools.shell("--spreadsheet", "-e", script, code=2).stderr


def test_csv_of_many_different_fields_has_each_value_in_its_column(tmp_path):
    tools = Tools(tmp_path, "test")
    documents = json.dumps([{f"k{n}": {"x": n}} if n % 2 else {f"k{n}.x": n} for n in range(70)])
    lines = tools.shell("--format", "csv", "-e", f"db.c.insertMany({documents}); db.c.find({{}}, {{_id: 0}})").stdout.splitlines()
    assert lines[-70:] == ["," * n + str(n) + "," * (69 - n) for n in range(70)]


def test_very_wide_csv_is_whole_and_has_a_warning(tmp_path):
    # Nested fields are found faster than as many flat ones.
    inner = json.dumps({f"k{n}": n for n in range(129)})
    outer = json.dumps({f"k{n}": "$inner" for n in range(129)})
    script = f"db.c.insertOne({{inner: {inner}}}); db.c.aggregate([{{$replaceWith: {outer}}}])"
    result = Tools(tmp_path, "test").shell("--format", "csv", "-e", script)
    assert result.stdout.splitlines()[-1].split(",") == [str(n) for n in range(129)] * 129
    assert "Warning: the CSV has 16641 columns" in result.stderr
