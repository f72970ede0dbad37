# SPDX-License-Identifier: Apache-2.0
"""Commands like those of applications, against the answers that MongoDB 8.3.7 gave.

`python answers/run.py URI answers/practice.jsonl.gz --check --only CATEGORY` shows the differences of one category.
"""

import gzip
import json
import pathlib
import subprocess
import sys

import pytest

ANSWERS = pathlib.Path(__file__).parent / "answers"
# These need parts of the language that Tholos doesn't have.
INCOMPLETE = {"index-text", "index-geo", "collation", "expressions", "pipelines", "joins", "summaries", "validators"}


def categories(file):
    with gzip.open(ANSWERS / file, "rt") as lines:
        return sorted({json.loads(line)["category"] for line in lines} - INCOMPLETE)


@pytest.mark.parametrize(
    ("file", "category"), [(file, category) for file in ("practice.jsonl.gz", "reports.jsonl.gz") for category in categories(file)]
)
def test_98_percent_of_the_answers_agree(node, file, category):
    command = [sys.executable, ANSWERS / "run.py", node.uri, ANSWERS / file, "--check", "--only", category]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    totals = [line.split() for line in done.stdout.splitlines() if line.startswith("agree ")]
    assert totals, done.stdout + done.stderr
    _, agreeing, _, steps, *_ = totals[0]
    assert int(agreeing) >= 0.98 * int(steps), done.stdout
