"""Searches for one order of steps in which the model sends each connection exactly the frames that it received.

- An operation runs after it was sent, after the earlier ones of its connection, and before any frame that it causes was received.
- No reply shows when a pop begins to wait. But one that timed out has waited for its whole timeout, which bounds both ends of the wait.
- An operation with an unknown outcome runs before the next operation of its connection, or never.
- A closed connection ends at any point after its last frame. Until then it loses its frames.
"""

import heapq
import itertools
import math
from collections import defaultdict
from typing import NamedTuple

from .commands import BLOCKING
from .history import connections, is_message
from .model import Server, State

MAX_POSITIONS = 400_000
#: Redis rounds a timeout and its start to milliseconds.
TIMEOUT_ROUNDING_MS = 2
REPORTED_STEPS = 12


class Unexplained(AssertionError):
    """No order explains the history."""


class GaveUp(AssertionError):
    """The search has reached its bound."""


class Position(NamedTuple):
    state: State
    #: For each connection, the number of operations that have started or were skipped.
    started: tuple
    #: For each connection, the number of frames that are explained.
    explained: tuple


class Step(NamedTuple):
    #: A method of `Server`, and its arguments.
    action: object
    arguments: tuple
    #: `Position.started` after the step.
    started: tuple
    #: Whether the step assumes something about a failed command or connection.
    is_guess: bool = False

    def __str__(self):
        return " ".join(map(str, self.arguments)) + ("" if self.action is Server.run else f": {self.action.__name__}")


class Mismatch(NamedTuple):
    client: str
    frame: object


def check(events, max_positions=MAX_POSITIONS):
    """Raises `Unexplained` or `GaveUp`. Otherwise returns the number of positions that the search has reached."""
    return Search(events).run(max_positions)


def waited_ms(operation):
    """Returns the least time that a pop has waited if it timed out, and otherwise None."""
    if operation.name in BLOCKING and operation.replies and operation.replies[0].value is None:
        return (float(operation.arguments[BLOCKING[operation.name].timeout]) * 1000 or math.inf) - TIMEOUT_ROUNDING_MS
    return None


def start_deadlines(operations):
    """Returns, for each index, the time by which the next operation with a reply has started."""
    own = [one.replies[0].at_ms - (waited_ms(one) or 0) if one.replies else math.inf for one in operations]
    return list(itertools.accumulate(reversed(own), min, initial=math.inf))[::-1]


def replaced(numbers, index, number):
    return (*numbers[:index], number, *numbers[index + 1 :])


class Search:
    def __init__(self, events):
        self.connections = connections(events)
        self.indexes = {one.name: index for index, one in enumerate(self.connections)}
        self.start_deadlines = [start_deadlines(one.operations) for one in self.connections]
        self.frame_deadlines = [[*(frame.at_ms for frame in one.frames), math.inf] for one in self.connections]
        #: For each position that was reached, the previous position and the step from it.
        self.origins = {}

    def run(self, max_positions):
        zeros, goal = (0,) * len(self.connections), tuple(len(one.frames) for one in self.connections)
        start = Position(State(), zeros, zeros)
        self.origins[start] = None
        # There is a queue for each number of guesses, and they take turns. A single queue would try every combination of guesses at a
        # dead end before it revised an earlier step.
        queues = defaultdict(list, {0: [(0, 0, start)]})
        while active := [guesses for guesses, queue in queues.items() if queue]:
            for guesses in active:
                *_, position = heapq.heappop(queues[guesses])
                if position.explained == goal:
                    return len(self.origins)
                for step, following in self.successors(position):
                    if following not in self.origins:
                        self.origins[following] = position, step
                        heapq.heappush(queues[guesses + step.is_guess], (-sum(following.explained), len(self.origins), following))
            if len(self.origins) > max_positions:
                raise GaveUp(f"the search gave up after {max_positions} positions\n{self.report()}")
        raise Unexplained(f"no order explains the history\n{self.report()}")

    def successors(self, position):
        found = []
        for step in self.steps(position):
            server = Server(position.state)
            following = self.apply(position, step, server)
            if isinstance(following, Mismatch):
                continue
            if following.state == position.state:
                if step.is_guess and following.explained == position.explained:
                    continue
                # A read that fits now gains nothing from running later, unless it skips an operation.
                is_read = not step.is_guess and not server.has_written and len(server.output) == 1
                if is_read and sum(step.started) == sum(position.started) + 1:
                    return [(step, following)]
            found.append((step, following))
        return found

    def deadline_ms(self, position):
        """Returns the time by which the next step has happened."""
        starts = map(list.__getitem__, self.start_deadlines, position.started)
        return min(*starts, *map(list.__getitem__, self.frame_deadlines, position.explained))

    def steps(self, position):
        """Yields the steps that real time and the order of each connection allow."""
        state, started, explained = position
        deadline_ms = self.deadline_ms(position)
        waiting = {waiter.client for waiter in state.waiters}
        for index, connection in enumerate(self.connections):
            client, operations = connection.name, connection.operations
            if client in waiting:
                pop = operations[started[index] - 1]
                if pop.is_optional or ((waited := waited_ms(pop)) is not None and pop.sent_ms + waited <= deadline_ms):
                    yield Step(Server.time_out, (client,), started, pop.is_optional)
            else:
                for number in range(started[index], len(operations)):
                    operation = operations[number]
                    if operation.sent_ms <= deadline_ms:
                        yield Step(Server.run, (client, operation), replaced(started, index, number + 1), operation.is_optional)
                    if not operation.is_optional:
                        break
            has_ended = connection.is_closed and explained[index] == len(connection.frames)
            if has_ended and any(one.client == client for one in state.subscriptions):
                yield Step(Server.disconnect, (client,), replaced(started, index, len(operations)), is_guess=True)
        for key, _ in sorted(state.expiries):
            yield Step(Server.delete_expired, (key,), started)

    def apply(self, position, step, server):
        """Returns the position after a step, or the first frame of the model that its client did not receive next."""
        step.action(server, *step.arguments)
        explained = list(position.explained)
        for client, frame in server.output:
            index = self.indexes[client]
            connection = self.connections[index]
            if not is_message(frame) and not connection.operations[step.started[index] - 1].replies:
                continue
            if explained[index] == len(connection.frames):
                if not connection.is_closed:
                    return Mismatch(client, frame)
            elif connection.frames[explained[index]].value == frame:
                explained[index] += 1
            else:
                return Mismatch(client, frame)
        return Position(server.finish(), step.started, tuple(explained))

    def report(self):
        """Describes the order that gets furthest in time, and why it cannot continue."""
        best = max(self.origins, key=lambda position: (self.deadline_ms(position), sum(position.explained)))
        steps, position = [], best
        while self.origins[position] and len(steps) < REPORTED_STEPS:
            position, step = self.origins[position]
            steps.insert(0, step)
        state = {name: sorted(value) if isinstance(value, frozenset) else value for name, value in best.state._asdict().items()}
        outcomes = [(step, self.apply(best, step, Server(best.state))) for step in self.steps(best)]
        deadline_ms = self.deadline_ms(best)
        progress = list(zip(self.connections, best.started, best.explained, strict=True))
        upcoming = [(one.name, operation) for one, at, _ in progress for operation in one.operations[at : at + 2]]
        sections = {
            "The longest order ends with these steps, as connection [sent, received] in ms": steps,
            "The model then has": [f"{name}: {value}" for name, value in state.items() if value],
            "The next operations": [f"{name} {operation}" for name, operation in upcoming if operation.sent_ms <= deadline_ms],
            "The next frames": sorted(frame for one, _, at in progress for frame in one.frames[at : at + 1]),
            "The steps that fit the time, but not the model": [
                f"{step}, but the model sends {one.client} {one.frame!r} next" for step, one in outcomes if isinstance(one, Mismatch)
            ],
        }
        return "\n".join("\n  ".join([f"{title}:", *map(str, lines)]) for title, lines in sections.items() if lines)
