"""Celery gets a result that it asks for while the worker stores it."""

import os
import subprocess
from pathlib import Path

import pytest

from .install import installed

TASKS = 1000


@pytest.mark.parametrize("route", ["leader", "follower"])
def test_celery_gets_every_result_without_a_timeout(group, tenant, route):
    url = (tenant.through(group.leader()) if route == "leader" else tenant).url
    command = [installed("python") / "bin/python", Path(__file__).with_name("celery_results.py"), str(TASKS)]
    subprocess.run(command, env=os.environ | {"REDIS_URL": url}, check=True)
