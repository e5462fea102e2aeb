"""The command table is that of Redis 7.0, and the comparison covers all of it."""

import contextlib

import pytest

from .differences import known_to_redis
from .generator import DATA_TEMPLATES, SESSION_TEMPLATES
from .pair import Pair

DATA_CATEGORIES = ["read", "write", "pubsub", "scripting", "transaction"]
LEFT_OUT = {"DUMP", "RESTORE", "RESTORE-ASKING", "MIGRATE", "SWAPDB", "FUNCTION", "FCALL", "FCALL_RO", "PFDEBUG", "LOLWUT"}


@pytest.fixture
def pair(servers):
    with contextlib.closing(Pair(servers, "2", "client", [])) as opened:
        yield opened


def test_every_command_has_a_template(table):
    assert [name for name in table if name not in DATA_TEMPLATES and name not in SESSION_TEMPLATES] == []


@pytest.mark.interop
def test_every_command_has_the_arity_and_keys_of_redis(pair, table):
    pair.compare([["COMMAND", "INFO", name] for name in known_to_redis(table)])


@pytest.mark.interop
def test_table_has_every_data_command_of_redis(pair, table):
    replies = pair.theirs.run([["ACL", "CAT", category] for category in DATA_CATEGORIES])
    assert {name.upper().partition("|")[0] for reply in replies for name in reply.texts()} - set(table) == LEFT_OUT
