# SPDX-License-Identifier: Apache-2.0
"""The import warns of rows of totals, and of the reading options that an earlier run had."""

import json

import pytest
from command_line import Tools
from nodes import BINARY


def load(folder, name, text, *options):
    (folder / name).write_text(text)
    done = Tools(folder, "test").run([BINARY, "import", "--embedded", "data", "--append", *options, "test.t", name])
    return done.stdout + done.stderr


@pytest.mark.parametrize(("last", "is_total"), [("Total,8,920", True), ("Total Recall,1,40", False)])
def test_a_total_of_a_csv_file_gets_a_warning(tmp_path, last, is_total):
    said = load(tmp_path, "a.csv", f"region,units,amount\nNorth,3,120\nSouth,5,800\n{last}\n")
    assert ("the totals in line 4" in said) == is_total


@pytest.mark.parametrize(
    ("kind", "options", "texts"),
    [
        ("json", ["--array", "games"], [json.dumps({"name": "a", "games": [{"n": n, "score": {"home": 1}}]}) for n in range(3)]),
        ("tsv", ["--quote", "none"], [f'id\tsize\n{n}\t"a"\n' for n in range(3)]),
        ("csv", ["--file-name", "file"], [f"id,n\n{n},5\n" for n in range(3)]),
    ],
)
def test_a_run_without_an_option_of_the_first_names_it(tmp_path, kind, options, texts):
    load(tmp_path, f"a.{kind}", texts[0], *options)
    assert "was imported with" not in load(tmp_path, f"b.{kind}", texts[1], *options)
    assert f"was imported with {' '.join(options)}, which this import does not use" in load(tmp_path, f"c.{kind}", texts[2])


def test_a_table_remembers_the_option_of_a_later_run(tmp_path):
    load(tmp_path, "mon.csv", "id;amount\n1;12\n2;800\n")
    load(tmp_path, "tue.csv", "id;amount\n3;1.250,50\n4;3,5\n", "--decimal", ",")
    assert "was imported with --decimal ','" in load(tmp_path, "wed.csv", "id;amount\n5;1.250\n")
    assert "was imported with" not in load(tmp_path, "thu.csv", "id;amount\n6;1.5\n", "--no-recipe")
