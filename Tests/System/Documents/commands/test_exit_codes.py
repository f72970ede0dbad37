# SPDX-License-Identifier: Apache-2.0
"""A command that has not done its work exits with 0 only if it was asked for help."""

import subprocess

import pytest
from nodes import BINARY


def run(line, folder):
    command = [BINARY, *line.split()]
    return subprocess.run(command, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("admin backup saved -h 127.0.0.1 --port {admin}", "use '--host'"),
        ("admin drain -h 127.0.0.1 --port {admin}", "use '--host'"),
        ("export k.t rows.csv -h 127.0.0.1 --port {cql}", "use '--host'"),
        ("import k.t rows.csv -h 127.0.0.1 --port {cql}", "use '--host'"),
        ("shell -h 127.0.0.1 --port {cql}", "use '--host'"),
        ("import k.t rows.csv -header --port {cql}", "Did you mean '--header'?"),
        # These come of a variable that is not set.
        ("admin --port {admin} -h drain", "Missing expected subcommand"),
        ("admin --port {admin}", "Missing expected subcommand"),
    ],
)
def test_a_mistake_is_no_success(node, tmp_path, line, advice):
    done = run(line.format(admin=node.admin_port, cql=node.cql_port), tmp_path)
    assert (done.returncode, done.stdout) == (2, "") and advice in done.stderr


def test_an_empty_value_that_takes_the_next_word_gets_a_warning(node, tmp_path):
    done = run(f"admin --port {node.admin_port} snapshot --tag= shop", tmp_path)
    assert done.returncode == 0 and "'--tag=' takes the next word" in done.stderr


@pytest.mark.parametrize("line", ["", "admin", "sstable", "-h admin", "admin -h", "admin backup -h", "admin backup saved -h"])
def test_help_is_a_success(tmp_path, line):
    done = run(line, tmp_path)
    assert done.returncode == 0 and "USAGE:" in done.stdout


@pytest.mark.parametrize("place", ["--host 127.0.0.1:{}", "-h 127.0.0.1:{}", "--port={} --host 127.0.0.1"])
def test_the_admin_port_may_be_part_of_the_host(node, tmp_path, place):
    assert run(f"admin {place.format(node.admin_port)} version", tmp_path).stdout == node.admin("version")
