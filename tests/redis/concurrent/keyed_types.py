"""The model's commands for hashes, sets, sorted sets and streams. commands.py describes their form."""

from collections import Counter
from dataclasses import dataclass, replace
from functools import partial

from .history import CommandError


@dataclass(frozen=True)
class Keyed:
    #: Pairs of a name and its value or score, in order of name.
    items: tuple = ()


class Hash(Keyed):
    pass


class Set(Keyed):
    pass


class SortedSet(Keyed):
    """Its scores are integers, as text."""


@dataclass(frozen=True)
class Stream:
    """Has at most one group. Its ids are 1-0, 1-1 and so on, and are stored as their sequence numbers."""

    #: Pairs of an id and its fields.
    entries: tuple = ()
    next_id: int = 0
    #: The first id that the group has not read, or None without a group.
    unread_id: int | None = None
    #: Pairs of an id and its consumer.
    pending: tuple = ()


def items(kind, server, key):
    return dict((server.get(key, kind) or kind()).items)


def add(kind, server, key, pairs):
    old = items(kind, server, key)
    # Even without a change this is no read: later it could replace a value, with the same reply.
    server.has_written = True
    if (new := old | dict(pairs)) != old:
        server.put(key, kind(tuple(sorted(new.items()))))
    return len(new) - len(old)


def remove(kind, server, key, *names):
    old = items(kind, server, key)
    kept = tuple(pair for pair in old.items() if pair[0] not in names)
    if not kept:
        server.delete(key)
    elif len(kept) < len(old):
        server.put(key, kind(kept))
    return len(old) - len(kept)


def length(kind, server, key):
    return len(items(kind, server, key))


def look_up(kind, server, key, *names):
    return list(map(items(kind, server, key).get, names))


def smove(server, source, destination, member):
    if not (members := items(Set, server, source)):
        return 0
    server.get(destination, Set)
    if member in members and source != destination:
        remove(Set, server, source, member)
        add(Set, server, destination, {member: 1})
    return int(member in members)


def ranked(server, key):
    scores = items(SortedSet, server, key)
    return sorted(scores, key=lambda member: (int(scores[member]), member))


def zpop(rank, server, key):
    if not (members := ranked(server, key)):
        return []
    reply = [members[rank], *look_up(SortedSet, server, key, members[rank])]
    remove(SortedSet, server, key, members[rank])
    return reply


def zunionstore(server, destination, _count, *sources):
    sums = Counter()
    for source in sources:
        sums.update({member: int(score) for member, score in items(SortedSet, server, source).items()})
    server.delete(destination)
    return add(SortedSet, server, destination, {member: str(score) for member, score in sums.items()})


def stream_at(server, key):
    return server.get(key, Stream) or Stream()


def stream_with_group(server, key):
    if (stream := stream_at(server, key)).unread_id is None:
        raise CommandError("-NOGROUP")
    return stream


def entries_reply(entries):
    return [[f"1-{number}", list(fields)] for number, fields in entries]


def xadd(server, key, _id, *fields):
    """XADD key 1-* field value"""
    stream = stream_at(server, key)
    server.put(key, replace(stream, entries=(*stream.entries, (stream.next_id, fields)), next_id=stream.next_id + 1))
    return f"1-{stream.next_id}"


def remove_ids(part, server, key, *ids):
    stream = stream_at(server, key)
    kept = tuple(pair for pair in getattr(stream, part) if f"1-{pair[0]}" not in ids)
    if removed := len(getattr(stream, part)) - len(kept):
        server.put(key, replace(stream, **{part: kept}))
    return removed


def xtrim(server, key, _maxlen, count):
    oldest = stream_at(server, key).entries[: -int(count) or None]
    return remove_ids("entries", server, key, *(f"1-{number}" for number, _ in oldest))


def xgroup(server, _create, key, *_):
    """XGROUP CREATE key group 0 MKSTREAM"""
    if (stream := stream_at(server, key)).unread_id is not None:
        raise CommandError("-BUSYGROUP")
    server.put(key, replace(stream, unread_id=0))
    return "+OK"


def xreadgroup(server, *arguments):
    """XREADGROUP GROUP group consumer COUNT count STREAMS key >"""
    _, _, consumer, _, count, _, key, _ = arguments
    stream = stream_with_group(server, key)
    if not (entries := [entry for entry in stream.entries if entry[0] >= stream.unread_id][: int(count)]):
        return None
    pending = stream.pending + tuple((number, consumer) for number, _ in entries)
    server.put(key, replace(stream, unread_id=entries[-1][0] + 1, pending=pending))
    return [[key, entries_reply(entries)]]


def xpending(server, key, _group):
    if not (pending := stream_with_group(server, key).pending):
        return [0, None, None, None]
    counts = Counter(consumer for _, consumer in pending)
    return [len(pending), f"1-{pending[0][0]}", f"1-{pending[-1][0]}", [[name, str(counts[name])] for name in sorted(counts)]]


KEYED_TYPES = {Hash: "+hash", Set: "+set", SortedSet: "+zset", Stream: "+stream"}
KEYED_COMMANDS = {
    "HSET": lambda server, key, *words: add(Hash, server, key, zip(words[::2], words[1::2], strict=True)),
    "HDEL": partial(remove, Hash),
    "HLEN": partial(length, Hash),
    "HMGET": partial(look_up, Hash),
    "SADD": lambda server, key, *members: add(Set, server, key, dict.fromkeys(members, 1)),
    "SREM": partial(remove, Set),
    "SCARD": partial(length, Set),
    "SMISMEMBER": lambda server, key, *members: [found or 0 for found in look_up(Set, server, key, *members)],
    "SMOVE": smove,
    "ZADD": lambda server, key, *words: add(SortedSet, server, key, zip(words[1::2], words[::2], strict=True)),
    "ZREM": partial(remove, SortedSet),
    "ZCARD": partial(length, SortedSet),
    "ZMSCORE": partial(look_up, SortedSet),
    "ZRANK": lambda server, key, member: members.index(member) if member in (members := ranked(server, key)) else None,
    "ZRANGE": lambda server, key, start, stop: ranked(server, key)[int(start) : int(stop) + 1 or None],
    "ZPOPMIN": partial(zpop, 0),
    "ZPOPMAX": partial(zpop, -1),
    "ZUNIONSTORE": zunionstore,
    "XADD": xadd,
    "XDEL": partial(remove_ids, "entries"),
    "XTRIM": xtrim,
    "XLEN": lambda server, key: len(stream_at(server, key).entries),
    "XRANGE": lambda server, key, _minus, _plus: entries_reply(stream_at(server, key).entries),
    "XGROUP": xgroup,
    "XREADGROUP": xreadgroup,
    "XACK": lambda server, key, _group, *ids: remove_ids("pending", server, key, *ids),
    "XPENDING": xpending,
}
