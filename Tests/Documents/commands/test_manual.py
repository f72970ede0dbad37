# SPDX-License-Identifier: Apache-2.0
"""Runs the examples of the manual as they are printed, and checks its links to headings.

In a `console` block, a command follows `$`, the shell's input follows its prompt, and the rest is output. In a `python` block,
the comment after a `print` is its output. `…` stands for any text, and the amount of white space does not count.
"""

import dataclasses
import os
import re
import subprocess
import sys
import time

import pytest
from nodes import BINARY, ROOT

PAGES = [ROOT / "README.md", *sorted(ROOT.glob("docs/**/*.md"))]
NETWORK = "127.0.145"
# Stands in for tools/quick, which would build, and moves the default address to this file's network.
LAUNCHER = f"""#!/bin/bash
case "$*" in
    *--host* | *--embedded* | sstable*) exec "$THOLOS_BINARY" "$@" ;;
    *) exec "$THOLOS_BINARY" "$1" --host {NETWORK}.1 "${{@:2}}" ;;
esac
"""


@dataclasses.dataclass
class Step:
    command: str
    typed: str = ""
    shown: str = ""


def blocks(page):
    text = (ROOT / page).read_text().replace("127.0.0.", f"{NETWORK}.")
    return re.findall(r"^```(\w*)\n(.*?)^```", text, re.DOTALL | re.MULTILINE)


def console_steps(text, earlier=()):
    """Adds a block's commands to the earlier ones. A block may also go on with the last of those."""
    found = list(earlier)
    for line in text.splitlines(keepends=True):
        if line.startswith("$ "):
            found.append(Step(line[2:].strip()))
        elif prompt := re.match(r"tholos(:\w+)?> |   \.\.\. ", line):
            found[-1].typed += line[prompt.end() :]
        else:
            found[-1].shown += line
    return found


def steps(page):
    found = []
    for language, text in blocks(page):
        if language == "python":
            found.append(Step(f"'{sys.executable}' -", text, "\n".join(re.findall(r"print\(.*  # (.*)", text))))
            continue
        assert language == "console", f"{page} has a block that is not run"
        found = console_steps(text, found)
    return found


def is_shown(output, shown):
    pattern = ".*".join(re.escape(" ".join(part.split())) for part in re.split(r"(?:…\s*)+", shown))
    return re.fullmatch(pattern, " ".join(output.split())) is not None


class Reader:
    """Types commands in a folder that has the tools of a checkout."""

    def __init__(self, folder):
        self.folder = folder
        self.servers = []
        (folder / "tools").mkdir()
        for name in ["cluster", "sample"]:
            (folder / "tools" / name).symlink_to(ROOT / "tools" / name)
        (folder / "tools/quick").write_text(LAUNCHER)
        (folder / "tools/quick").chmod(0o755)
        environment = {name: value for name, value in os.environ.items() if not name.startswith("THOLOS_")}
        environment |= {"THOLOS_BINARY": os.path.abspath(BINARY), "THOLOS_CLUSTER_NET": NETWORK, "THOLOS_NUM_SHARDS": "2"}
        # A debug build on a loaded machine can miss the default deadlines.
        environment |= {f"THOLOS_{name}_TIMEOUT": "20s" for name in ["READ_REQUEST", "WRITE_REQUEST", "CAS_CONTENTION"]}
        self.options = {"shell": True, "cwd": folder, "env": environment, "stderr": subprocess.STDOUT, "encoding": "utf-8"}

    def serve(self, step):
        log = self.folder / "serve.log"
        with log.open("w") as file:
            self.servers.append(subprocess.Popen(f"exec {step.command}", stdout=file, **self.options))
        deadline = time.monotonic() + 120
        while "Ready in" not in log.read_text():
            assert self.servers[-1].poll() is None and time.monotonic() < deadline, log.read_text()
            time.sleep(0.1)
        # A terminal shows neither the time nor the level.
        assert is_shown(re.sub(r"(?m)^\S+ INFO ", "", log.read_text()), step.shown), log.read_text()

    def run(self, step):
        # At its prompt, the shell goes on after an error that a page shows.
        goes_on = " shell " in step.command and "error" in step.shown
        command = step.command + " --keep-going" * goes_on
        # Nodes learn of a started peer by gossip, which a reader's typing leaves time for.
        deadline = time.monotonic() + (60 if re.search("admin (status|backup)|countDocuments", command) else 0)
        while True:
            result = subprocess.run(command, input=step.typed, stdout=subprocess.PIPE, timeout=300, check=False, **self.options)
            if result.returncode == int(goes_on) and is_shown(result.stdout, step.shown):
                return
            may_settle = (result.returncode != 0 or "admin status" in command) and time.monotonic() < deadline
            assert may_settle, f"{command} exited with {result.returncode} and printed:\n{result.stdout}"
            time.sleep(0.5)


@pytest.fixture
def reader(tmp_path):
    reader = Reader(tmp_path)
    yield reader
    for server in reader.servers:
        server.kill()
        server.wait()
    reader.run(Step("./tools/cluster clean"))


@pytest.mark.parametrize("page", ["README.md", "docs/tutorial.md"])
def test_the_commands_print_what_the_page_shows(reader, page):
    assert len(steps(page)) >= 5
    for step in steps(page):
        if " serve " in step.command:
            reader.serve(step)
        else:
            reader.run(step)


@pytest.mark.parametrize("page", [page.name for page in PAGES if "```console\ntholos:shop> " in page.read_text()])
def test_the_shell_prints_what_the_page_shows(reader, page):
    """The reader has typed the README's first example, and goes on in its keyspace."""
    first = steps("README.md")[0]
    reader.run(first)
    text = "".join(text for language, text in blocks(f"docs/{page}") if language == "console" and text.startswith("tholos:shop> "))
    (step,) = console_steps(f"$ {first.command} -k shop\n{text}")
    reader.run(step)


def test_the_index_names_every_page():
    named = "".join((ROOT / "docs" / index).read_text() for index in ["README.md", "architecture.md"])
    assert [page.name for page in PAGES if page.name != "README.md" and f"]({page.relative_to(ROOT / 'docs')})" not in named] == []


def test_the_examples_of_data_modelling_run(reader):
    script = "use shop\ndb.orders.insertOne({customer: 'ada'})\n" + "".join(text for _, text in blocks("docs/data-modelling.md"))
    reader.run(Step("./tools/quick shell --embedded ./data", script, "…(0 rows)…customer_1_placed_-1…customer: 'ada'…"))


def test_the_ratios_of_the_benchmarks_follow_from_their_columns():
    compared = []
    for table in re.findall(r"(?m)(?:^\|.*\n)+", (ROOT / "docs/benchmarks.md").read_text()):
        header, _, *rows = [[cell.strip(" *") for cell in line.split("|")] for line in table.splitlines()]
        for column in range(len(header)):
            if header[column : column + 3] == ["MongoDB", "Tholos", "ratio"]:
                compared += [(row[1], *(float(cell.replace(",", "")) for cell in row[column : column + 3])) for row in rows]
    assert len(compared) >= 10
    assert [name for name, other, own, ratio in compared if ratio != pytest.approx(own / other, rel=0.02, abs=0.005)] == []


def test_other_output_is_noticed():
    assert is_shown("read  16 in\n3 ms", "read 16 … ms")
    assert not is_shown("read 15 in 3 ms", "read 16 … ms")
    assert not is_shown("12", "2")
    assert not is_shown("failed", "")


def test_links_lead_to_headings():
    def anchors(page):
        titles = re.findall(r"(?m)^#+ (.*)", page.read_text())
        return {re.sub(r"[^\w -]", "", title).lower().replace(" ", "-") for title in titles}

    broken = [
        f"{page.relative_to(ROOT)}: {path}#{anchor}"
        for page in [*PAGES, ROOT / "CHANGELOG.md"]
        for path, anchor in re.findall(r"\]\(([\w./-]*)#([\w-]+)\)", page.read_text())
        if anchor not in anchors(page.parent / path if path else page)
    ]
    assert broken == []
