# SPDX-License-Identifier: Apache-2.0
"""`tholos shell` with a person at a terminal of 80 columns and 24 lines."""

import fcntl
import os
import pty
import select
import signal
import struct
import subprocess
import termios

import pytest
from nodes import BINARY

PROMPT, MORE = "> ", "---MORE---"


class Terminal:
    def __init__(self, command, folder, pager):
        self.screen, side = pty.openpty()
        fcntl.ioctl(side, termios.TIOCSWINSZ, struct.pack("4H", 24, 80, 0, 0))
        variables = {"TERM": "xterm", "THOLOS_HISTORY": "", "PAGER": pager, "EDITOR": "sed -i s/c01/c02/", "VISUAL": ""}
        self.process = subprocess.Popen(command, cwd=folder, stdin=side, stdout=side, stderr=side, env=os.environ | variables)
        os.close(side)
        self.type("")

    def type(self, keys, until=PROMPT):
        """Returns the lines that appear up to the next prompt or question."""
        os.write(self.screen, keys.encode(errors="surrogateescape"))
        shown = b""
        while not shown.endswith(until.encode()):
            assert select.select([self.screen], [], [], 60)[0], shown
            shown += os.read(self.screen, 65536)
        lines = shown.decode(errors="surrogateescape").split("\r\n")
        # The terminal echoes the keys too if they come before the shell has taken it over.
        return lines[1:] if lines[1:2] == lines[:1] else lines


@pytest.fixture
def pager():
    return "cat >paged"


@pytest.fixture
def terminal(node, session, tmp_path, pager):
    names = [f"c{number:02}" for number in range(20)]
    session.execute(f"CREATE TABLE t (p int, id int, a text, {', '.join(f'{name} bigint' for name in names)}, PRIMARY KEY (p, id))")
    for number in range(40):
        session.execute(f"INSERT INTO t (p, id, a, c01, c02, c19) VALUES (0, {number}, '{'é' * 50}', 1111, 2222, {10**15})")
    command = [BINARY, "shell", "--no-color", "--quiet", "--keyspace", session.keyspace, "127.0.0.1", str(node.port)]
    started = Terminal(command, tmp_path, pager)
    yield started
    started.process.kill()
    started.process.wait()
    os.close(started.screen)


def test_results_fit_the_screen_and_say_what_is_left_out(terminal):
    lines = terminal.type("SELECT * FROM t;\n", MORE)
    assert len(lines) <= 24 and max(map(len, lines)) <= 80
    assert "é…" in lines[4] and "of 23 columns not shown" in lines[-3]
    assert "(17 rows so far)" in "".join(terminal.type("q"))
    terminal.type("EXPAND ON\n")
    lines = terminal.type("SELECT * FROM t;\n", MORE)
    assert len(lines) == 25 and lines[2] == "@ Row 1" and lines[6].endswith("é" * 50)
    assert "(the rest was not shown)" in "".join(terminal.type("q"))


def test_a_pager_gets_a_large_result_whole(terminal, tmp_path):
    terminal.type("PAGER ON\n")
    assert "(1 rows)" in terminal.type("SELECT id FROM t LIMIT 1;\n")
    assert not (tmp_path / "paged").exists()
    terminal.type("SELECT * FROM t;\n")
    paged = (tmp_path / "paged").read_text()
    assert paged.count("é" * 50) == paged.count(str(10**15)) == 40 and paged.endswith("(40 rows)\n")


@pytest.mark.parametrize("pager", ["head -c 10 >paged"])
def test_the_shell_outlives_a_pager_that_stops_reading(terminal, session, tmp_path):
    session.execute(f"INSERT INTO t (p, id, a) VALUES (1, 0, '{'x' * 70_000}')")
    terminal.type("PAGER ON\n")
    terminal.type("SELECT a FROM t WHERE p = 1;\n")
    assert (tmp_path / "paged").stat().st_size == 10
    assert "(1 rows)" in terminal.type("SELECT id FROM t LIMIT 1;\n")


def test_an_edited_statement_is_run_only_if_it_has_changed(terminal):
    terminal.type("SELECT c01 FROM t LIMIT 1;\n")
    assert " 2222" in terminal.type("EDIT\n")
    assert "The text is unchanged, and was not run." in terminal.type("EDIT\n")


def test_pasted_text_is_run_as_it_was_written(terminal, session):
    def paste(text):
        return terminal.type(text + "\nprint(6 * 7);\n", f"42\r\ntholos:{session.keyspace}> ")

    paste("SELECT id FROM t;\n--DELETE FROM t WHERE p = 0;\nUPDATE t SET a = 'caf\udce9' WHERE p = 0 AND id = 0;")
    assert [row.a for row in session.execute("SELECT a FROM t")] == ["café"] + ["é" * 50] * 39
    assert "other" in paste("if (false) print('one')\nelse print('other')")
    assert "AB" in paste("'ab'\n// A note.\n  .toUpperCase()")
    assert "abcd" in paste("'ab'\n+ 'cd'")


def test_ctrl_c_at_a_pause_stops_the_rest_of_the_line(terminal, session):
    terminal.type("SELECT id FROM t; DELETE FROM t WHERE p = 0;\n", MORE)
    terminal.process.send_signal(signal.SIGINT)
    assert "The remaining statements were not run." in terminal.type("")
    assert session.execute("SELECT count(*) FROM t").one()[0] == 40


def test_tab_completes_behind_comments_and_conditions(terminal):
    terminal.type("USE system;\n", "system> ")
    terminal.type("SELECT /* it's */ key FROM local WHE\t", "RE ")
    terminal.type("key = '';\n", "system> ")
    terminal.type("ALTER KEYSPACE IF EXISTS system_sch\t", "ema ")


def test_tab_completes_an_import_and_then_its_table(terminal, tmp_path):
    (tmp_path / "visits.csv").write_text("id,city\n7,Oslo\n")
    terminal.type("IMP\t", "ORT ")
    terminal.type("--key id 'vis\t", "its.csv'")
    assert "written 1" in "".join(terminal.type("\n"))
    terminal.type("SELECT city FROM vis\t", "its ")
    assert "Oslo" in "".join(terminal.type(";\n"))
