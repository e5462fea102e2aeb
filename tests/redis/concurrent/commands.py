"""The data commands of the model. To add one, write a function here or in keyed_types.py, and a template in workloads.py.

A command gets a `model.Server` and its arguments, and returns its reply. Values are immutable, and their Python type is their Redis type.
A command with a reply that the server chooses, such as TIME, validates `server.observed` and returns it.
"""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from .history import CommandError
from .keyed_types import KEYED_COMMANDS, KEYED_TYPES, SortedSet, zpop

TYPES = {type(None): "+none", str: "+string", tuple: "+list"} | KEYED_TYPES


def set_string(server, key, value, option=None, milliseconds=None):
    if option == "NX" and server.get(key) is not None:
        return None
    server.delete(key)
    server.put(key, value)
    if milliseconds:
        {"PX": pexpire, "PXAT": pexpireat}[option](server, key, milliseconds)
    return "+OK"


def rename(server, source, destination):
    value, expiry = server.get(source), server.expiries.get(source)
    if value is None:
        raise CommandError("-ERR")
    if source != destination:
        server.delete(source)
        server.delete(destination)
        server.put(destination, value)
        server.set_expiry(destination, expiry)
    return "+OK"


def copy(server, source, destination, option=None):
    if source == destination:
        raise CommandError("-ERR")
    if server.get(source) is None or (server.get(destination) is not None and option != "REPLACE"):
        return 0
    server.put(destination, server.get(source))
    return server.set_expiry(destination, server.expiries.get(source))


def pexpire(server, key, milliseconds):
    return server.set_expiry(key, server.expiry_after(int(milliseconds)))


def pexpireat(server, key, milliseconds):
    return server.set_expiry(key, server.expiry_at(int(milliseconds)))


def push(side, server, key, *elements):
    old = server.get(key, tuple) or ()
    server.put(key, elements[::-1] + old if side == "LEFT" else old + elements)
    return len(old) + len(elements)


def take(side, server, key):
    """Removes an element, and keeps the key even if the list becomes empty."""
    old = server.get(key)
    server.put(key, old[1:] if side == "LEFT" else old[:-1])
    return old[0 if side == "LEFT" else -1]


def pop(side, server, key):
    if not server.get(key, tuple):
        return None
    element = take(side, server, key)
    if not server.get(key):
        server.delete(key)
    return element


def lmove(server, source, destination, from_side, to_side):
    if not server.get(source, tuple):
        return None
    server.get(destination, tuple)
    element = (take if source == destination else pop)(from_side, server, source)
    push(to_side, server, destination, element)
    return element


def lrange(server, key, start, stop):
    return list((server.get(key, tuple) or ())[int(start) : int(stop) + 1 or None])


def sort(server, source, _alpha, _store, destination):
    """SORT list ALPHA STORE key"""
    elements = tuple(sorted(server.get(source, tuple) or ()))
    # Even without a change this is no read: later it could delete a value, with the same reply.
    server.has_written = True
    server.delete(destination)
    if elements:
        server.put(destination, elements)
    return len(elements)


def pop_several(server, key, arguments):
    """Serves BLMPOP and BZMPOP, whose arguments end with a side, COUNT and a number."""
    *_, side, _, count = arguments
    pop_one = partial(pop, side) if side in ("LEFT", "RIGHT") else partial(zpop, 0 if side == "MIN" else -1)
    return [key, [pop_one(server, key) for _ in range(int(count)) if server.get(key)]]


COMMANDS = {
    "PING": lambda server: "+PONG",
    "TIME": lambda server: server.read_clock(),
    "PUBLISH": lambda server, channel, payload: server.publish(channel, payload),
    "GET": lambda server, key: server.get(key, str),
    "MGET": lambda server, *keys: [value if isinstance(value, str) else None for value in map(server.get, keys)],
    "SET": set_string,
    "DEL": lambda server, *keys: sum(map(server.delete, keys)),
    "TYPE": lambda server, key: TYPES[type(server.get(key))],
    "RENAME": rename,
    "COPY": copy,
    "SORT": sort,
    "PEXPIRE": pexpire,
    "PEXPIREAT": pexpireat,
    "PERSIST": lambda server, key: server.set_expiry(key, None) if key in server.expiries else 0,
    "LPUSH": partial(push, "LEFT"),
    "RPUSH": partial(push, "RIGHT"),
    "LPOP": partial(pop, "LEFT"),
    "RPOP": partial(pop, "RIGHT"),
    "LMOVE": lmove,
    "LLEN": lambda server, key: len(server.get(key, tuple) or ()),
    "LRANGE": lrange,
    **KEYED_COMMANDS,
}


class Blocking(NamedTuple):
    """A command that waits until one of its keys has a type."""

    type: type
    #: Selects the awaited keys from the arguments.
    keys: slice
    #: Gets the server, the key that is ready and the arguments. Returns the reply.
    serve: Callable
    #: The index of the argument with the timeout in seconds.
    timeout: int = -1


BLOCKING = {
    "BLPOP": Blocking(tuple, slice(-1), lambda server, key, _: [key, pop("LEFT", server, key)]),
    "BRPOP": Blocking(tuple, slice(-1), lambda server, key, _: [key, pop("RIGHT", server, key)]),
    "BLMOVE": Blocking(tuple, slice(1), lambda server, _, arguments: lmove(server, *arguments[:-1])),
    "BZPOPMIN": Blocking(SortedSet, slice(-1), lambda server, key, _: [key, *zpop(0, server, key)]),
    "BZPOPMAX": Blocking(SortedSet, slice(-1), lambda server, key, _: [key, *zpop(-1, server, key)]),
    "BLMPOP": Blocking(tuple, slice(2, -3), pop_several, timeout=0),
    "BZMPOP": Blocking(SortedSet, slice(2, -3), pop_several, timeout=0),
}
