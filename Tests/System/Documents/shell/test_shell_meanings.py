# SPDX-License-Identifier: Apache-2.0
"""Whatever CQL or the shell's own SQL shares with DuckDB gives DuckDB's value, an error or a warning, on every type and route."""

import itertools
import json
import math
import os
import random
import re
import subprocess
from decimal import Decimal

import duckdb_cli
import pytest
from command_line import Tools
from nodes import BINARY, ROOT
from seeds import seeds

DUCKDB = os.environ.get("THOLOS_DUCKDB") or duckdb_cli.__path__[0] + "/duckdb"
ROW_COUNT = 14


def integers(bits):
    top = 2 ** (bits - 1)
    return [0, 1, -1, 2, 7, -7, 10, 100, top - 1, -top]


def quoted(*texts):
    return [f"'{text}'" for text in texts]


REALS = ["0.0", "-0.0", "0.1", "0.5", "-2.5", "2.5", "19.99", "0.00012345", "12345678.0", "3e10", "1e20", "NaN", "-Infinity"]
DURATIONS = {"1mo": "1 month", "30d": "30 days", "-1d": "-1 day", "1h30m": "01:30:00", "1y2mo3d": "1 year 2 months 3 days"}
# Each CQL type has its type in DuckDB, and the values at which the two are likely to part.
TYPES = {
    "tinyint": ("TINYINT", integers(8)),
    "smallint": ("SMALLINT", integers(16)),
    "int": ("INTEGER", integers(32)),
    "bigint": ("BIGINT", integers(64)),
    "varint": ("DECIMAL(38, 0)", integers(70)),
    "decimal": ("DECIMAL(18, 4)", ["0.0000", "1.0000", "0.5000", "-2.5000", "19.9999", "0.0004", "-7.2500", "12345678.9000"]),
    "float": ("FLOAT", REALS),
    "double": ("DOUBLE", REALS),
    "boolean": ("BOOLEAN", ["true", "false"]),
    "text": ("VARCHAR", quoted("", "a", "B", "ä", "10", "9", "a b", "😀", "\uff5e")),
    "ascii": ("VARCHAR", quoted("", "a", "B", "10")),
    "date": ("DATE", quoted("1969-12-31", "2024-01-31", "2024-02-29", "0999-01-01")),
    "time": ("TIME_NS", quoted("00:00:00", "08:30:00", "23:59:59.999", "12:00:00.000000001")),
    "timestamp": ("TIMESTAMPTZ", quoted("1969-12-31 23:59:59.999Z", "2024-01-31 00:00:00Z", "2024-03-31 23:30:00-0500")),
    "duration": ("INTERVAL", list(DURATIONS)),
    "uuid": ("UUID", [f"{n}0000000-0000-4000-{m}000-000000000000" for n in "07f" for m in "8b"]),
}
NUMBERS = list(TYPES)[:8]
FUNCTIONS = ["{}", "-{}", "abs({})", "exp({})", "log({})", "log10({})", "round({})", "round({}, 1)", "round({}, -1)"]
AGGREGATES = ["count({})", "count(DISTINCT {})", "min({})", "max({})", "sum({})", "avg({})", "avg(cast({} AS double))"]
COMPARISONS = ["=", "<", "<=", ">", ">=", "!="]
# What makes a statement take a route.
SUFFIXES = {"CQL": " ALLOW FILTERING", "pipeline": " OFFSET 0", "DuckDB": " OFFSET 0 + 0"}


def in_duckdb(literal):
    text = str(DURATIONS.get(literal, literal)).strip("'")
    return "NULL" if literal is None else f"'{text}'"


class Table:
    """The same rows in a data folder and in DuckDB. Each type has the columns a_TYPE and b_TYPE."""

    def __init__(self, folder, seed):
        self.draw, self.tools = random.Random(seed), Tools(folder, "test")
        self.columns = {f"{side}_{type}": type for type in TYPES for side in "ab"}
        values = {name: self.column(type) for name, type in self.columns.items()}
        rows = [(id // 3, id, [values[name][id] for name in self.columns]) for id in range(ROW_COUNT)]
        cql = "CREATE KEYSPACE test WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}; USE test;"
        cql += f"CREATE TABLE t (p int, id int, {', '.join(map(' '.join, self.columns.items()))}, PRIMARY KEY (p, id));"
        self.sql = "SET TimeZone = 'UTC'; SET autoinstall_known_extensions = false;"
        definitions = ", ".join(f"{name} {TYPES[type][0]}" for name, type in self.columns.items())
        self.sql += f"CREATE TABLE t (p int, id int, {definitions});"
        for p, id, row in rows:
            literals = ", ".join("null" if value is None else str(value) for value in row)
            cql += f"INSERT INTO t (p, id, {', '.join(self.columns)}) VALUES ({p}, {id}, {literals});"
            self.sql += f"INSERT INTO t VALUES ({p}, {id}, {', '.join(map(in_duckdb, row))});\n"
        self.tools.shell(input=cql)

    def column(self, type):
        """Each of the type's values, a null and some repeats, in a random order."""
        values = [*TYPES[type][1], None]
        return self.draw.sample(values + self.draw.choices(values, k=ROW_COUNT - len(values)), ROW_COUNT)

    def run(self, command, script, mark, count, duckdb=DUCKDB):
        variables = os.environ | {"THOLOS_DUCKDB": duckdb}
        streams = {"input": script, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        done = subprocess.run(command, cwd=self.tools.folder, env=variables, text=True, timeout=600, check=False, **streams)
        outputs = done.stdout.split(mark + "\n")[1:]
        assert len(outputs) == count, done.stdout[-2000:]
        return outputs

    def ask_duckdb(self, statements):
        script = self.sql + "".join(f".print ---\n{statement};\n" for statement in statements)
        return self.run([DUCKDB, "-init", os.devnull, "-jsonlines"], script, "---", len(statements))

    def ask(self, statements, route, format="json", takes_sql=False):
        """What the shell prints for each statement, with its warnings and errors."""
        options = ["-k", "test", "--format", format, "--keep-going"] + ["--sql"] * (takes_sql or route != "CQL")
        script = "".join(f"db\n{statement}{SUFFIXES[route]};\n" for statement in statements)
        mark = '"test"' if format == "json" else "test"
        duckdb = DUCKDB if route == "DuckDB" else "absent"
        return self.run([BINARY, "shell", *self.tools.shell_place, *options], script, mark, len(statements), duckdb)


@pytest.fixture(scope="module", params=seeds(1))
def table(tmp_path_factory, request):
    return Table(tmp_path_factory.mktemp("meanings"), request.param)


def values_in(output):
    """None for an error."""
    if re.search(r"^(standard input:\d+|[A-Z][\w ]+ Error): ", output, re.MULTILINE):
        return None
    lines = [re.sub(r":(-?)(nan|inf)\b", r':"\1\2"', line) for line in output.split("\n") if line.startswith("{")]
    return [json.loads(line, parse_float=Decimal, parse_constant=str).get("r") for line in lines]


def plain(value):
    """A value without the spelling that each of the two programs gives its type."""
    text = str(DURATIONS.get(value, value))
    if text and (match := re.fullmatch(r"(\d{4}-\d\d-\d\d)?[ T]?(?:(\d\d:\d\d:\d\d)(\.\d+)?)?(Z|\+00)?", text)):
        return match[1], match[2] or "00:00:00", float(match[3] or 0)
    try:
        return Decimal(text)
    except ArithmeticError:
        return text


def agree(expression, found, expected):
    if re.search(r"AS (text|ascii)", expression):
        return found == expected
    found, expected = plain(found), plain(expected)
    if not isinstance(found, Decimal) or not isinstance(expected, Decimal):
        return found == expected
    if found.is_nan() or expected.is_nan():
        return found.is_nan() == expected.is_nan()
    # DuckDB rounds a decimal to a float or double first, which shows when large operands cancel.
    slack = (1 if "float" in expression else 1e-8) * bool(re.search(r"decimal [+-] |[+-] b_decimal", expression))
    return found == expected or math.isclose(found, expected, rel_tol=1e-6 if "float" in expression else 1e-14, abs_tol=slack)


def is_same(expression, output, reference, route):
    found, expected = values_in(output), values_in(reference)
    if expected is None:
        # What DuckDB does not know has one meaning. Where it fails on a value, no plausible number may stand.
        is_unknown = re.search(r"(Binder|Catalog|Parser) Error|Unimplemented type", reference)
        # The pipeline, and CQL's varint and decimal, go on where DuckDB's types overflow.
        is_wide = route != "CQL" or re.search(r"AS decimal|_varint [*+-]|[*+-] b_varint", expression)
        is_wider = is_wide and re.search(r"Overflow|out of range|(Failed to|Could not) cast", reference, re.IGNORECASE)
        return is_unknown or is_wider or all(value in [None, "NaN", "Infinity", "-Infinity"] for value in found)
    if expression == "id":
        found, expected = sorted(found), sorted(expected)
    return len(found) == len(expected) and all(agree(expression, *pair) for pair in zip(found, expected, strict=True))


def expressions():
    for type in TYPES:
        yield from (form.format(f"a_{type}") for form in FUNCTIONS)
        yield from (f"cast(a_{type} AS {target})" for target in TYPES)
    pairs = [*itertools.product(NUMBERS, NUMBERS), ("date", "duration"), ("timestamp", "duration"), ("text", "text")]
    yield from (f"a_{left} {sign} b_{right}" for left, right in pairs for sign in "+-*/%")


def cases(table, route):
    """Pairs of a selected expression and a filter. A warning is for a whole statement, so each computes one value."""
    candidates = list(expressions())
    outputs = table.ask([statement(each, "p = 99") for each in candidates], "CQL" if route == "DuckDB" else route)
    for expression, output in zip(candidates, outputs, strict=True):
        if values_in(output) is not None:
            ids = table.draw.sample(range(ROW_COUNT), 3 if " b_" in expression else ROW_COUNT)
            yield from ((expression, f"p = {id // 3} AND id = {id}") for id in ids)
    for type, (_, values) in TYPES.items():
        yield from ((form.format(f"a_{type}"), f"p = {p}") for form in AGGREGATES for p in range(ROW_COUNT // 3 + 2))
        yield from (("id", f"a_{type} {sign} {value}") for sign in COMPARISONS for value in values if type != "duration")
    yield from (("id", f"a_{left} {sign} b_{right}") for left in NUMBERS for right in NUMBERS for sign in "=<")


def statement(expression, filter):
    return f"SELECT {expression} AS r FROM t WHERE {filter}"


def is_warned(output):
    return "warning" in output.lower()


@pytest.mark.parametrize(("route", "least"), [("CQL", 3000), ("pipeline", 1500), ("DuckDB", 30)])
def test_a_value_is_duckdbs_or_gets_a_warning(table, route, least):
    chosen = list(cases(table, route))
    if route == "DuckDB":
        # Each of these statements starts a process.
        chosen = table.draw.sample(chosen, 50)
    statements = [statement(*case) for case in chosen]
    results = zip(chosen, table.ask(statements, route), table.ask_duckdb(statements), strict=True)
    answered = [(case, output, reference) for case, output, reference in results if values_in(output) is not None]
    assert len(answered) >= least
    silent = []
    for case, output, reference in answered:
        if is_warned(output) or is_same(case[0], output, reference, route):
            continue
        # Some warnings come once in a session that takes SQL. For others, it is DuckDB's route that loses something.
        if not any(is_warned(table.ask([statement(*case)], other, takes_sql=True)[0]) for other in [route, "DuckDB"]):
            silent.append(f"{statement(*case)}: {values_in(output)} against {values_in(reference)}")
    assert not silent, "\n".join(silent)


@pytest.mark.parametrize("format", ["json", "csv"])
def test_a_value_has_one_form_on_all_routes(table, format):
    statements = [f"SELECT id, a_{type} AS r FROM t WHERE p IN (0, 1, 2, 3, 4)" for type in TYPES]
    # A pipeline spells a large float as a double, as it always has.
    answers = {
        route: [each.replace("30000000000.0", "3e+10") for each in table.ask(statements, route, format)] for route in SUFFIXES
    }
    changed = [
        (route, type, set(found.split("\n")) ^ set(expected.split("\n")))
        for route in ["pipeline", "DuckDB"]
        for type, found, expected in zip(TYPES, answers[route], answers["CQL"], strict=True)
        if not is_warned(found) and sorted(found.split("\n")) != sorted(expected.split("\n"))
    ]
    assert not changed, "\n".join(map(str, changed))


def test_the_manual_has_the_list_of_the_help(table):
    section = (ROOT / "docs/shell.md").read_text().split("### Where CQL differs from SQL")[1].split("###")[0]
    rows = re.findall(r"^\| (.+) \| (.+) \|$", section.replace("`", ""), re.MULTILINE)[1:]
    listed = table.tools.shell("-e", "HELP SQL").stdout.split("where SQL differs:\n")[1]
    assert [f"{example} gives {result}" for example, result in rows] == [line.strip() for line in listed.strip().split("\n")]
