#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tries every order of events around a snapshot that reads only its own node, with Spin. Each bug must be found.

A takes the snapshot, with B or C as its partner. C coordinates all records, and numbers them as it proposes them.
A's *base* is the numbers up to which it has all records without counting them. A clock is below the snapshot's time,
or raised to it. An outcome is decided in one step, since commits.py checks that part. Applies are durable, and at most
one node restarts.

  local  While A reads alone, it has each visible write at or below the snapshot's time.
  query  If A's document has a field that changed after the snapshot's time, A's write times say so.
  ends   When nothing more can happen, A reads alone.

It leaves out several coordinators, changes of the replicas, scrubs, and the rebuilding of old versions.
"""

import sys
from dataclasses import dataclass

from promela import Bug, Model, every, main, majority, raise_to, some

A, B, C = NODES = (0, 1, 2)
NAMES = "ABC"
STARTS = (0, 1)
NUMBER_MAX = 3
# These are the values of `phase`, `vote` and `stage`. A has a base at stage 0.
VOTING, PROPOSED, COMMITTED, ABORTED = 1, 2, 3, 4
LATCHED, APPLIED = 1, 2
NO_BASE, ASKING, DRAINING, REPAIRING, REPAIRED = 1, 2, 3, 4, 5


@dataclass(frozen=True)
class World:
    # Each record has C and this node as its voters.
    voters: tuple[int, ...]
    restarts: tuple[int, ...] = ()
    # Whether A may give up its base at any time, and whether it gets a new one.
    drops_base: bool = False
    gets_base: bool = False
    has_restore: bool = False
    # Whether the records write one document in turn, and only the first changes the field that a query tests.
    is_one_document: bool = False


WORLDS = {
    "numbers": World((B, B)),
    "own-vote": World((A, B), restarts=NODES),
    "restarts": World((B, B), restarts=NODES),
    "base": World((B,), restarts=NODES, drops_base=True, gets_base=True),
    "base-and-numbers": World((B, B), restarts=(C,), drops_base=True, gets_base=True),
    "restore": World((B,), gets_base=True, has_restore=True),
    "versions": World((B, B), drops_base=True, gets_base=True, is_one_document=True),
}
BUGS = {
    # Closes and numbers.
    "skip-own-close": Bug("own-vote", "local"),
    "numbers-before-close": Bug("numbers", "local"),
    "ignore-gap": Bug("numbers", "local"),
    "trust-restarted-partner": Bug("restarts", "local"),
    "numbers-without-start": Bug("restarts", "local"),
    "numbers-of-last-start": Bug("restarts", "local"),
    "silent-abort": Bug("numbers", "ends"),
    # Bases.
    "starts-after-repair": Bug("base", "local"),
    "base-without-drain": Bug("base", "local"),
    "base-without-repair": Bug("base", "local"),
    "restore-keeps-bases": Bug("restore", "local"),
    "end-bases-before-restore": Bug("restore", "local"),
    "ignore-partner-epoch": Bug("restore", "local"),
    # Write times.
    "skip-version-unnoted": Bug("versions", "query"),
    "repair-without-times": Bug("versions", "query"),
}


class Snapshots(Model):
    """In its names, `r` is a record, `n` is a node, and `s` counts the restarts of C."""

    def __init__(self, world: World, bug: str | None) -> None:
        super().__init__(bug)
        self.world = world
        self.records = range(len(world.voters))
        self.stage = self.variable("stage", width=3)
        self.count = self.variable("count", width=2)
        self.alone = self.variable("alone")
        for r in self.records:
            self.add_record(r)
        self.add_restarts()
        self.add_snapshot()
        if world.drops_base:
            dropped = self.variable("dropped")
            self.step("A gives up its base", [f"!{dropped}", f"!{self.alone}"], f"{dropped} = 1", self.lose_base())
        if world.gets_base:
            self.add_base()
        if world.has_restore:
            self.add_restore()

    # State

    def phase(self, r: int) -> str:
        return self.variable("phase", r, width=3)

    def number(self, r: int) -> str:
        return self.variable("number", r, width=2)

    def vote(self, r: int, n: int) -> str:
        return self.variable("vote", r, n, width=2) if n in (C, self.world.voters[r]) else "0"

    def highest(self, n: int, s: int) -> str:
        return self.variable("highest", n, s, width=2)

    def floor(self, s: int) -> str:
        return self.variable("floor", s, width=2)

    def start(self) -> str:
        return self.rule("numbers-without-start", self.variable("restarted", C), "0")

    def of_start(self, r: int, value: str, s: int) -> str:
        return f"({self.variable('start', r)} == {s} -> {value} : 0)"

    def lose_base(self) -> str:
        return f"{self.stage} = {NO_BASE}"

    # Steps

    def add_record(self, r: int) -> None:
        v, phase, voter = self.variable, self.phase(r), self.world.voters[r]
        is_next = self.world.is_one_document and r > 0
        # A record is at or below the snapshot's time only if all its voters' clocks, and the version before it, are.
        early, may_be_early = v("early", r), v("early", r - 1) if is_next else "1"

        def vote(n: int) -> str:
            return f"{self.vote(r, n)} = {LATCHED}; {v('low', r, n)} = !{v('raised', n)}; {early} = {early} && {v('low', r, n)}"

        may_begin = [f"!{phase}", v("has", r - 1, C) if is_next else "1"]
        self.step(f"{NAMES[voter]} votes for {r}", may_begin, f"{phase} = {VOTING}; {early} = {may_be_early}", vote(voter))
        self.step(
            f"C proposes {r}",
            [f"{phase} == {VOTING}"],
            f"{phase} = {PROPOSED}; {self.count}++; {self.number(r)} = {self.count}; {v('start', r)} = {self.start()}",
            vote(C),
        )
        self.step(f"{r} is committed", [f"{phase} == {PROPOSED}"], f"{phase} = {COMMITTED}")
        self.step(f"{r} is aborted", [f"{phase} == {PROPOSED}"], f"{phase} = {ABORTED}; {v('early', r)} = 0")
        counted = v("counted", r)
        is_announced = [f"{phase} == {ABORTED}", self.number(r), f"!{counted}", self.rule("silent-abort", "1", "0")]
        self.step(f"A hears that {r} is aborted", is_announced, f"{counted} = 1")
        at_majority = majority(NODES, lambda n: v("has", r, n))
        for n in NODES:
            has, held = v("has", r, n), self.vote(r, n)
            effects = [f"{has} = 1"]
            if n == A:
                effects.append(f"{counted} = 1")
                skips = self.rule("skip-version-unnoted", f"!{v('has', r - 1, A)}", "0") if is_next else "1"
                effects.append(f"{v('noted')} = {v('noted')} || {skips}" if self.world.is_one_document else "")
            else:
                effects += [raise_to(self.highest(n, s), self.of_start(r, self.number(r), s)) for s in STARTS]
            if held == "0":
                self.step(f"{NAMES[n]} is sent {r}", [f"{phase} == {COMMITTED}", f"!{counted if n == A else has}"], *effects)
                continue
            is_due = [f"{phase} == {COMMITTED}", f"{held} == {LATCHED}"]
            self.step(f"{NAMES[n]} applies {r}", is_due, f"{held} = {APPLIED}", *effects)
            is_over = f"({phase} == {ABORTED} || {held} == {APPLIED} && {at_majority})"
            self.step(f"{NAMES[n]} releases {r}", [held, is_over], f"{held} = 0; {v('low', r, n)} = 0")
        self.check("local", every([self.alone, v("early", r), some(v("has", r, n) for n in NODES)]), v("has", r, A))
        if self.world.is_one_document:
            self.check("query", every([self.alone, v("has", r, A), f"!{v('early', 0)}"]), v("noted"))

    def add_restarts(self) -> None:
        v = self.variable
        for n in self.world.restarts:
            effects = [f"{v('restarted', n)} = 1"]
            for r in self.records:
                if (held := self.vote(r, n)) != "0":
                    effects.append(f"{held} = ({held} > 0); {v('low', r, n)} = {held}")
                if n == C:
                    effects.append(f"{self.phase(r)} = ({self.phase(r)} == {VOTING} -> {ABORTED} : {self.phase(r)})")
            if n == A:
                effects += [self.lose_base(), f"{self.alone} = 0", *(f"{v('counted', r)} = 0" for r in self.records)]
            else:
                effects += [f"{self.highest(n, s)} = 0" for s in STARTS]
            effects.append(f"{self.count} = 0" if n == C else "")
            self.step(f"{NAMES[n]} restarts", [f"!{v('restarted', m)}" for m in self.world.restarts], *effects)

    def add_snapshot(self) -> None:
        v = self.variable
        told = [v("told", s, width=2) for s in STARTS]
        partner, closed = v("partner", width=2), v("closed")

        def may_close(n: int) -> list[str]:
            return [v("raised", n), *(f"!{v('low', r, n)}" for r in self.records)]

        self.step("A raises its clock", [f"!{v('raised', A)}"], f"{v('raised', A)} = 1")
        self.step("A closes", [f"!{closed}", *may_close(A)], f"{closed} = 1")
        for n in (B, C):
            # A restart forgets the numbers, so a partner tells the highest of each start of the coordinator.
            first = self.rule("numbers-of-last-start", self.highest(n, 0), f"({self.highest(n, 1)} -> 0 : {self.highest(n, 0)})")
            tell = f"{told[0]} = {first}; {told[1]} = {self.highest(n, 1)}"
            is_hasty = self.bug == "numbers-before-close"
            self.step(f"{NAMES[n]} raises its clock", [f"!{v('raised', n)}"], f"{v('raised', n)} = 1", tell if is_hasty else "")
            self.step(
                f"{NAMES[n]} closes as the partner",
                [f"!{partner}", *may_close(n)],
                f"{partner} = {n}; {v('told_start')} = {v('restarted', n)}; {v('told_epoch')} = {v('epoch', n)}",
                "" if is_hasty else tell,
            )
            guards = [f"!{self.alone}", f"!{self.stage}", f"{partner} == {n}", self.rule("skip-own-close", closed)]
            guards.append(self.rule("trust-restarted-partner", f"{v('told_start')} == {v('known_start', n)}"))
            guards.append(self.rule("ignore-partner-epoch", f"{v('told_epoch')} <= {v('epoch', A)}"))
            for s in STARTS:
                for number in range(1, len(self.records) + 1):
                    counted = some(f"{v('counted', r)} && {self.of_start(r, self.number(r), s)} == {number}" for r in self.records)
                    is_beyond = f"{number} {self.rule('ignore-gap', '>', '!=')} {told[s]}"
                    guards.append(some([is_beyond, f"{number} <= {self.floor(s)}", counted]))
            self.step(f"A reads alone after {NAMES[n]}", guards, f"{self.alone} = 1")
        # After a restart, this snapshot may have to read quorums.
        self.check("ends", f"!{some(v('restarted', n) for n in NODES)}", self.alone)

    def add_base(self) -> None:
        """A takes the others' start counts, then their numbers. It drains the votes of those numbers, and repairs."""
        v, stage = self.variable, self.stage
        starts = "; ".join(f"{v('known_start', n)} = {v('restarted', n)}" for n in (B, C))
        # The start counts come first, since a partner that restarts may forget numbers that the repair has not covered.
        self.step("A takes the start counts", [f"{stage} == {NO_BASE}"], f"{stage}++", starts)
        self.step("A takes the start counts anew", [f"{stage} == {REPAIRED}"], f"{stage} = 0", starts)
        # All numbers of an earlier start are below the base.
        self.step(
            "A takes the numbers",
            [f"{stage} == {ASKING}"],
            f"{stage}++; {self.floor(0)} = ({self.start()} -> {NUMBER_MAX} : {self.count})",
            f"{self.floor(1)} = {self.start()} * {self.count}",
        )

        def is_drained(n: int) -> str:
            floor = {r: f"({v('start', r)} -> {self.floor(1)} : {self.floor(0)})" for r in self.records}
            return every(f"!({self.vote(r, n)} && {self.number(r)} && {self.number(r)} <= {floor[r]})" for r in self.records)

        may_go_on = self.rule("base-without-drain", majority(NODES, is_drained))
        self.step("A drains", [f"{stage} == {DRAINING}", may_go_on], f"{stage}++")
        writes: list[int | str] = [*self.records, *(["restore"] if self.world.has_restore else [])]
        for n in (B, C):
            brings = some(f"{v('has', r, n)} && !{v('has', r, A)}" for r in writes)
            note = self.rule("repair-without-times", f"{v('noted')} = {v('noted')} || {brings}", "")
            self.step(
                f"A repairs against {NAMES[n]}",
                [f"{stage} == {REPAIRING}"],
                f"{stage} = {self.rule('starts-after-repair', '0', str(REPAIRED))}",
                note if self.world.is_one_document else "",
                *(self.rule("base-without-repair", raise_to(v("has", r, A), v("has", r, n)), "") for r in writes),
            )

    def add_restore(self) -> None:
        """It writes rows to B and C without a record. It ends before the snapshot begins, once a majority knows its entry."""
        v = self.variable
        written, logged, done = v("has", "restore", B), v("logged"), v("restored")
        self.step("a restore writes to B and C", [f"!{written}"], f"{written} = 1; {v('has', 'restore', C)} = 1")
        self.step("the cluster log ends all bases", [f"!{logged}", self.rule("end-bases-before-restore", written)], f"{logged} = 1")
        for n in NODES:
            lose = self.rule("restore-keeps-bases", self.lose_base(), "") if n == A else ""
            self.step(f"{NAMES[n]} learns the entry", [logged, f"!{v('epoch', n)}"], f"{v('epoch', n)} = 1", lose)
        is_known = majority(NODES, lambda n: v("epoch", n))
        self.step("the restore ends", [written, is_known, f"!{done}", *(f"!{v('raised', n)}" for n in NODES)], f"{done} = 1")
        self.check("local", f"{self.alone} && {done}", v("has", "restore", A))


if __name__ == "__main__":
    sys.exit(main(__doc__, Snapshots, WORLDS, BUGS))
