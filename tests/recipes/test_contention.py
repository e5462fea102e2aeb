"""Six contenders in three languages compete for one lock, while leaders are killed and holders are paused.

A contender is a program with the arguments KEY, HOLDER and TTL_SECONDS. It answers each command on its standard input with one line:

    acquire      waits for the lock                            acquired FENCING_NUMBER
    check        asks the client whether the lock is held      held, or lost
    write        writes without a check                        the fencing number
    count        adds 1 to KEY/count, fenced by the lock       counted
    await-loss   waits for the client's notification           notified
    release      releases the lock                             released, or failed

Each contender acquires the lock once per round, so that the fastest cannot starve the others. KVFLEET_SEED repeats the faults of a run.
"""

import contextlib
import itertools
import os
import random
import signal
import sqlite3
import threading
import time
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait
from dataclasses import dataclass

from harness.programs import TIMEOUT
from harness.sizes import scaled
from recipes.programs import Program, code, contender_commands, running
from recipes.service import Service, three_members

SEED = int(os.environ.get("KVFLEET_SEED") or random.randrange(1 << 32))
ROUNDS = scaled(quick=4, full=34)
KILLS = scaled(quick=1, full=8)
#: How often each kind of contender is paused, and how often it holds the lock for longer than the TTL.
PAUSES = scaled(quick=1, full=3)
LONG_HOLDS = scaled(quick=0, full=1)
TTL = 2
#: The kind of each contender.
KINDS = {"go-1": "go", "go-2": "go", "blocking": "blocking", "asyncio": "asyncio", "rust-1": "rust", "rust-2": "rust"}


@dataclass
class Turn:
    """What a contender does with the lock in one round."""

    hold_seconds: float
    is_paused: bool = False


@dataclass
class Tenure:
    """A time in which a contender certainly considered the lock held. Delays of the test can only shorten it."""

    contender: str
    #: When the test received `acquired`.
    start: float
    #: When the test sent the last `check` that returned `held`.
    end: float


@dataclass
class Write:
    tenure: Tenure
    fence: int
    is_accepted: bool


class Store:
    """A database that checks fencing numbers with the statement of the guide, and knows nothing else about the lock."""

    def __init__(self) -> None:
        self.statement = code("Lock and leader election", "sql")
        self.database = sqlite3.connect(":memory:", check_same_thread=False)
        self.database.executescript("CREATE TABLE reports (id, body, fence); INSERT INTO reports VALUES (1, '', 0)")

    def write(self, body: str, fence: int) -> bool:
        return self.database.execute(self.statement, {"id": 1, "body": body, "fence": fence}).rowcount == 1


class Contest:
    """Drives each contender from a thread of its own, and records what happens."""

    def __init__(self, service: Service, programs: dict[str, Program], rng: random.Random) -> None:
        self.service = service
        self.programs = programs
        self.turns = plan_turns(rng)
        #: The number of tenures after which a leader is killed, and a delay that lets the kill hit any step of the protocol.
        self.kills = [(count, rng.uniform(0, 0.1)) for count in sorted(rng.sample(range(1, (ROUNDS - 1) * len(KINDS)), KILLS))]
        self.store = Store()
        #: Guards the store and the fields below.
        self.changed = threading.Condition()
        self.tenures: list[Tenure] = []
        self.writes: list[Write] = []
        self.has_ended = False

    def run(self) -> None:
        with ThreadPoolExecutor(len(KINDS) + 1) as pool:
            tasks = [pool.submit(self.kill_leaders), *(pool.submit(self.contend, name) for name in KINDS)]
            done, _ = wait(tasks, return_when=FIRST_EXCEPTION)

            # After a failure, this ends the other threads.
            with self.changed:
                self.has_ended = True
                self.changed.notify_all()
            for program in self.programs.values():
                program.process.kill()
            for task in done:
                task.result()

    def wait_until(self, condition) -> None:
        with self.changed:
            while not condition():
                assert not self.has_ended, "another thread has failed"
                assert self.changed.wait(TIMEOUT), "no contender makes progress"

    def kill_leaders(self) -> None:
        for count, delay in self.kills:
            self.wait_until(lambda count=count: len(self.tenures) >= count)
            time.sleep(delay)
            self.service.kill_leader()
            with self.changed:
                self.kills = self.kills[1:]
                self.changed.notify_all()

    def contend(self, name: str) -> None:
        for number, turn in enumerate(self.turns[name]):
            self.wait_until(lambda number=number: self.may_start(name, number))
            tenure = self.acquire(name)
            self.write(tenure)

            if turn.is_paused:
                self.pause(tenure)
            else:
                self.hold(tenure, turn.hold_seconds)
            # A release may fail during a failover. The record then expires.
            assert self.programs[name].ask("release") in ("released", "failed")

    def may_start(self, name: str, round_number: int) -> bool:
        if round_number == 0:
            return True

        # The contenders must not finish the run, or get a round ahead, while a kill is due.
        is_kill_overdue = any(count < (round_number - 1) * len(KINDS) or round_number == ROUNDS - 1 for count, _ in self.kills)
        return len(self.tenures) >= round_number * len(KINDS) and self.tenures[-1].contender != name and not is_kill_overdue

    def acquire(self, name: str) -> Tenure:
        """Acquires the lock again if it was lost before the first check, as can happen during a failover."""
        program = self.programs[name]
        while True:
            assert program.ask("acquire").startswith("acquired ")
            now = time.monotonic()
            tenure = Tenure(name, start=now, end=now)
            if self.check(tenure):
                break
            program.ask("release")

        with self.changed:
            self.tenures.append(tenure)
            self.changed.notify_all()
        return tenure

    def check(self, tenure: Tenure) -> bool:
        sent_at = time.monotonic()
        is_held = {"held": True, "lost": False}[self.programs[tenure.contender].ask("check")]
        if is_held:
            tenure.end = sent_at
        return is_held

    def write(self, tenure: Tenure) -> None:
        fence = int(self.programs[tenure.contender].ask("write"))
        with self.changed:
            self.writes.append(Write(tenure, fence, self.store.write(tenure.contender, fence)))
            self.changed.notify_all()

    def hold(self, tenure: Tenure, seconds: float) -> None:
        while self.check(tenure) and time.monotonic() < tenure.start + seconds:
            self.write(tenure)
            time.sleep(0.01)

    def pause(self, tenure: Tenure) -> None:
        """Stops the holder between its check and its write, until a successor has written."""
        program = self.programs[tenure.contender]
        program.process.send_signal(signal.SIGSTOP)
        self.wait_until(lambda: any(write.tenure.start > tenure.start for write in self.writes))

        # The check is queued before the process continues, so it competes with the client's timers.
        print("check", file=program.process.stdin, flush=True)
        program.process.send_signal(signal.SIGCONT)
        assert program.read() == "lost", f"{tenure.contender} considers the lock held after its pause"

        self.write(tenure)
        assert program.ask("await-loss") == "notified"


def plan_turns(rng: random.Random) -> dict[str, list[Turn]]:
    turns = {name: [Turn(rng.uniform(0, 0.05)) for _ in range(ROUNDS)] for name in KINDS}
    for kind in sorted(set(KINDS.values())):
        # A paused holder needs a successor, which the last two rounds do not guarantee.
        candidates = [turn for name in KINDS if KINDS[name] == kind for turn in turns[name][:-2]]
        chosen = rng.sample(candidates, PAUSES + LONG_HOLDS)
        for turn in chosen[:PAUSES]:
            turn.is_paused = True
        for turn in chosen[PAUSES:]:
            turn.hold_seconds = 1.5 * TTL
    return turns


def stale_writes(writes: list[Write]) -> list[Write]:
    """Returns the writes that arrived after a write of a later holder. It uses the test's clock, and not the fencing numbers."""
    latest = itertools.accumulate((write.tenure.start for write in writes), max)
    return [write for write, start in zip(writes, latest, strict=True) if write.tenure.start < start]


def test_holders_exclude_each_other_and_the_store_rejects_stale_writes(tmp_path, tmp_path_factory):
    print(f"KVFLEET_SEED={SEED}")
    commands = contender_commands(tmp_path_factory.mktemp("go"))

    with three_members(tmp_path) as service, service.client("other") as other, contextlib.ExitStack() as stack:
        neighbour = other.put("lock", "of another tenant")
        programs = {}
        for name, kind in KINDS.items():
            programs[name] = stack.enter_context(running([*commands[kind], "lock", name, str(TTL)], service.env()))

        contest = Contest(service, programs, random.Random(SEED))
        started = time.monotonic()
        contest.run()
        seconds = time.monotonic() - started
        assert other.get("lock").revision == neighbour.revision

    tenures = sorted(contest.tenures, key=lambda tenure: tenure.start)
    pairs = list(itertools.pairwise(tenures))
    hand_overs = sum(earlier.contender != later.contender for earlier, later in pairs)
    stale = stale_writes(contest.writes)
    renewed = sum(tenure.end - tenure.start > TTL for tenure in tenures)
    print(f"{hand_overs} hand-overs and {KILLS} killed leaders in {seconds:.0f} s; {renewed} holders outlasted the TTL")
    print(f"{len(contest.writes)} writes; {len(stale)} stale, of which {sum(write.is_accepted for write in stale)} were accepted")

    assert [(earlier, later) for earlier, later in pairs if earlier.end >= later.start] == [], "two holders at once"
    assert [write for write in contest.writes if not write.is_accepted] == stale, "the store must reject exactly the stale writes"
    assert len(stale) >= PAUSES * len(set(KINDS.values()))
    assert {KINDS[write.tenure.contender] for write in stale} == set(KINDS.values())
    assert hand_overs >= scaled(quick=20, full=200)

    fences = [{write.fence for write in contest.writes if write.tenure is tenure} for tenure in tenures]
    assert all(len(numbers) == 1 for numbers in fences), "a renewal changed the fencing number"
    assert all(max(earlier) < min(later) for earlier, later in itertools.pairwise(fences)), "the fencing number did not rise"
