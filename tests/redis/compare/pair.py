"""Sends the same requests to kvnode and to Redis, and compares the replies and messages."""

import itertools
import re
from typing import NamedTuple

from . import differences
from .connection import Connection, Reply
from .generator import Script

#: Gets the protocol, and then the length and the words of each command. Each reply has its own table, because nil would end the array.
RUN_COMMANDS = """
redis.setresp(tonumber(ARGV[1]))
local replies, at = {}, 2
while ARGV[at] do
  replies[#replies + 1] = {redis.pcall(unpack(ARGV, at + 1, at + ARGV[at]))}
  at = at + ARGV[at] + 1
end
return replies
"""
QUEUED = Reply("+", "QUEUED")
KEYWORD = re.compile("[A-Z_]{2,}")


class Result(NamedTuple):
    command: list
    reply: Reply
    is_in_script: bool = False


def encode(request, rewrite):
    if not isinstance(request, Script):
        return rewrite(request)
    words = (word for command in map(rewrite, request.commands) for word in (str(len(command)), *command))
    return [request.runner, RUN_COMMANDS, "0", request.protocol, *words]


def in_lower_case(command):
    return [word.lower() if KEYWORD.fullmatch(word) else word for word in command]


def results(requests, replies):
    """Yields the result of each command, also of those inside a transaction or script."""
    queued = []
    for request, reply in zip(requests, replies, strict=True):
        if reply == QUEUED:
            queued.append(request)
            yield Result(["queued:", ascii(request)], reply)
        elif isinstance(request, Script):
            yield Result(["script:", ascii(request.commands)], reply if reply.is_error else Reply(reply.marker))
            if not reply.is_error:
                for command, (_, table) in zip(request.commands, reply.content, strict=True):
                    yield Result(command, table[0] if table else Reply("_"), is_in_script=True)
        elif request == ["EXEC"] and reply.marker == "*":
            yield Result(request, Reply("*", str(len(reply.content))))
            yield from results(queued, reply.content)
        else:
            if request == ["MULTI"] and not reply.is_error:
                queued = []
            yield Result(request, reply)


def describe(ours, theirs):
    """Shows both values from shortly before their first difference."""
    ours, theirs = ascii(ours), ascii(theirs)
    same = next((index for index, (one, other) in enumerate(zip(ours, theirs, strict=False)) if one != other), 0)
    start = max(same - 150, 0)
    return f"\n  kvnode: {ours[start : start + 400]}\n  Redis:  {theirs[start : start + 400]}"


class Pair:
    """One connection to each server. `log` gets a line for each command."""

    def __init__(self, servers, protocol, name, log):
        self.ours, self.theirs = (Connection(server, protocol) for server in servers)
        self.name, self.log = f"{name} (RESP{protocol})", log

    def close(self):
        self.ours.close()
        self.theirs.close()

    def compare(self, requests, spell=list):
        """Runs a pipeline, and returns the results of kvnode. `spell` rewrites each command for both servers."""
        self.log.append(f"pipeline of {self.name}")
        theirs = self.theirs.run([encode(one, lambda command: spell(differences.for_redis(command))) for one in requests])
        ours = list(results(requests, self.ours.run([encode(one, spell) for one in requests])))
        steps = zip(itertools.pairwise([None, *ours]), itertools.pairwise([None, *results(requests, theirs)]), strict=True)
        for (our_previous, our_result), (their_previous, their_result) in steps:
            command, reply, is_in_script = our_result
            line = f"{'in a script: ' * is_in_script}{command[:40]!a:.600}"
            self.log.append(f"  {line} {reply.marker}{reply.content[:20]!a:.200}")
            actual = differences.normalise(our_result, our_previous)
            expected = differences.normalise(
                their_result._replace(reply=differences.from_redis(their_result, their_previous)), their_previous
            )
            assert differences.agree(command, actual, expected), f"the replies differ: {line}{describe(actual, expected)}"
        return ours

    def compare_messages(self, causes):
        """Compares the messages since the last call. `causes` has the results of the commands in that time."""
        actual, expected = (differences.normalise_messages(side.take_messages(), causes) for side in (self.ours, self.theirs))
        assert actual == expected, f"the messages of {self.name} differ{describe(actual, expected)}"

    def compare_scan(self, command, options):
        """Follows the cursor of each server to its end."""
        whole = [*command, "0", *options]
        actual, expected = (differences.normalise(Result(whole, scan(side, command, options))) for side in (self.ours, self.theirs))
        assert actual == expected, f"the scans differ: {whole!a}{describe(actual, expected)}"


def scan(connection, command, options):
    cursor, found = Reply("$", "0"), []
    for _ in range(10_000):
        [(_, (cursor, items))] = connection.run([[*command, cursor.content, *options]])
        found += items.content
        if cursor.content == "0":
            return Reply("*", [cursor, Reply("*", found)])
    raise AssertionError(f"{command!a} does not end")
