# SPDX-License-Identifier: Apache-2.0
"""Runs the examples of the manual as they are printed, and checks its links to headings.

In a `console` block, a command follows `$`, the shell's input follows its prompt, and the rest is output. In a `python` block,
the comment after a `print` is its output. `…` stands for any text. Neither the amount of white space counts, nor what is `VARYING`.
A page with such blocks belongs to one of the `SCENES`, unless they all begin with the prompt `tholos:shop>`.
"""

import dataclasses
import math
import os
import re
import signal
import subprocess
import sys
import textwrap
import time

import pytest
from nodes import BINARY, ROOT

PAGES = [ROOT / "README.md", *sorted(ROOT.glob("docs/**/*.md"))]
NAMES = [str(page.relative_to(ROOT)) for page in PAGES]
NETWORK = "127.0.145"
IN_SHOP = "./tools/quick shell --embedded ./data -k shop"
# Stands in for tools/quick, which would build, and moves the default address to this file's network.
LAUNCHER = """#!/bin/bash
case "$*" in
    *--host* | *--embedded* | sstable* | import*--dry-run*) exec "$THOLOS_BINARY" "$@" ;;
    *) exec "$THOLOS_BINARY" "$1" --host "$THOLOS_CLUSTER_NET.1" "${@:2}" ;;
esac
"""
VARYING = {
    "<time>": r"\d{4}-\d\d-\d\dT[\d:.]+Z",
    "<id>": r"[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}",
    "<size>": r"\d[\d.,]* ([KMG]iB|B|bytes)\b",
    "<duration>": r"\d[\d.]* m?s\b",
    "<rate>": r"\d[\d,]* (?=\w+/s\b)",
}


@dataclasses.dataclass(frozen=True)
class Setup:
    """What a page tells in words about one of its commands."""

    before: tuple[str, ...] = ()
    exit_code: int = 0
    # The output is a sample, so its numbers vary.
    is_sampled: bool = False


def shell(statements, host="db1"):
    return f'tholos shell --host {host} -e "{statements}"'


def transaction(statements):
    return f"use bank; session.startTransaction(); {statements}; session.commitTransaction()"


# The pages of a scene run in this order, in one folder.
SCENES = {
    "one node": [
        *("docs/import.md", "README.md", "docs/sstable-tool.md", "docs/monitoring.md"),
        *("docs/from-cassandra.md", "docs/export.md", "docs/backup.md", "docs/security.md"),
    ],
    "tutorial": ["docs/tutorial.md"],
    "three nodes": ["docs/upgrades.md", "docs/concepts.md", "docs/cluster.md", "docs/troubleshooting.md"],
    # A second node stands in for MongoDB.
    "two nodes": ["docs/from-mongodb.md"],
}
# By the page and a part of the command.
SETUPS = {
    ("docs/import.md", "cat "): Setup(
        (
            "printf 'carrier,name\\nXX,a,b\\nYY,c\\nZZ,d\\n' >bad.csv",
            "! tholos import --embedded ./data travel.airlines bad.csv",
        )
    ),
    ("docs/sstable-tool.md", "why-kept"): Setup(
        (shell("DELETE FROM travel.airlines WHERE carrier IN ('YY', 'ZZ')"), "tholos admin flush")
    ),
    ("docs/monitoring.md", "toppartitions"): Setup(
        ("while sleep 0.1; do echo \"INSERT INTO shop.orders (customer, number) VALUES ('ada', 1);\"; done | tholos shell &",),
        is_sampled=True,
    ),
    ("docs/from-cassandra.md", "import"): Setup(
        (
            shell(
                "CREATE TABLE shop.events (k int, a int, b int, v text, s text static, ss set<int> static, PRIMARY KEY (k, a, b))"
                " WITH CLUSTERING ORDER BY (a ASC, b DESC)"
            ),
            "for n in 1 2 3; do mkdir -p node$n/move; "
            + f"cp '{ROOT}'/Tests/System/Drivers/cassandra/deletions/me-$n-* node$n/move; done",
        )
    ),
    ("docs/export.md", "--follow"): Setup((shell("use shop; db.carts.insertOne({_id: 1, paid: false})"),)),
    ("docs/export.md", "cat "): Setup(
        (
            "until [ -s carts.ndjson ]; do sleep 0.1; done",
            shell("use shop; db.carts.updateOne({_id: 1}, {\\$set: {paid: true}}); db.carts.deleteOne({_id: 1})"),
        )
    ),
    # Each transaction has one time. The files are named after the page's times.
    ("docs/backup.md", "listchanges"): Setup(
        (
            shell("use bank; db.accounts.insertMany([" + "{}," * 50 + "]); db.ledger.insertOne({})"),
            "tholos admin enablehistory bank",
            "sleep 1; date -u +%FT%TZ >14:02:00",
            shell(transaction("db.accounts.updateMany({}, {\\$set: {n: 1}})")),
            "sleep 1; date -u +%FT%TZ >14:02:07",
            shell(transaction("db.accounts.deleteMany({}); db.ledger.insertMany([" + "{}," * 215 + "])")),
        )
    ),
    ("docs/security.md", "audit"): Setup(("tholos admin clearsnapshot --all",)),
    ("docs/upgrades.md", "status"): Setup(("THOLOS_FEATURE_LEVEL=9 ./tools/cluster up 3",)),
    ("docs/concepts.md", "getendpoints"): Setup(
        (
            "tholos admin raisefeaturelevel",
            shell(
                "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3};"
                "CREATE TABLE shop.orders (customer text PRIMARY KEY)"
            ),
        )
    ),
    ("docs/cluster.md", "status"): Setup(("./tools/cluster stop 3",)),
    ("docs/troubleshooting.md", "doctor"): Setup(exit_code=1),
    ("docs/from-mongodb.md", "--follow"): Setup(
        (
            "tholos serve --data data",
            "tholos serve --data source --host db2",
            "seq 1000 | sed 's/.*/{_id: &, total: 1}/' | tholos import --host db2 --documents shop.orders --format json -",
            shell("use admin; db.runCommand({createUser: 'mover', pwd: 'secret', roles: ['backup', 'readAnyDatabase']})", "db2"),
            "echo secret >password",
        )
    ),
    ("docs/from-mongodb.md", "--verify"): Setup((shell("use shop; db.orders.replaceOne({_id: 17}, {total: 2})"),), exit_code=1),
    ("docs/from-mongodb.md", "--dry-run"): Setup(
        (
            "mkdir -p dump/shop; touch dump/shop/readings.bson",
            """echo '{"options": {"timeseries": {"timeField": "at"}}}' >dump/shop/readings.metadata.json""",
        ),
        exit_code=2,
    ),
}
# Output that no command prints, and the Swift test that expects the same text.
QUOTED = {"docs/client.md": "Tests/Unit/LibraryTests/SessionTests+Documents.swift"}
# The first words of what a reader types. Any other line of an indented block counts as output.
TYPED = re.compile(
    r"(\$ )?(\S*/)?(tholos|tools/\S+|packaging/\S+|python|swift|curl|pip|sudo|sudoedit|tar|cd|export|use)( |$)"
    r"|(docker|helm|kubectl|mongodump|mongorestore) "
    r"|(SELECT|SQL|CREATE|ALTER|GRANT|COPY|IMPORT) |db\.|\w+=|\[Service]|dependencies: |targets: "
)
# These pages also indent diagrams, grammars and the contents of files.
DRAWN = (
    "docs/internals/architecture.md",
    "docs/internals/storage.md",
    "docs/internals/simulation.md",
    "docs/internals/formats/",
)


@dataclasses.dataclass
class Step:
    command: str
    typed: str = ""
    shown: str = ""


def blocks(text):
    """Each block with its language, which is `indented` for one without a fence."""
    fenced = r"^ *```(\w*)\n((?s:.*?))^ *```"
    for language, code, indented in re.findall(rf"{fenced}|(?<=\n\n)((?: {{4}}.*\n|\n(?= {{4}}))+)", text, re.MULTILINE):
        yield ("indented", textwrap.dedent(indented)) if indented else (language, textwrap.dedent(code))


def blocks_of(page):
    return list(blocks((ROOT / page).read_text()))


def shows_output(language, text):
    if language == "indented":
        lines = [line for line in text.splitlines() if line[:1].strip()]
        # What follows a prompted command is its output, however it begins.
        prompts = {line.startswith("$ ") for line in lines}
        return len(prompts) > 1 or not all(map(TYPED.match, lines))
    is_code = language in ("python", "java", "go", "js", "swift", "sh", "sql", "yaml", "haproxy", "mermaid")
    return not is_code or re.search(r"print\(.*  (#|//) |^\s*(#|//|--) *(=>|[Pp]rints|[Oo]utput)", text, re.MULTILINE) is not None


def steps(page):
    """A block that begins with the shell's prompt goes on with the last command, or else in the README's keyspace."""
    found = []
    for language, text in blocks_of(page):
        if language == "python" and shows_output(language, text):
            found.append(Step(f"'{sys.executable}' -", text, "\n".join(re.findall(r"print\(.*  # (.*)", text))))
        for line in text.splitlines(keepends=True) if language == "console" else []:
            if line.startswith("$ "):
                found.append(Step(line[2:].strip()))
            elif prompt := re.match(r"tholos(:\w+)?> |   \.\.\. ", line):
                found = found or [Step(IN_SHOP)]
                found[-1].typed += line[prompt.end() :]
            else:
                found[-1].shown += line
    return found


def moved(text):
    return re.sub(r"\b(127\.0\.0\.|db)(\d)\b", rf"{NETWORK}.\2", text)


def is_shown(output, shown, is_sampled=False):
    def plain(text):
        for name, pattern in VARYING.items():
            text = re.sub(pattern, name, text)
        return " ".join((re.sub(r"\d+", "0", text) if is_sampled else text).split())

    pattern = ".*".join(re.escape(plain(part)) for part in re.split(r"(?:…\s*)+", shown))
    return re.fullmatch(pattern, plain(output)) is not None


class Reader:
    """Types commands in a folder that has the tools of a checkout."""

    def __init__(self, folder):
        self.folder = folder
        self.running = []
        (folder / "tools").mkdir()
        for name in ["cluster", "sample"]:
            (folder / "tools" / name).symlink_to(ROOT / "tools" / name)
        for name in ["quick", "tholos"]:
            (folder / "tools" / name).write_text(LAUNCHER)
            (folder / "tools" / name).chmod(0o755)
        environment = {name: value for name, value in os.environ.items() if not re.match("THOLOS_(?!DUCKDB$)", name)}
        environment |= {"THOLOS_BINARY": os.path.abspath(BINARY), "THOLOS_CLUSTER_NET": NETWORK, "THOLOS_NUM_SHARDS": "2"}
        environment |= {"PATH": f"{folder}/tools:{os.environ['PATH']}", "SOURCE": moved("mongodb://mover@db2")}
        # A debug build on a loaded machine can miss the default deadlines.
        environment |= {f"THOLOS_{name}_TIMEOUT": "20s" for name in ["READ_REQUEST", "WRITE_REQUEST", "CAS_CONTENTION"]}
        self.options = {"shell": True, "cwd": folder, "env": environment, "stderr": subprocess.STDOUT, "encoding": "utf-8"}

    def follow(self, page):
        for step in steps(page):
            setup = next((each for (name, part), each in SETUPS.items() if name == page and part in step.command), Setup())
            for command in setup.before:
                self.run(Step(command, shown="…"))
            self.run(step, setup)

    def start(self, command, shown):
        """Leaves a command running, once it has printed what the page shows."""
        log = self.folder / f"running-{len(self.running)}.log"
        with log.open("w") as file:
            self.running.append(subprocess.Popen(command.removesuffix("&"), stdout=file, start_new_session=True, **self.options))
        deadline = time.monotonic() + 120
        while not command.endswith("&"):
            # A terminal shows neither the time nor the level.
            output = re.sub(r"(?m)^\S+ INFO ", "", log.read_text())
            if is_shown(output, shown) and (" serve " not in command or "Ready in" in output):
                return
            assert self.running[-1].poll() is None and time.monotonic() < deadline, f"{command} printed:\n{output}"
            time.sleep(0.1)

    def run(self, step, setup=Setup()):
        # A time in a command stands for the one that its setup has saved.
        command = moved(re.sub(r"\d{4}-[\d-]+T([\d:]+)Z", r"$(cat \1)", step.command))
        typed = moved(step.typed)
        shown = moved(step.shown)
        if re.search(" serve | --follow|&$", command):
            return self.start(command, shown)
        # At its prompt, the shell goes on after an error that a page shows.
        goes_on = " shell " in command and "error" in shown
        command += " --keep-going" * goes_on
        # Nodes learn of a started peer by gossip, and files are written in the background. A reader's typing leaves time for both.
        only_looks = re.search("admin (status|doctor|toppartitions)|^(cat|tail) ", command)
        may_fail = re.search("admin (backup|raisefeaturelevel)|countDocuments", command)
        deadline = time.monotonic() + 60
        while True:
            result = subprocess.run(command, input=typed, stdout=subprocess.PIPE, timeout=300, check=False, **self.options)
            if result.returncode == max(goes_on, setup.exit_code) and is_shown(result.stdout, shown, setup.is_sampled):
                return None
            may_settle = (only_looks or (may_fail and result.returncode != 0)) and time.monotonic() < deadline
            assert may_settle, f"{command} exited with {result.returncode} and printed:\n{result.stdout}"
            time.sleep(0.3)


@pytest.fixture
def reader(tmp_path):
    reader = Reader(tmp_path)
    yield reader
    for process in reader.running:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
    reader.run(Step("./tools/cluster clean"))


SHELL_PAGES = [page for page in NAMES if [step.command for step in steps(page)] == [IN_SHOP]]


@pytest.mark.parametrize("scene", SCENES)
def test_the_commands_print_what_the_pages_show(reader, scene):
    for page in SCENES[scene]:
        assert steps(page), page
        reader.follow(page)


@pytest.mark.parametrize("page", SHELL_PAGES)
def test_the_shell_prints_what_the_page_shows(reader, page):
    """The reader has typed the README's session in the shell, and goes on in its keyspace."""
    reader.run(steps("README.md")[2])
    reader.follow(page)


@pytest.mark.parametrize("page", NAMES)
def test_every_example_with_output_is_run(page):
    is_run = page in SHELL_PAGES or any(page in pages for pages in SCENES.values())
    for language, text in blocks_of(page):
        if not shows_output(language, text):
            continue
        if language in ("console", "python"):
            assert is_run, f"add {page} to a scene"
        elif not (language == "indented" and page.startswith(DRAWN)):
            expected = (ROOT / QUOTED[page]).read_text() if page in QUOTED else ""
            assert text.strip() in expected, f"make this a console block, or add its first word to TYPED:\n{text}"


@pytest.mark.parametrize(
    ("block", "expected"),
    [
        ("    $ tholos admin version\n    tholos 0.4.0", True),
        ("    tholos admin version\n\n    Release: 0.4.0", True),
        ("    tholos> use shop", True),
        ("```\nRelease: 0.4.0\n```", True),
        ("```js\nprint(1 + 1)  // 2\n```", True),
        ("    tholos admin flush    # on each node\n    ./tools/cluster up", False),
        ("```sh\n# On each node\ntholos admin flush\n```", False),
    ],
)
def test_output_is_told_from_input(block, expected):
    assert [shows_output(*found) for found in blocks(f"Text:\n\n{block}\n")] == [expected]


def test_the_index_names_every_page():
    indexes = [ROOT / "docs/README.md", ROOT / "docs/internals/architecture.md"]
    named = {index.parent / path for index in indexes for path in re.findall(r"\]\((.*?)\)", index.read_text())}
    assert [page.name for page in PAGES if page.name != "README.md" and page not in named] == []


def test_the_examples_of_data_modelling_run(reader):
    script = "use shop\ndb.orders.insertOne({customer: 'ada'})\n" + "".join(text for _, text in blocks_of("docs/data-modelling.md"))
    reader.run(Step("./tools/quick shell --embedded ./data", script, "…(0 rows)…customer_1_placed_-1…customer: 'ada'…"))


def test_the_example_of_a_transfer_pays_only_a_payee_that_exists(reader):
    (example,) = (text for language, text in blocks_of("docs/transactions.md") if language == "sql")
    create, transfer = example.split("\n\n")
    script = f"use shop\ndb.notes.insertOne({{}})\n{create}\n"
    for name in ["ada", "bob"]:
        script += f"INSERT INTO accounts (id, balance) VALUES ('{name}', 50);\n{transfer}"
    script += "SELECT * FROM accounts WHERE id IN ('ada', 'bob');"
    reader.run(Step("./tools/quick shell --embedded ./data", script, "…ada | 40 bob | 60 (2 rows)"))


def test_the_ratios_of_the_benchmarks_follow_from_their_columns():
    compared = []
    for table in re.findall(r"(?m)(?:^\|.*\n)+", (ROOT / "docs/benchmarks.md").read_text()):
        header, _, *rows = [[cell.strip(" *") for cell in line.split("|")] for line in table.splitlines()]
        for column in range(len(header)):
            if header[column : column + 3] == ["MongoDB", "Tholos", "ratio"]:
                compared += [(row[1], *(float(cell.replace(",", "")) for cell in row[column : column + 3])) for row in rows]
    assert len(compared) >= 9

    def bounds(figure):
        half = 10 ** math.floor(math.log10(figure)) / 20
        return figure - half, figure + half

    # Each figure is rounded to two digits.
    for name, *figures in compared:
        other, own, ratio = map(bounds, figures)
        assert own[0] / other[1] <= ratio[1] and ratio[0] <= own[1] / other[0], name


def test_other_output_is_noticed():
    assert is_shown("read  16 in\n3 files", "read 16 … files")
    assert not is_shown("read 15 in 3 files", "read 16 … files")
    assert not is_shown("12", "2")
    assert not is_shown("failed", "")
    assert is_shown("16 rows, 2.5 KiB in 0.4 s", "16 rows, 1 MiB in 3 s")
    assert not is_shown("15 rows, 2.5 KiB in 0.4 s", "16 rows, 1 MiB in 3 s")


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


def test_messages_and_alerts_link_to_headings():
    link = re.compile(r"[Ss]ee '([^']+)' in (docs/[\w/-]+\.md)")
    alerts = (ROOT / "conf/tholos-alerts.yml").read_text().split("- alert: ")[1:]
    assert [alert.split()[0] for alert in alerts if not link.search(alert)] == []
    sources = (path.read_text() for path in (ROOT / "Sources").rglob("*.swift"))
    text = "".join([*alerts, *(source for source in sources if "docs/" in source)])
    links = link.findall(text)
    assert [(title, page) for title, page in links if f"# {title}\n" not in (ROOT / page).read_text()] == []
    # A link in another form would go unchecked.
    assert "docs/troubleshooting.md" not in link.sub("", text)


def test_troubleshooting_lists_every_alert():
    alerts = re.findall(r"- alert: (\w+)", (ROOT / "conf/tholos-alerts.yml").read_text())
    assert set(re.findall(r"`(Tholos\w+)`", (ROOT / "docs/troubleshooting.md").read_text())) == set(alerts)
