# SPDX-License-Identifier: Apache-2.0
"""Commands like those of applications, against the answers that MongoDB 8.3.7 gave.

`python answers/run.py URI answers/practice.jsonl.gz --check --only CATEGORY` shows the differences of one category.
"""

import gzip
import json
import pathlib
import re
import subprocess
import sys

import pytest

ANSWERS = pathlib.Path(__file__).parent / "answers"
# These need parts of the language that Tholos doesn't have.
INCOMPLETE = {"index-text", "index-geo", "collation", "expressions", "pipelines", "joins", "summaries", "validators"}


def categories(file):
    with gzip.open(ANSWERS / file, "rt") as lines:
        return sorted({json.loads(line)["category"] for line in lines} - INCOMPLETE)


@pytest.mark.parametrize("file", ["practice.jsonl.gz", "reports.jsonl.gz"])
def test_98_percent_of_the_answers_agree_in_each_category(node, file):
    wanted = categories(file)
    command = [sys.executable, ANSWERS / "run.py", node.uri, ANSWERS / file, "--check", *(f"--only={name}" for name in wanted)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    rows = re.findall(r"^(\S+) +(\d+) +(\d+) +[\d.]+$", done.stdout, re.MULTILINE)
    shares = {name: int(agreeing) / int(steps) for name, steps, agreeing in rows}
    assert sorted(shares) == wanted, done.stdout + done.stderr
    assert {name: share for name, share in shares.items() if share < 0.98} == {}, done.stdout
