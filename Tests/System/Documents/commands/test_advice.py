# SPDX-License-Identifier: Apache-2.0
"""Help and refusals lead to the command that does the job."""

import subprocess

from nodes import BINARY


def run(folder, *arguments):
    return subprocess.run([BINARY, *arguments], cwd=folder, input="", capture_output=True, text=True, timeout=60, check=False)


def test_the_summary_of_import_names_the_moves(tmp_path):
    summary = run(tmp_path, "import", "--help").stdout.split("\n\n")[0]
    assert "Cassandra" in summary and "MongoDB" in summary
