"""Libraries clean up, purge, retry and catch up with 50,000 jobs or keys. Many do that in one script, which a user cannot split.

Each program gets REDIS_URL, the number of jobs in BACKLOG, and the name of a case.
A call that sends separate requests for each job runs on only a part of the backlog.
"""

import os
import subprocess
from pathlib import Path

import pytest
from harness.programs import TIMEOUT
from harness.sizes import scaled

from .application import program
from .install import installed

#: The programs need a multiple of 1,000, and at least 2,000.
BACKLOG = 1000 * max(2, scaled(50))
PROGRAMS = Path(__file__).with_name("backlogs")
BULL_CASES = ["removeOnComplete", "drain", "clean", "retryJobs", "catchUp"]
#: The cases of each installation.
CASES = {
    "node": [*(f"{library}-{case}" for library in ("bullmq", "bull") for case in BULL_CASES), "keyv", "sessions", "typeorm"],
    "python": ["rq_empty", "rq_registries", "celery_purge", "dramatiq_maintenance", "huey_schedule", "django_caches", "limiter_reset"],
    "php": ["backlogs-phpredis-due", "backlogs-predis-due", "backlogs-phpredis-reserved", "backlogs-phpredis-cache"],
    "sidekiq7": ["sets"],
    "sidekiq8": ["sets"],
    "rails": ["cache-backlog"],
    "go": ["asynq-run-all", "asynq-archive-all", "asynq-delete-queue"],
    "java": ["spring-cache", "redisson-queue", "redisson-map-cache", "redisson-limiter"],
}


def command(installation):
    """Returns the command and the variables of a program that runs in the directory of its installation."""
    if installation.startswith("sidekiq"):
        (ruby, _), variables = program(installation)
        return [ruby, PROGRAMS / "sidekiq.rb"], variables
    return {
        "node": (["node", PROGRAMS / "backlogs.cjs"], {"NODE_PATH": "node_modules"}),
        "python": (["bin/python", PROGRAMS / "backlogs.py"], {}),
        "php": (["./php", "-n", "-c", "php.ini", "-d", "memory_limit=1G", "jobs.php"], {}),
        "rails": (["/usr/bin/ruby", "jobs.rb"], {}),
        "go": (["./jobs"], {}),
        "java": (["java", "-XX:TieredStopAtLevel=1", "-cp", ".:lib/*", "Backlogs"], {}),
    }[installation]


@pytest.fixture
def member(single_member):
    """A tenant with the default limits."""
    return single_member.new_tenant()


@pytest.mark.parametrize("target", ["reference", "member"])
@pytest.mark.parametrize(("installation", "case"), [(name, case) for name, cases in CASES.items() for case in cases])
def test_library_works_off_a_backlog(request, installation, case, target):
    arguments, variables = command(installation)
    variables |= {"REDIS_URL": request.getfixturevalue(target).url, "BACKLOG": str(BACKLOG)}
    result = subprocess.run([*arguments, case], cwd=installed(installation), env=os.environ | variables, timeout=10 * TIMEOUT, check=False)
    assert result.returncode == 0
