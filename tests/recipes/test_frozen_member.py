"""Elected jobs with default clients keep their locks, and pause only briefly, while a member is frozen."""

import contextlib
import functools
import itertools
import signal
import time

import pytest
from harness.programs import repeatedly, wait_for
from harness.sizes import scaled
from recipes.programs import Program, contender_commands, running
from recipes.service import three_members

#: The default. A holder without a renewal gives up after 80% of it.
TTL = 15
#: One attempt takes 6 s. The quick size may run on an overloaded machine, so it only rules out a second one.
MAX_PAUSE_SECONDS = scaled(quick=12, full=8)


def count(job: Program, times: list[float]) -> None:
    assert job.ask("count") == "counted"
    times.append(time.monotonic())


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_elected_job_continues_after_one_attempt_on_a_frozen_member(tmp_path, tmp_path_factory, role):
    commands = contender_commands(tmp_path_factory.mktemp("go"))
    with three_members(tmp_path) as service, contextlib.ExitStack() as stack:
        group = service.group
        frozen = group.leader() if role == "leader" else group.followers()[0]
        first, second = (member for member in group.members if member is not frozen)
        # A client that leaves a healthy member during the election must not lose another attempt.
        orders = {"on": [frozen, first, second], "before": [first, frozen, second]}

        jobs = {}
        for kind, position in itertools.product(commands, orders):
            key = f"{kind}-{position}"
            endpoints = ",".join(group.endpoint(member=member) for member in orders[position])
            jobs[key] = stack.enter_context(running([*commands[kind], key, key, str(TTL)], service.env() | {"KVFLEET_ENDPOINT": endpoints}))
        assert all(job.ask("acquire").startswith("acquired ") for job in jobs.values())

        times = {key: [] for key in jobs}
        with contextlib.ExitStack() as work:
            for key, job in jobs.items():
                work.enter_context(repeatedly(functools.partial(count, job, times[key]), interval=0.2))
            wait_for("the first writes", lambda: all(times.values()))
            frozen.process.send_signal(signal.SIGSTOP)
            time.sleep(0.8 * TTL)

        pauses = {key: round(max(later - earlier for earlier, later in itertools.pairwise(times[key])), 1) for key in jobs}
        print(f"longest pauses in seconds with a frozen {role}: {pauses}")
        for key, job in jobs.items():
            assert job.ask("check") == "held", key
            assert group.request("GET", "keys", member=first, params={"key": f"{key}/count"}).text == str(len(times[key]))
        assert max(pauses.values()) < MAX_PAUSE_SECONDS
