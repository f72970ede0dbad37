# SPDX-License-Identifier: Apache-2.0
"""Writes a model as guarded steps, and has Spin try every order of them."""

import argparse
import itertools
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple, TypeVar

MEGABYTES_MAX = 1500
World = TypeVar("World")


class Bug(NamedTuple):
    """A rule that is dropped: the world that shows it, and the check that must then fail."""

    world: str
    check: str


def every(terms: Iterable[str]) -> str:
    return "(" + (" && ".join(terms) or "1") + ")"


def some(terms: Iterable[str]) -> str:
    return "(" + (" || ".join(terms) or "0") + ")"


def majorities(nodes: Sequence[int]) -> list[tuple[int, ...]]:
    return list(itertools.combinations(nodes, len(nodes) // 2 + 1))


def majority(nodes: Sequence[int], test: Callable[[int], str]) -> str:
    return some(every(map(test, group)) for group in majorities(nodes))


def raise_to(variable: str, value: str) -> str:
    return f"{variable} = ({value} > {variable} -> {value} : {variable})"


class Model:
    """Variables that begin at 0, atomic steps, and checks. Guards, effects and checks are Promela."""

    def __init__(self, bug: str | None) -> None:
        self.bug = bug
        self.widths: dict[str, int] = {}
        self.steps: list[str] = []
        self.checks: dict[str, list[str]] = {}

    def variable(self, *parts: str | int, width: int = 1) -> str:
        name = "v_" + "_".join(map(str, parts))
        self.widths[name] = width
        return name

    def rule(self, bug: str, term: str, otherwise: str = "1") -> str:
        """Returns the term, unless that bug is planted."""
        return otherwise if self.bug == bug else term

    def step(self, name: str, guards: Iterable[str], *effects: str) -> None:
        body = "; ".join(effect for effect in effects if effect)
        self.steps.append(f':: d_step {{ {every(guards)} -> {body}; printf("> {name}\\n") }}')

    def check(self, name: str, premise: str, conclusion: str) -> None:
        """It must hold in every state. The check `ends` must hold only where no step is left."""
        self.checks.setdefault(name, []).append(f"(!({premise}) || {conclusion})")

    def text(self, only: str | None) -> str:
        lines = [f"unsigned {name} : {width};" for name, width in sorted(self.widths.items())]
        lines += ["active proctype world() { end: do", *self.steps]
        for name, terms in self.checks.items():
            failure = f'printf("> `{name}` fails\\n"); assert(false)'
            if only not in (None, name):
                continue
            if name == "ends":
                lines.append(f":: else -> if :: {every(terms)} -> break :: else -> {failure} fi")
            else:
                lines.append(f":: d_step {{ !{every(terms)} -> {failure} }}")
        return "\n".join([*lines, "od }"])


def search(model: Model, only: str | None) -> tuple[bool, str]:
    """Returns whether the checks hold, with the number of states or else the steps to the failure."""
    with tempfile.TemporaryDirectory() as folder:

        def run(*command: str, may_fail: bool = False) -> str:
            done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
            if done.returncode and not may_fail:
                sys.exit(f"{command[0]} has failed: {done.stdout}{done.stderr}")
            return done.stdout

        Path(folder, "model.pml").write_text(model.text(only))
        run("spin", "-a", "model.pml")
        # A search by breadth finds the shortest way to a failure.
        options = ["-O0", "-DBFS"] if model.bug else ["-O1"]
        run("cc", "-w", "-DSAFETY", "-DNOREDUCE", f"-DMEMLIM={MEGABYTES_MAX}", *options, "-o", "pan", "pan.c")
        output = run("./pan", "-m10000", "-w22")
        if "assertion violated" in output:
            steps = re.findall(r"^> (.*)", run("spin", "-t", "-T", "model.pml", may_fail=True), re.MULTILINE)
            if not steps or not steps[-1].endswith("` fails"):
                sys.exit(f"spin cannot repeat the failure:\n{output}")
            return False, "; ".join(steps)
        states = re.search(r"(\S+) states, stored", output)
        if not states or "errors: 0" not in output or re.search("too small|MEMLIM|not completed", output):
            sys.exit(f"the search is incomplete:\n{output}")
        return True, f"{int(float(states[1])):,} states"


def main(
    description: str | None, build: Callable[[World, str | None], Model], worlds: Mapping[str, World], bugs: Mapping[str, Bug]
) -> int:
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"a world or a bug; by default all: {', '.join([*worlds, *bugs])}")
    names = parser.parse_args().names or [*worlds, *bugs]
    if unknown := [name for name in names if name not in worlds and name not in bugs]:
        parser.error(f"no world or bug is called {unknown[0]}; --help lists them")
    if missing := [tool for tool in ("spin", "cc") if not shutil.which(tool)]:
        sys.exit(f"{missing[0]} is not installed; on Debian, run apt-get install spin gcc")
    surprises = 0
    for name in names:
        bug = bugs.get(name)
        holds, detail = search(build(worlds[bug.world], name), bug.check) if bug else search(build(worlds[name], None), None)
        is_expected = holds == (bug is None)
        surprises += not is_expected
        print(f"{name}: {'holds' if holds else 'fails'}{'' if is_expected else ' UNEXPECTEDLY'}: {detail}", flush=True)
    return 1 if surprises else 0
