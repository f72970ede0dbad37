# SPDX-License-Identifier: Apache-2.0
"""Help and refusals lead to the command that does the job."""

import subprocess

import pytest
from nodes import BINARY


def run(folder, *arguments):
    return subprocess.run([BINARY, *arguments], cwd=folder, input="", capture_output=True, text=True, timeout=60, check=False)


def test_the_summary_of_import_names_the_moves(tmp_path):
    summary = run(tmp_path, "import", "--help").stdout.split("\n\n")[0]
    assert "Cassandra" in summary and "MongoDB" in summary


@pytest.mark.parametrize("line", ["shell -e HELP", "export k.t", "import k.t rows.csv"])
def test_a_served_folder_is_refused_with_the_advice_to_connect(node, tmp_path, line):
    (tmp_path / "rows.csv").write_text("p\n1\n")
    command, *rest = line.split()
    done = run(tmp_path, command, "--embedded", node.data, *rest)
    assert done.returncode != 0 and "in use by another" in done.stderr and done.stderr.count("--host") == 1, done.stderr
