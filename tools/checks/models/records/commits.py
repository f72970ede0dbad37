#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tries every order of events in small worlds of records, with Spin. Each world must hold, and each bug must be found.

A message arrives once, at any later time, or never. Whoever needs an outcome may learn it once a majority has accepted it.
A resolver gets its promises in one step, and its messages last less than an hour. At most one node loses power.

  lost     Of two visible writes of a key, one has read the other.
  hidden   A write has a later timestamp than the write that it has read.
  guard    Once a record is visible, each voter has its rows or its vote durably.
  once     Only one attempt of a write is visible.
  order    A statement of an ordered batch is visible only if the one before it is committed.
  read     Each majority shows an acknowledged write.
  answer   An answer that writes nothing has seen all acknowledged writes, and each majority shows what it has seen.
  whole    Once a part of a transaction is visible, a read of any part at any majority shows it or waits.
  receipt  The same holds once an answer has seen a transaction's receipt.
  closed   A majority has each visible record at or below a closed time.
  ends     When nothing more can happen, no vote and no decision is left.

It leaves out shards, votes in pieces, new replicas, tombstones, starvation and the lengths of timeouts.
"""

import sys
from dataclasses import dataclass, field

from promela import Bug, Model, every, main, majorities, majority, raise_to, some

A, B, C, D, E = range(5)
ABC = (A, B, C)
NAMES = "ABCDE"
# These are the values of `phase`, `vote`, `rows` and `reply`, which are 0 at first.
VOTING, PROPOSED, WITHDRAWN = 1, 2, 3
LATCHED, APPLIED = 1, 2
UNSYNCED, DURABLE = 1, 2
COUNTS, SPENT = 1, 2


@dataclass(frozen=True)
class Record:
    """One attempt. The replicas of its first key decide."""

    coordinator: int
    voters: tuple[int, ...]
    keys: str = "x"
    resolvers: int = 0
    # These name the attempt that it repeats, and the statement before it in an ordered batch.
    repeats: int | None = None
    follows: int | None = None
    is_transaction: bool = False


@dataclass(frozen=True)
class World:
    records: list[Record]
    replicas: dict[str, tuple[int, ...]] = field(default_factory=lambda: {"x": ABC, "y": ABC})
    # One of these nodes may lose power.
    loses_power: tuple[int, ...] = ()
    # These name a node that is removed by force, one that leaves in order, and one whose disk fills.
    lost: int | None = None
    leaving: int | None = None
    filling: int | None = None
    # A request that writes nothing reads this key of the first record.
    checked: str | None = None
    has_paxos: bool = False
    has_close: bool = False
    # Whether the moments of a sync and of an acknowledgement are steps of their own, which costs many states.
    has_answers: bool = False


WORLDS = {
    "resolver": World([Record(A, (A, B), resolvers=1)], loses_power=ABC),
    "two-resolvers": World([Record(A, (A, B), resolvers=2)], loses_power=(B,)),
    "outsider": World([Record(D, (A, B), resolvers=2)]),
    "rivals": World([Record(A, (A, B), resolvers=1), Record(C, (B, C))]),
    "rivals-power": World([Record(A, (A, B)), Record(C, (B, C))], loses_power=ABC),
    "two-sets": World([Record(A, (A, C, D), "xy", 1, is_transaction=True)], {"x": ABC, "y": (C, D, E)}),
    "retry": World([Record(D, (A, B), resolvers=1), Record(D, (A, B), repeats=0)]),
    "attempts": World([Record(A, (A, B)), Record(A, (A, B), repeats=0), Record(C, (B, C))]),
    "batch": World(
        [Record(A, (A, B), resolvers=1), Record(A, (A, B), "y", follows=0)], {"x": (A, B), "y": (A, B)}, has_answers=True
    ),
    "check": World([Record(A, (A, B))], loses_power=ABC, checked="x", has_answers=True),
    "transaction": World([Record(A, (A, B), "xy", is_transaction=True)], loses_power=ABC, checked="y", has_answers=True),
    "lost-of-two": World([Record(A, (A, B), resolvers=2)], {"x": (A, B)}, loses_power=(A, B), lost=A),
    "full-disk": World([Record(A, (A, B), resolvers=1)], loses_power=ABC, lost=A, filling=B),
    "leaving": World([Record(A, (A, B), "xy", 2)], {"x": (A,), "y": (B,)}, loses_power=(A, B), leaving=A),
    "paxos": World([Record(A, (A, B))], loses_power=ABC, has_paxos=True),
    "close": World([Record(A, (A, B))], loses_power=ABC, has_close=True),
}
BUGS = {
    # Votes and decisions.
    "vote-through-latch": Bug("rivals", "lost"),
    "vote-on-later-version": Bug("rivals", "lost"),
    "vote-before-sync": Bug("rivals-power", "lost"),
    "decide-before-own-vote": Bug("resolver", "guard"),
    "forget-vote": Bug("rivals-power", "lost"),
    "apply-before-decided": Bug("resolver", "guard"),
    "accept-after-promise": Bug("resolver", "guard"),
    "resolver-ignores-acceptance": Bug("resolver", "guard"),
    "drop-overdue-vote": Bug("rivals", "lost"),
    "vote-despite-paxos": Bug("paxos", "lost"),
    "paxos-through-latch": Bug("paxos", "lost"),
    # Forgetting.
    "end-at-any-majority": Bug("rivals", "guard"),
    "forget-while-undecided": Bug("resolver", "guard"),
    "forget-before-deletion-sync": Bug("two-resolvers", "guard"),
    "forget-abort": Bug("outsider", "guard"),
    "count-late-acceptance": Bug("outsider", "guard"),
    "propose-late": Bug("outsider", "guard"),
    # Attempts.
    "abort-after-proposal": Bug("retry", "once"),
    "reuse-id": Bug("attempts", "lost"),
    "time-below-version": Bug("rivals", "hidden"),
    "continue-after-unknown": Bug("batch", "order"),
    # Answers, reads and closes.
    "answer-before-applied": Bug("check", "read"),
    "spare-answers-before-sync": Bug("check", "read"),
    "answer-from-own-rows": Bug("check", "answer"),
    "skip-read-repair": Bug("check", "answer"),
    "vouch-before-sync": Bug("check", "answer"),
    "read-through-vote": Bug("transaction", "whole"),
    "receipt-before-parts": Bug("transaction", "receipt"),
    "time-below-voter": Bug("close", "closed"),
    "release-at-apply": Bug("close", "closed"),
    # Removals and full disks.
    "wait-for-removed-decider": Bug("lost-of-two", "ends"),
    "wait-for-removed-voter": Bug("lost-of-two", "ends"),
    "survivor-aborts": Bug("lost-of-two", "guard"),
    "drain-own-ranges": Bug("leaving", "guard"),
    "full-disk-refuses-promise": Bug("full-disk", "ends"),
}


class Commits(Model):
    """In its names, `r` and `o` are records, `n` is a node, `k` is a key and `b` is a ballot. Ballot 1 is the coordinator's."""

    def __init__(self, world: World, bug: str | None) -> None:
        super().__init__(bug)
        self.world = world
        self.records = world.records
        for r in range(len(self.records)):
            self.add_votes(r)
            self.add_decision(r)
            self.add_applies(r)
            self.add_forgetting(r)
            self.add_checks(r)
        self.add_faults()
        if world.checked:
            self.add_answer(world.checked)
        if world.has_paxos:
            self.add_paxos()
        if world.has_close:
            self.add_close()

    # State

    def phase(self, r: int) -> str:
        return self.variable("phase", r, width=2)

    def time(self, r: int) -> str:
        return self.variable("time", r, width=3)

    def vote(self, r: int, n: int) -> str:
        return self.variable("vote", r, n, width=2) if n in self.records[r].voters else "0"

    def logged(self, r: int, n: int) -> str:
        """Whether a start would find the vote. It may after the vote's end too, since deletions are not synced."""
        return self.variable("logged", r, n)

    def rows(self, r: int, k: str, n: int) -> str:
        return self.variable("rows", r, k, n, width=2)

    def decider(self, r: int, n: int) -> tuple[str, str, str]:
        """The promised ballot, the accepted ballot, and whether a commit is accepted."""
        return self.variable("promised", r, n, width=2), self.variable("ballot", r, n, width=2), self.variable("value", r, n)

    def gone(self, n: int) -> str:
        return self.variable("gone") if n in (self.world.lost, self.world.leaving) else "0"

    def has_room(self, n: int) -> str:
        return "!" + self.variable("full") if n == self.world.filling else "1"

    def deciders(self, r: int) -> tuple[int, ...]:
        return self.world.replicas[self.records[r].keys[0]]

    def share(self, r: int, n: int) -> list[str]:
        return [k for k in self.records[r].keys if n in self.world.replicas[k]]

    def rivals(self, r: int, keys: str | list[str]) -> list[tuple[int, str]]:
        return [(o, k) for o, other in enumerate(self.records) for k in other.keys if o != r and k in keys]

    def has_applied(self, r: int, n: int) -> str:
        return every(f"{self.rows(r, k, n)} == {DURABLE}" for k in self.share(r, n))

    def at_majority(self, r: int, k: str, least: int = DURABLE) -> str:
        return majority(self.world.replicas[k], lambda n: f"({self.rows(r, k, n)} >= {least} || {self.gone(n)})")

    def log(self, r: int, n: int) -> str:
        return f"{self.logged(r, n)} = 1"

    def drop(self, r: int, n: int) -> str:
        """Keeps the vote's row only if a loss of power can still bring it back, which saves states."""
        stays = f"{self.logged(r, n)} && !{self.variable('crashed')}" if self.world.loses_power else "0"
        return f"{self.vote(r, n)} = 0; {self.logged(r, n)} = {stays}"

    def stop(self, r: int) -> str:
        """The coordinator counts no further vote."""
        return "; ".join(f"{self.variable('voted', r, n)} = 0" for n in self.records[r].voters)

    # Steps

    def add_votes(self, r: int) -> None:
        v, record, phase = self.variable, self.records[r], self.phase(r)
        own, read, running = record.coordinator, v("read", r, width=3), v("running", r)
        may_begin = [f"!{phase}", f"!{self.gone(own)}"]
        if (o := record.repeats) is not None:
            withdrawn = f"{self.phase(o)} == {WITHDRAWN}"
            may_begin.append(self.rule("abort-after-proposal", withdrawn, some([withdrawn, v("aborted", o)])))
        if (o := record.follows) is not None:
            may_begin.append(self.rule("continue-after-unknown", v("acknowledged", o), f"{self.phase(o)} == {PROPOSED}"))
        # The rows may be any replica's, since refusals return them. Each record's clock is behind that of the one before.
        rivals, clock = self.rivals(r, record.keys), len(self.records) - r
        for n in self.deciders(r) if rivals or self.world.has_paxos else self.deciders(r)[:1]:
            self.step(
                f"{NAMES[own]} plans {r} on the rows of {NAMES[n]}",
                may_begin,
                f"{phase} = {VOTING}; {running} = 1; {self.time(r)} = {clock}",
                *(f"{v('saw', r, o)} = ({self.rows(o, k, n)} > 0)" for o, k in rivals),
                *(raise_to(read, f"{v('saw', r, o)} * {self.time(o)}") for o, _ in rivals),
                self.rule("time-below-version", raise_to(self.time(r), f"{read} + 1"), ""),
                f"{v('saw_paxos')} = {v('paxos_rows', n)}" if self.world.has_paxos else "",
            )
        for n in record.voters:
            guards = [phase, f"!{v('asked', r, n)}", f"!{self.gone(n)}", self.has_room(n)]
            if own in record.voters:
                guards.append(f"{running} && {phase} == {VOTING}" if n == own else v("asked", r, own))
            for o, k in self.rivals(r, self.share(r, n)):
                guards.append(self.rule("vote-through-latch", f"{self.vote(o, n)} != {LATCHED}"))
                guards.append(self.rule("vote-on-later-version", f"(!{self.rows(o, k, n)} || {self.time(o)} <= {read})"))
            if self.world.has_paxos:
                guards.append(self.rule("vote-despite-paxos", f"!{v('paxos_open', n)}"))
                guards.append(f"(!{v('paxos_rows', n)} || {v('saw_paxos')})")
            self.step(
                f"{NAMES[n]} votes for {r}",
                guards,
                f"{v('asked', r, n)} = 1; {self.vote(r, n)} = {LATCHED}; {v('voted', r, n)} = {running} && {phase} == {VOTING}",
                "" if n == own else self.rule("vote-before-sync", self.log(r, n), ""),
                "" if n == own else self.hold_closes(r, n),
            )
        is_voting = [running, f"{phase} == {VOTING}"]
        # A suspended coordinator may collect its last vote after the deciders have forgotten that they aborted the record.
        is_prompt = self.rule("propose-late", f"!{v('late', r)}")
        self.step(
            f"{NAMES[own]} proposes {r}",
            [*is_voting, is_prompt, *(v("voted", r, n) for n in record.voters)],
            f"{phase} = {PROPOSED}",
            self.stop(r),
            self.hold_closes(r, own),
        )
        self.step(f"{NAMES[own]} withdraws {r}", is_voting, f"{phase} = {WITHDRAWN}; {running} = 0", self.stop(r))

    def hold_closes(self, r: int, n: int) -> str:
        if not self.world.has_close:
            return ""
        raised, above = self.variable("raised", n), self.variable("above", r)
        return f"{self.variable('low', r, n)} = !{raised}; {above} = {above} || {self.rule('time-below-voter', raised, '0')}"

    def add_decision(self, r: int) -> None:
        v, record, deciders = self.variable, self.records[r], self.deciders(r)
        own, late, count = record.coordinator, v("late", r), v("resolvers", r, width=2)
        committed, aborted = v("committed", r), v("aborted", r)
        # Where removals leave no majority, all the others count as one.
        quorums = [(group, "1") for group in majorities(deciders)]
        survivors = tuple(n for n in deciders if self.gone(n) == "0")
        if len(survivors) <= len(deciders) // 2:
            quorums.append((survivors, self.rule("wait-for-removed-decider", v("gone"), "0")))

        def can_log(n: int) -> str:
            return every([f"!{self.gone(n)}", self.rule("full-disk-refuses-promise", "1", self.has_room(n))])

        for b in range(1, record.resolvers + 2):
            replies = {n: v("reply", r, b, n, width=2) for n in deciders}
            counted = {n: f"{reply} == {COUNTS}" for n, reply in replies.items()}
            sent, wanted = (f"{self.phase(r)} == {PROPOSED}", "1") if b == 1 else (v("sent", r, b), v("wanted", r, b))
            groups = [(group, "1") for group in majorities(deciders)] if b == 1 else quorums
            chosen = some(every([condition, *(counted[n] for n in group)]) for group, condition in groups)
            learn = f"{committed} = {committed} || {chosen} && {wanted}; {aborted} = {aborted} || {chosen} && !{wanted}"
            for n in deciders:
                promised, ballot, value = self.decider(r, n)
                guards = [sent, f"!{replies[n]}", can_log(n), self.rule("accept-after-promise", f"{promised} <= {b}")]
                effects = [f"{promised} = {b}; {ballot} = {b}; {value} = {wanted}; {replies[n]} = {COUNTS}"]
                if b == 1 and own in record.voters:
                    guards += [v("running", r), self.vote(r, n)] if n == own else [replies[own]]
                    effects.append(self.rule("decide-before-own-vote", self.log(r, n), "") if n == own else "")
                if b == 1 and self.bug != "count-late-acceptance":
                    # A late coordinator counts no acceptance, but one that concludes the record applies it all the same.
                    effects.append(f"{committed} = {committed} || {chosen} && (!{late} || {self.vote(r, n)} == {LATCHED})")
                    effects.append(f"{replies[n]} = ({late} -> {SPENT} : {COUNTS})")
                else:
                    effects.append(learn)
                self.step(f"{NAMES[n]} accepts ballot {b} of {r}", guards, *effects)
            if b == 1:
                continue
            is_wanted = [f"{self.vote(r, n)} == {LATCHED}" for n in record.voters]
            is_wanted.append(self.rule("abort-after-proposal", "0", f"{self.phase(r)} == {PROPOSED}"))
            for group, condition in quorums:
                states = [self.decider(r, n) for n in group]
                adopted = some(every([value, *(f"{ballot} >= {other}" for _, other, _ in states)]) for _, ballot, value in states)
                self.step(
                    f"{' and '.join(NAMES[n] for n in group) or 'nobody'} promise ballot {b} of {r}",
                    [f"{count} == {b - 2}", some(is_wanted), condition, *map(can_log, group)],
                    f"{count}++; {sent} = 1",
                    f"{wanted} = " + ("0" if self.bug in ("resolver-ignores-acceptance", "survivor-aborts") else adopted),
                    *(f"{promised} = {b}" for promised, _, _ in states),
                )
            if len(quorums) > len(majorities(deciders)):
                guards = [sent, chosen, f"!({wanted} -> {committed} : {aborted})"]
                self.step(f"ballot {b} of {r} does without the removed", guards, learn)
        if record.resolvers:
            self.step(f"{r} becomes late", [self.phase(r), f"!{late}"], f"{late} = 1")

    def add_applies(self, r: int) -> None:
        v, record = self.variable, self.records[r]
        committed, visible = v("committed", r), v("visible", r)
        for n in record.voters:
            vote, share = self.vote(r, n), self.share(r, n)
            self.step(
                f"{NAMES[n]} applies {r}",
                [f"{vote} == {LATCHED}", self.rule("apply-before-decided", committed, f"{self.phase(r)} == {PROPOSED}")],
                f"{vote} = {APPLIED}; {visible} = 1",
                *(f"{self.rows(r, k, n)} = {DURABLE}" for k in share),
            )
            # A resolver knows only its own share, so it releases sooner than a coordinator.
            is_safe = self.rule("release-at-apply", every(self.at_majority(r, k) for k in share))
            self.step(f"{NAMES[n]} releases {r}", [f"{vote} == {APPLIED}", is_safe], self.drop(r, n))
            notices = [v("aborted", r), f"{self.phase(r)} == {WITHDRAWN}"]
            if record.repeats is not None:
                notices.append(self.rule("reuse-id", "0", f"{self.phase(record.repeats)} == {WITHDRAWN}"))
            self.step(f"{NAMES[n]} drops {r}", [vote, self.rule("drop-overdue-vote", some(notices))], self.drop(r, n))
        # Writes, hints and repairs pass latches, and are visible before their sync.
        has_syncs = self.world.has_answers and self.world.loses_power
        for k in record.keys:
            for n in self.world.replicas[k]:
                rows = self.rows(r, k, n)
                first = f"({v('crashed')} -> {DURABLE} : {UNSYNCED})" if has_syncs else str(DURABLE)
                guards = [committed, f"!{rows}", f"!{self.gone(n)}"]
                self.step(f"{NAMES[n]} is sent {k} of {r}", guards, f"{rows} = {first}; {visible} = 1")
                if has_syncs:
                    self.step(f"{NAMES[n]} syncs {k} of {r}", [f"{rows} == {UNSYNCED}"], f"{rows} = {DURABLE}")
        if not self.world.has_answers:
            return
        least = UNSYNCED if self.bug == "spare-answers-before-sync" else DURABLE
        is_confirmed = self.rule("answer-before-applied", every(self.at_majority(r, k, least) for k in record.keys))
        self.step(f"{r} is acknowledged", [committed, is_confirmed, f"!{v('acknowledged', r)}"], f"{v('acknowledged', r)} = 1")

    def add_forgetting(self, r: int) -> None:
        v, record = self.variable, self.records[r]
        # Only a resolver could notice that a decision is forgotten.
        if not record.resolvers:
            return
        all_applied = every(self.has_applied(r, n) for n in record.voters)
        is_ended = self.rule("end-at-any-majority", all_applied, every(self.at_majority(r, k) for k in record.keys))
        none_undecided = every(f"{self.vote(r, n)} != {LATCHED}" for n in record.voters)
        all_answer = self.rule("wait-for-removed-voter", "1", every(f"!{self.gone(n)}" for n in record.voters))
        sync = "; ".join(f"{self.logged(r, n)} = {self.logged(r, n)} && {self.vote(r, n)}" for n in record.voters)
        for n in self.deciders(r):
            promised, ballot, value = self.decider(r, n)
            forget = f"{promised} = 0; {ballot} = 0; {value} = 0"
            is_told = [promised, v("running", r), is_ended, f"{self.vote(r, n)} != {LATCHED}"]
            self.step(f"{NAMES[n]} is told the end of {r}", is_told, forget)
            # A promise to a resolver outlasts the time in which the coordinator counts acceptances.
            is_old = self.rule("forget-abort", f"({promised} == 1 || {v('late', r)})")
            sent = [v("sent", r, b) for b in range(2, record.resolvers + 2)]
            self.step(
                f"{NAMES[n]} forgets {r}",
                [promised, is_old, all_answer, self.rule("forget-while-undecided", none_undecided)],
                *(f"{message} = {message} && {promised} < {b}" for b, message in enumerate(sent, 2)),
                forget,
                self.rule("forget-before-deletion-sync", sync, ""),
            )

    def add_faults(self) -> None:
        v, world = self.variable, self.world
        numbered = list(enumerate(self.records))

        def stop(n: int) -> list[str]:
            return [f"{v('running', r)} = 0; {self.stop(r)}" for r, record in numbered if record.coordinator == n]

        for n in world.loses_power:
            effects = [f"{v('crashed')} = 1", *stop(n)]
            for r, record in numbered:
                for k in self.share(r, n):
                    effects.append(f"{self.rows(r, k, n)} = ({self.rows(r, k, n)} == {DURABLE} -> {DURABLE} : 0)")
                if n in record.voters:
                    # A stored vote has neither its decision nor its time.
                    effects.append(f"{self.vote(r, n)} = " + self.rule("forget-vote", self.logged(r, n), "0"))
                    effects.append(f"{v('low', r, n)} = 1" if world.has_close else "")
                effects += [f"{self.logged(r, m)} = {self.logged(r, m)} && {self.vote(r, m)}" for m in record.voters]
            self.step(f"{NAMES[n]} loses power", [f"!{v('crashed')}", f"!{self.gone(n)}"], *effects)
        for r, record in numbered if world.loses_power else []:
            for n in record.voters:
                guards = [self.logged(r, n), f"!{self.vote(r, n)}"]
                self.step(f"{NAMES[n]} syncs its deletion of {r}", guards, f"{self.logged(r, n)} = 0")
        for n in (n for n in (world.lost, world.leaving) if n is not None):
            guards, effects = [f"!{v('gone')}"], [f"{v('gone')} = 1", *stop(n)]
            for r, _ in numbered:
                effects += [f"{name} = 0" for name in (self.vote(r, n), self.logged(r, n), *self.decider(r, n))]
                if n == world.leaving:
                    # It hands no decision over, so it must drain all ranges, and not just its own.
                    drained = {m: f"!{self.vote(r, m)}" for replicas in world.replicas.values() for m in replicas}
                    everywhere = every(majority(replicas, drained.__getitem__) for replicas in world.replicas.values())
                    guards.append(self.rule("drain-own-ranges", everywhere, drained[n]))
            self.step(f"{NAMES[n]} {'leaves' if n == world.leaving else 'is lost'}", guards, *effects)
        if world.filling is not None:
            self.step(f"the disk of {NAMES[world.filling]} fills", [f"!{v('full')}"], f"{v('full')} = 1")

    def add_answer(self, k: str) -> None:
        """A part that writes nothing is tested at a majority, and then the voters that are behind are repaired."""
        v, replicas = self.variable, self.world.replicas[k]
        begun, seen, due, answered = v("begun"), v("seen"), v("due"), v("answered")
        for n in replicas:
            rows, passed, behind = self.rows(0, k, n), v("passed", n), v("behind", n)
            effects = f"{begun} = 1; {seen} = ({rows} > 0); {due} = {v('acknowledged', 0)}"
            self.step(f"a check reads {k} at {NAMES[n]}", [f"!{begun}"], effects)
            guards = [begun, f"!{answered}", f"!{passed}", f"{self.vote(0, n)} != {LATCHED}", f"({seen} || !{rows})"]
            guards.append(self.rule("vouch-before-sync", f"{rows} != {UNSYNCED}"))
            self.step(f"{NAMES[n]} passes the check", guards, f"{passed} = 1; {behind} = {seen} && !{rows}")
            self.step(f"{NAMES[n]} is repaired", [behind], f"{behind} = 0; {rows} = {DURABLE}")
        has_rows = {n: self.rule("skip-read-repair", f"!{v('behind', n)}") for n in replicas}
        vouches = self.rule("answer-from-own-rows", majority(replicas, lambda n: f"{v('passed', n)} && {has_rows[n]}"))
        reset = (f"{v(name, n)} = 0" for name in ("passed", "behind") for n in replicas)
        self.step("the check answers", [begun, f"!{answered}", vouches], f"{answered} = 1", *reset)
        self.check("answer", f"{answered} && ({seen} || {due})", f"{seen} && {self.at_majority(0, k, UNSYNCED)}")
        if self.records[0].is_transaction:
            self.check("receipt", f"{answered} && {seen}", self.shows_or_waits(0, "receipt-before-parts"))

    def add_paxos(self) -> None:
        """Paxos writes x once. That is chosen with the promises of a majority, unless it was settled before."""
        v, replicas = self.variable, self.world.replicas["x"]
        chosen, settled, saw = v("paxos_chosen"), v("paxos_settled"), v("paxos_saw")
        for n in replicas:
            is_open, rows = v("paxos_open", n), v("paxos_rows", n)
            is_free = self.rule("paxos-through-latch", f"{self.vote(0, n)} != {LATCHED}")
            guards = [f"!{chosen}", f"!{settled}", f"!{is_open}", is_free]
            self.step(f"{NAMES[n]} promises Paxos", guards, f"{is_open} = 1; {saw} = {saw} || {self.rows(0, 'x', n)}")
            self.step(f"{NAMES[n]} applies Paxos", [chosen, f"!{rows}"], f"{rows} = 1; {is_open} = 0")
        is_pending, promises = [f"!{chosen}", f"!{settled}"], {n: v("paxos_open", n) for n in replicas}
        self.step("Paxos is chosen", [*is_pending, majority(replicas, promises.__getitem__)], f"{chosen} = 1")
        self.step("Paxos is settled", is_pending, f"{settled} = 1", *(f"{promise} = 0" for promise in promises.values()))
        self.check("lost", f"{chosen} && {v('visible', 0)}", f"{saw} || {v('saw_paxos')}")

    def add_close(self) -> None:
        """A clock is below the closed time, or raised to it. A close waits for `low` votes, which may be below it."""
        v, replicas = self.variable, self.world.replicas["x"]
        for n in replicas:
            raised, closed = v("raised", n), v("closed", n)
            self.step(f"{NAMES[n]} raises its clock", [f"!{raised}"], f"{raised} = 1")
            self.step(f"{NAMES[n]} closes", [raised, f"!{closed}", f"!({self.vote(0, n)} && {v('low', 0, n)})"], f"{closed} = 1")
        is_closed = majority(replicas, lambda n: v("closed", n))
        self.check("closed", every([is_closed, v("visible", 0), f"!{v('above', 0)}"]), self.at_majority(0, "x"))

    # Checks

    def shows_or_waits(self, r: int, bug: str) -> str:
        return every(
            some(f"{self.rows(r, k, n)} || {self.rule(bug, self.vote(r, n), '0')}" for n in group)
            for k in self.records[r].keys
            for group in majorities(self.world.replicas[k])
        )

    def add_checks(self, r: int) -> None:
        v, record = self.variable, self.records[r]
        visible = v("visible", r)
        for o, _ in self.rivals(r, record.keys):
            self.check("lost", f"{visible} && {v('visible', o)}", f"{v('saw', r, o)} || {v('saw', o, r)}")
            self.check("hidden", f"{visible} && {v('saw', r, o)}", f"{self.time(r)} > {self.time(o)}")
        for n in record.voters:
            is_held = f"{self.vote(r, n)} == {LATCHED} && {self.logged(r, n)}"
            self.check("guard", visible, some([self.gone(n), self.has_applied(r, n), is_held]))
        if record.repeats is not None:
            self.check("once", visible, f"!{v('visible', record.repeats)}")
        if record.follows is not None:
            self.check("order", f"{visible} && {v('aborted', record.follows)}", v("committed", record.follows))
        if self.world.has_answers:
            self.check("read", v("acknowledged", r), every(self.at_majority(r, k, UNSYNCED) for k in record.keys))
        if record.is_transaction:
            self.check("whole", visible, self.shows_or_waits(r, "read-through-vote"))
        if record.resolvers:
            # A world has few ballots, so a vote may stay if the last one has expired.
            may_resolve = f"{v('resolvers', r, width=2)} < {record.resolvers} || {v('sent', r, record.resolvers + 1)}"
            held = [self.vote(r, n) for n in record.voters] + [self.decider(r, n)[0] for n in self.deciders(r)]
            self.check("ends", may_resolve, f"!{some(held)}")


if __name__ == "__main__":
    sys.exit(main(__doc__, Commits, WORLDS, BUGS))
