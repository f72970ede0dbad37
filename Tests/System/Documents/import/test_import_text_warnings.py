# SPDX-License-Identifier: Apache-2.0
"""The import warns of values that stay text: alike for every format, and only if that is news."""

import json
import os

import duckdb_cli
import pytest
from command_line import Tools
from nodes import BINARY

EVENTS = [{"created": f"2024-05-1{n}T08:30:00Z", "opens": "9:30", "code": f"0{n}", "note": "2024-05-14"} for n in range(3)]
EVENTS[2]["note"] = "soon"
FILES = {
    "csv": "".join(",".join(row) + "\n" for row in [EVENTS[0], *(event.values() for event in EVENTS)]).encode(),
    "jsonl": "".join(json.dumps(event) + "\n" for event in EVENTS).encode(),
}


def warnings(folder, name, content, *options):
    (folder / name).write_bytes(content)
    return Tools(folder, "test").run([BINARY, "import", "--embedded", "data", *options, name]).stderr.splitlines()


@pytest.mark.parametrize("kind", FILES)
def test_times_that_stay_text_get_the_same_warnings(tmp_path, kind):
    assert warnings(tmp_path, f"t.{kind}", FILES[kind], "--documents") == [
        "warning: created is stored as text; --type created=date converts it",
        (
            "warning: opens is stored as text, in which 9:30 sorts after 14:00; only a table has times of day, with "
            "--row-number row_number --type opens=time"
        ),
    ]


def test_parquet_gets_that_warning_for_its_strings(tmp_path, monkeypatch):
    monkeypatch.setenv("THOLOS_DUCKDB", os.environ.get("THOLOS_DUCKDB") or duckdb_cli.__path__[0] + "/duckdb")
    query = "COPY (SELECT '2024-05-14' AS created, DATE '2024-05-15' AS paid, [1] AS items) TO 'a.parquet'"
    Tools(tmp_path, "test").run([os.environ["THOLOS_DUCKDB"], "-c", query])
    said = warnings(tmp_path, "t.parquet", (tmp_path / "a.parquet").read_bytes())
    assert said == ["warning: created is stored as text; --type created=date converts it"]


def test_the_advice_for_nested_times_works(tmp_path):
    content = b'{"day": "8/15/14", "log": [{"at": "2024-05-14T08:30:00Z"}, {"at": null}], "kept": "2024-05-14"}\n'
    assert warnings(tmp_path, "t.jsonl", content, "--type", "kept=string") == [
        """warning: day is stored as text; with --type day=date, --date-format '%m/%d/%y' reads "8/15/14" as a date""",
        "warning: log.at is stored as text; --type 'log.at=date' converts it",
    ]
    options = ["--type", "kept=string", "--type", "log.at=date", "--type", "day=date", "--date-format", "%m/%d/%y"]
    assert warnings(tmp_path, "u.jsonl", content, *options) == []
    [stored] = Tools(tmp_path, "test").query("db.u.find()")
    assert (stored["day"], stored["log"][0]["at"]) == ({"$date": "2014-08-15T00:00:00Z"}, {"$date": "2024-05-14T08:30:00Z"})


@pytest.mark.parametrize("options", [[], ["--documents"]])
def test_append_warns_only_of_the_first_numbers_in_a_column_of_text(tmp_path, options):
    warnings(tmp_path, "t.csv", b"id,zip,size\n1,01234,small\n2,90210,large\n", *options)
    [warning] = warnings(tmp_path, "t.csv", b"id,zip,size\n3,10001,38\n", "--append")
    assert "size" in warning and "like its stored values" in warning
    assert warnings(tmp_path, "t.csv", b"id,zip,size\n4,10002,40\n", "--append") == []
    rows = Tools(tmp_path, "test").query("db.t.find()")
    assert sorted(row["size"] for row in rows) == ["38", "40", "large", "small"]
