#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tries every order of events around a snapshot that reads only its own node, with Spin. Each bug must be found.

A closes two times, each with B or C as its partner. The first is the start of its base, and the second is the snapshot's.
A timestamp says only whether a write lies before, between or after them. A record is decided in one step, since
commits.py checks that part. Any message may be lost, applies are durable, and at most one partner restarts.

  local   While A reads alone, it has each visible write up to the snapshot's time.
  query   If A's document has a field that changed after the snapshot's time, A's write times or skip times say so.
  useful  A can read alone after a record that it has not voted for. The search shows it by refuting the opposite.

It leaves out concurrent closes, the trimming of lists, changes of the replicas, scrubs, and the rebuilding of old versions.
A restart of A ends its base, so that is the same as a base that is made later.
"""

import sys
from dataclasses import dataclass

from promela import Bug, Model, every, main, majority, raise_to, some

A, B, C = NODES = (0, 1, 2)
NAMES = "ABC"
# Closed times are even, and the timestamps of writes are odd.
START, SNAPSHOT = CLOSES = (2, 4)
TIMESTAMPS = (1, 3, 5)
# These are the values of `vote`, which is 0 at first.
LATCHED, APPLIED, RELEASED = 1, 2, 3
PAXOS, RESTORE = "paxos", "restore"


@dataclass(frozen=True)
class World:
    # The voters of each record.
    records: tuple[tuple[int, int], ...] = ()
    restarts: bool = False
    # Whether A can get a part of its share: an early piece, or what the resolver of another keyspace has.
    has_pieces: bool = False
    # Whether the records write one document in turn, and only the first changes the field that a query tests.
    is_one_document: bool = False
    has_paxos: bool = False
    has_restore: bool = False


WORLDS = {
    "spare": World(((B, C),), restarts=True, has_pieces=True),
    "voter": World(((A, B),), restarts=True),
    "both": World(((A, B), (B, C))),
    "versions": World(((B, C), (A, B)), is_one_document=True),
    "spare-versions": World(((B, C), (B, C)), is_one_document=True),
    "paxos": World(has_paxos=True),
    "restore": World(has_restore=True),
}
BUGS = {
    # Closes and lists.
    "skip-own-close": Bug("voter", "local"),
    "trust-own-list": Bug("spare", "local"),
    "names-before-close": Bug("spare", "local"),
    "ignore-gap": Bug("spare", "local"),
    "trust-restarted-partner": Bug("spare", "local"),
    "apply-without-clock": Bug("spare", "local"),
    "count-early-piece": Bug("spare", "local"),
    "count-other-keyspace": Bug("spare", "local"),
    # Repairs.
    "skip-base-repair": Bug("spare", "local"),
    "repair-before-close": Bug("spare", "local"),
    # Writes without a record.
    "list-outlives-paxos": Bug("paxos", "local"),
    "base-outlives-promise": Bug("paxos", "local"),
    "repair-outlives-restore": Bug("restore", "local"),
    "mark-before-restore": Bug("restore", "local"),
    "ignore-partner-epoch": Bug("restore", "local"),
    # Write times.
    "ignore-skipped-version": Bug("spare-versions", "query"),
    "voter-skips-unnoted": Bug("versions", "query"),
    "plain-write-unnoted": Bug("spare-versions", "query"),
    "never-alone": Bug("spare", "useful"),
}


class Snapshots(Model):
    """In its names, `r` is a record, `w` is any write, `n` is a node, and `t` is a closed time."""

    def __init__(self, world: World, bug: str | None) -> None:
        super().__init__(bug)
        self.world = world
        self.records = range(len(world.records))
        # These are the writes for which closes wait.
        self.writes: list[int | str] = [*self.records, *([PAXOS] if world.has_paxos else [])]
        self.end = self.variable("end", width=3)
        self.is_ended = self.variable("ended")
        self.is_alone = every([f"{self.end} == {SNAPSHOT}", self.variable("repaired"), f"!{self.is_ended}"])
        for r in self.records:
            self.add_record(r)
        for t in CLOSES:
            self.add_close(t)
        self.add_repair()
        if world.restarts:
            self.add_restarts()
        if world.has_paxos:
            self.add_paxos()
        if world.has_restore:
            self.add_restore()
        self.add_checks()

    # State

    def clock(self, n: int) -> str:
        return self.variable("clock", n, width=3)

    def time(self, w: int | str) -> str:
        """It is 0 until the write has a timestamp."""
        return self.variable("time", w, width=3)

    def floor(self, w: int | str, n: int) -> str:
        """A close of this time or a later one waits for the write. It is 0 without an open write."""
        return self.variable("floor", w, n, width=3)

    def vote(self, r: int, n: int) -> str:
        return self.variable("vote", r, n, width=2)

    def has(self, w: int | str, n: int) -> str:
        return self.variable("has", w, n)

    def list_start(self, n: int) -> str:
        return self.variable("list_start", n, width=3)

    def has_base(self) -> str:
        return self.variable("asked", START)

    def is_confirmed(self, w: int | str) -> str:
        return majority(NODES, lambda n: self.has(w, n))

    def may_close(self, t: int, n: int) -> list[str]:
        return [f"{self.clock(n)} >= {t}", *(f"(!{self.floor(w, n)} || {self.floor(w, n)} > {t})" for w in self.writes)]

    # Effects

    def open_write(self, w: int | str, n: int) -> str:
        return f"{self.floor(w, n)} = {self.clock(n)} | 1"

    def keep_list(self, n: int) -> str:
        start, is_kept = self.list_start(n), self.variable("keeps_list", n)
        return f"{start} = ({is_kept} -> {start} : {self.rule('trust-restarted-partner', self.clock(n), '0')}); {is_kept} = 1"

    def drop_list(self, n: int) -> str:
        names = [self.variable("keeps_list", n), self.list_start(n), *(self.variable("listed", r, n) for r in self.records)]
        return "; ".join(f"{name} = 0" for name in names)

    def note_later(self, r: int, condition: str = "1") -> str:
        """A learns that a scan may have missed the document, if the record is later than the snapshot."""
        noted = self.variable("noted")
        return f"{noted} = {noted} || {condition} && {self.time(r)} > {SNAPSHOT}" if self.world.is_one_document else ""

    # Steps

    def pick_time(self, name: str, w: int | str, guards: list[str], floors: list[str]) -> None:
        for time in TIMESTAMPS:
            is_above = [f"{floor} <= {time}" for floor in floors]
            self.step(f"{name} gets the timestamp {time}", [f"!{self.time(w)}", *guards, *is_above], f"{self.time(w)} = {time}")

    def add_record(self, r: int) -> None:
        v, voters, time = self.variable, self.world.records[r], self.time(r)
        is_next = self.world.is_one_document and r > 0
        floors = [self.floor(r, n) for n in voters] + ([self.time(r - 1)] if is_next else [])
        self.pick_time(f"record {r}", r, [self.vote(r, n) for n in voters], floors)
        for n in NODES:
            effects = [f"{self.has(r, n)} = 1", self.rule("apply-without-clock", raise_to(self.clock(n), time), "")]
            if n == A:
                # The first record has the changed field in its history row, and the next has the first's time in its header.
                bug = "voter-skips-unnoted" if A in voters else "ignore-skipped-version"
                effects.append(self.rule(bug, self.note_later(0), "") if is_next else self.note_later(0))
            if n not in voters:
                arrived = v("arrived", r) if n == A else self.has(r, n)
                self.step(f"{NAMES[n]} is sent {r}", [time, f"!{arrived}"], *effects, f"{arrived} = 1")
                continue
            vote = self.vote(r, n)
            # A voter is free for the next record once it has applied the one before, if it has voted for that.
            is_free = f"{self.vote(r - 1, n)} > {LATCHED}" if is_next and n in self.world.records[r - 1] else "1"
            self.step(f"{NAMES[n]} votes for {r}", [f"!{vote}", is_free], f"{vote} = {LATCHED}", self.open_write(r, n))
            if A not in voters:
                effects.append(f"{v('listed', r, n)} = {v('keeps_list', n)}")
            self.step(f"{NAMES[n]} applies {r}", [time, f"{vote} == {LATCHED}"], f"{vote} = {APPLIED}", *effects)
            is_over = [f"{vote} == {APPLIED}", self.is_confirmed(r)]
            self.step(f"{NAMES[n]} releases {r}", is_over, f"{vote} = {RELEASED}; {self.floor(r, n)} = 0")
        note = self.rule("plain-write-unnoted", self.note_later(r), "")
        self.step(f"A gets a hint of {r}", [time, f"!{self.has(r, A)}"], f"{self.has(r, A)} = 1", note)
        if self.world.has_pieces:
            for bug, part in (("count-early-piece", "an early piece"), ("count-other-keyspace", "another keyspace's rows")):
                counts = self.rule(bug, "", f"{v('arrived', r)} = 1")
                self.step(f"A is sent {part} of {r}", [time], raise_to(self.clock(A), time), counts)

    def add_close(self, t: int) -> None:
        v = self.variable
        asked, answered, closed, is_known = v("asked", t), v("answered", t), v("closed", t), v("known")
        is_due = f"{self.end} == {t - START}"
        self.step(f"A begins to close {t}", [f"!{asked}", is_due, f"{self.clock(A)} <= {t}"], f"{asked} = 1")
        # After a change of the schema, a round asks A too. Its own list is always empty.
        for n in NODES if self.bug == "trust-own-list" and t == SNAPSHOT else (B, C):
            begun = v("begun", t, n)
            tell = [f"{is_known} = {v('keeps_list', n)} && {self.list_start(n)} <= {START}; {v('told_epoch')} = {v('epoch', n)}"]
            for r in self.records:
                tell.append(f"{v('named', r)} = {v('listed', r, n)} && {self.time(r)} > {START} && {self.time(r)} <= {t}")
            tell = tell if t == SNAPSHOT else []
            is_hasty = self.bug == "names-before-close"
            self.step(
                f"{NAMES[n]} picks {t}",
                [asked, f"!{answered}", f"!{begun}", f"{self.clock(n)} <= {t}"],
                f"{begun} = 1",
                self.keep_list(n),
                f"{self.clock(n)} = {t}",
                *(tell if is_hasty else []),
            )
            self.step(
                f"{NAMES[n]} closes {t} as the partner",
                [begun, f"!{answered}", *self.may_close(t, n)],
                f"{answered} = 1",
                *(f"{v('begun', t, m)} = 0" for m in NODES),
                *([] if is_hasty else tell),
            )
        self.step(f"A raises its clock to {t}", [answered, f"{self.clock(A)} < {t}"], f"{self.clock(A)} = {t}")
        self.step(f"A closes {t}", [answered, f"!{closed}", *self.may_close(t, A)], f"{closed} = 1")
        # Without A, the other two are a majority that ends the close just as well.
        by_others = every([answered, *self.may_close(t, B), *self.may_close(t, C)])
        guards = [is_due, self.rule("skip-own-close", closed, some([closed, by_others]))]
        guards.append(self.rule("trust-own-list", "1", some(every(self.may_close(t, n)) for n in (B, C))))
        if t == SNAPSHOT:
            guards += [is_known, self.rule("ignore-partner-epoch", f"{v('told_epoch')} <= {v('epoch', A)}")]
            guards += [self.rule("ignore-gap", f"(!{v('named', r)} || {v('arrived', r)})") for r in self.records]
        self.step(f"A's span reaches {t}", guards, f"{self.end} = {t}")

    def add_repair(self) -> None:
        v = self.variable
        for n in (B, C):
            self.step(f"{NAMES[n]} is told to keep a list", [f"!{v('keeps_list', n)}"], self.keep_list(n))
            brings = {r: f"{self.has(r, n)} && !{self.has(r, A)}" for r in self.records}
            notes = [self.rule("plain-write-unnoted", self.note_later(r, brings[r]), "") for r in self.records]
            writes = [*self.writes, *([RESTORE] if self.world.has_restore else [])]
            copies = [self.rule("skip-base-repair", raise_to(self.has(w, A), self.has(w, n)), "") for w in writes]
            may_begin = [self.rule("repair-before-close", self.end, self.has_base()), f"!{v('repaired')}"]
            self.step(f"A repairs against {NAMES[n]}", may_begin, f"{v('repaired')} = 1", *notes, *copies)

    def add_restarts(self) -> None:
        restarted = self.variable("restarted")
        for n in (B, C):
            effects = [f"{restarted} = 1", self.drop_list(n), *(f"{self.variable('begun', t, n)} = 0" for t in CLOSES)]
            for r in self.records:
                vote = self.vote(r, n)
                effects.append(f"{vote} = ({vote} == {APPLIED} -> {LATCHED} : {vote})")
            self.step(f"{NAMES[n]} restarts", [f"!{restarted}"], *effects)

    def add_paxos(self) -> None:
        """A node at the previous feature level writes a document. Each of its three steps may reach another majority."""
        v, time = self.variable, self.time(PAXOS)
        end_base = f"{self.is_ended} = {self.is_ended} || {self.has_base()}"
        is_promised = majority(NODES, lambda n: self.floor(PAXOS, n))
        self.pick_time("a write by Paxos", PAXOS, [is_promised], [self.floor(PAXOS, n) for n in NODES])
        is_accepted = majority(NODES, lambda n: v("accepted", n))
        for n in NODES:
            floor, has = self.floor(PAXOS, n), self.has(PAXOS, n)
            on_promise = self.rule("base-outlives-promise", end_base, "") if n == A else ""
            self.step(f"{NAMES[n]} promises", [f"!{time}", f"!{floor}"], self.open_write(PAXOS, n), on_promise)
            note = [raise_to(self.clock(n), time), end_base if n == A else self.rule("list-outlives-paxos", self.drop_list(n), "")]
            self.step(f"{NAMES[n]} accepts", [time, f"!{v('accepted', n)}"], f"{v('accepted', n)} = 1", *note)
            self.step(f"{NAMES[n]} commits", [is_accepted, f"!{has}"], f"{has} = 1", *note)
            self.step(f"{NAMES[n]} releases the promise", [floor, self.is_confirmed(PAXOS)], f"{floor} = 0")

    def add_restore(self) -> None:
        """It writes rows to B and C, and marks their table in the schema. It ends before the snapshot begins."""
        v = self.variable
        written, marked, done = self.has(RESTORE, B), v("marked"), v("restored")
        self.step("a restore writes to B and C", [f"!{written}"], f"{written} = 1; {self.has(RESTORE, C)} = 1")
        self.step("the restore marks the table", [f"!{marked}", self.rule("mark-before-restore", written)], f"{marked} = 1")
        for n in NODES:
            forget = self.rule("repair-outlives-restore", f"{v('repaired')} = 0", "") if n == A else ""
            self.step(f"{NAMES[n]} learns the mark", [marked, f"!{v('epoch', n)}"], f"{v('epoch', n)} = 1", forget)
        is_known = majority(NODES, lambda n: v("epoch", n))
        self.step("the restore ends", [written, is_known, f"!{done}", f"!{v('asked', SNAPSHOT)}"], f"{done} = 1")
        self.check("local", every([self.is_alone, done]), self.has(RESTORE, A))

    def add_checks(self) -> None:
        for w in self.writes:
            is_visible = some(self.has(w, n) for n in NODES)
            self.check("local", every([self.is_alone, is_visible, f"{self.time(w)} <= {SNAPSHOT}"]), self.has(w, A))
        if self.world.is_one_document:
            is_changed = every([some(self.has(r, A) for r in self.records), f"{self.time(0)} > {SNAPSHOT}"])
            self.check("query", every([self.is_alone, is_changed]), self.variable("noted"))
        if self.bug == "never-alone":
            self.check("useful", self.variable("named", 0), f"!{self.is_alone}")


if __name__ == "__main__":
    sys.exit(main(__doc__, Snapshots, WORLDS, BUGS))
