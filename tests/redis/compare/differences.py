"""Everything that the comparison avoids or tolerates. Each entry gives one of these reasons:

- Documented: a line of "Differences from Redis", "Scripts" or "Limits" in docs/api/redis.md, or of another docs/api/redis-*.md.
- Unspecified: Redis does not define the result, or it depends on chance, the clock, the processor or how Redis stores a value.
- Server: the value describes the server itself.
- Newer: the option is from a later version of Redis.
- Bug: Redis 7.0 has a bug that kvnode does not share.
"""

import itertools
import re

from .connection import Reply
from .words import DAY, KEYS, LATER, MAX, MIN

#: Documented: there are no access times. SCRIPT KILL and OBJECT FREQ fail in Redis too: no script is running, and eviction is not LFU.
ALWAYS_FAIL = {"SCRIPT|KILL", "OBJECT|FREQ", "OBJECT|IDLETIME"}

# Commands that are not sent

WORDS = {
    # Documented: INCRBYFLOAT adds in decimal. These sums are also exact in binary.
    "float": [1, -3, 0.5, -0.125, "2.50", "1e3", ".25", "inf", ""],
    # Documented: WATCH reports changes to groups. No stream command uses these keys.
    "watched": [key for keys in KEYS.values() for key in keys],
    # Documented: the size of a reply is limited, so there is no large negative count.
    "draws": [0, 1, 2, 5, 100, 10**6, -1, -3, -100, MAX + 1, MIN],
    # Unspecified: the order in which patterns match. No channel matches two of these.
    "pattern": ["n*", "sp?rt", "s[^p]*"],
    # Unspecified: the order of places at the same distance. Only geo commands write these keys, and no two places share a position.
    "geo": ["map"] * 12 + ["map2"] * 3 + ["text"],
    # Unspecified: the order of equal weights with ALPHA.
    "distinct": ["a_*"],
    # Bug: a failed CONFIG SET drops `n` from a value with `A`. No value has both.
    "events": ["KEA", "KEg$lshztn", "AKEm", "Eg$", "Klshzt", "Exe", "A", "", "Q"],
}
PHRASES = {
    # Documented: `~` trims in other blocks. Here it removes nothing.
    "trim": ["MAXLEN =? length", "MAXLEN length", "MINID =? id", "MAXLEN ~ 1000000", "LIMIT int"],
}
TEMPLATES = {
    # Unspecified: which of two equal relative expiries is later. The first expiry is absolute.
    # Unspecified: when Redis notices an expiry in the past. A read makes it notice.
    "keys": f"EXPIREAT s {LATER}, EXPIRE s seconds GT|LT; PERSIST s, PEXPIRE s millis GT|LT; SET|GETEX s value? EXAT|PXAT 1, EXISTS s",
    # Unspecified: the order of equal weights with ALPHA. These weights differ.
    "sorting": "MSET a_1 pear a_2 10 a_3 9, SADD n:few 1 2 3 4, SORT n:few BY distinct ALPHA sorting* store?",
    # Documented: WATCH misses an APPEND or LTRIM that changes nothing. These follow a write.
    "strings": "SET s value, APPEND s value; INCRBYFLOAT sum float; SET sum float",
    "lists": "RPUSH l member, LTRIM l int int; LTRIM n:list|absent|text int int",
    "hashes and sets": "HSET|HINCRBYFLOAT hash sum float",
}


def is_comparable(command):
    """Returns whether a command with a missing or wrong argument may be sent."""
    name, *arguments = command
    match name:
        # Newer: Redis 7.0 has no equivalent of the errors of these options.
        case "ZRANK" | "ZREVRANK":
            return len(arguments) <= 2
        case "HSCAN" | "CLIENT" if "NOVALUES" in arguments or "SETINFO" in arguments:
            return False
        # Unspecified: the result of a cursor that the server has not returned.
        case "SCAN" | "HSCAN" | "SSCAN" | "ZSCAN":
            return "-7" not in arguments
        # Unspecified: the order of a set without sorting, and the collation of NUL. Both are defined with STORE.
        case "SORT" | "SORT_RO":
            return "BY" not in arguments and ("ALPHA" not in arguments or arguments[0].startswith("n:"))
        # Documented: CONFIG SET has one setting.
        case "CONFIG" if arguments[:1] == ["SET"]:
            return len(arguments) < 3 or arguments[1] == "notify-keyspace-events"
        # Documented: COMMAND DOCS needs names. Unspecified: the keys of a malformed command.
        case "COMMAND":
            return arguments != ["DOCS"] and "GETKEYS" not in arguments
        # These keep the keys that avoid a difference.
        case "WATCH":
            return set(arguments) <= set(WORDS["watched"])
        case "INCRBYFLOAT" | "HINCRBYFLOAT":
            return "sum" in arguments
        case _ if name.startswith("GEO"):
            return set(arguments[1:2] if name == "GEOSEARCHSTORE" else arguments[:1]) <= set(WORDS["geo"])
        # Unspecified: a range of names among different scores. All scores of `names` are 0.
        case _ if "LEX" in name or "BYLEX" in arguments:
            return "names" in arguments
    # These would wait forever.
    if name.startswith(("BL", "BR", "BZ")) or "BLOCK" in arguments:
        return "0" not in arguments
    return True


def is_comparable_in_script(command, runner):
    # Documented: a script may call these pops, which then do not wait.
    if command[0] in ("BLPOP", "BRPOP", "BLMOVE", "BRPOPLPUSH", "BZPOPMIN", "BZPOPMAX"):
        return False
    # Documented: PFCOUNT never writes, so a read-only script may call it.
    return (command[0], runner) != ("PFCOUNT", "EVAL_RO")


def has_comparable_keys(template):
    """Returns whether COMMAND GETKEYS may get the commands of a template."""
    # Bug: Redis finds no key in SORT_RO, or in PFMERGE without sources. Newer: WITHSCORE. Unspecified: a malformed number of keys.
    return not re.search(r"SORT_RO|PFMERGE|WITHSCORE\b|script int", template)


def known_to_redis(table):
    # Newer.
    return [name for name in table if name != "CLIENT|SETINFO"]


# Commands whose reply is checked with the help of others

#: Unspecified: these choose at random. Each follows a command that returns all candidates.
CANDIDATES = {
    "SPOP": lambda key: ["SMEMBERS", key],
    "SRANDMEMBER": lambda key: ["SMEMBERS", key],
    "HRANDFIELD": lambda key: ["HGETALL", key],
    "ZRANDMEMBER": lambda key: ["ZRANGE", key, "0", "-1", "WITHSCORES"],
}
#: Newer: Redis 7.0 gets the command without its last word.
NEWER_OPTIONS = {("ZRANK", "WITHSCORE"), ("ZREVRANK", "WITHSCORE"), ("HSCAN", "NOVALUES")}


def with_context(command):
    match command:
        case ["RANDOMKEY"]:
            return [["KEYS", "*"], command]
        case ["SPOP", key, *_]:
            return [["SMEMBERS", key], command, ["SMEMBERS", key], ["DEL", key]]
        case [name, key, *_] if name in CANDIDATES:
            return [CANDIDATES[name](key), command]
        case ["ZRANK" | "ZREVRANK", key, member, "WITHSCORE"]:
            return [["ZSCORE", key, member], command]
        # Documented: PFCOUNT does not cache its result in the string. SETRANGE marks the cache as stale.
        case ["PFCOUNT", key] if key != "absent":
            return [["PFADD", key], command, ["SETRANGE", key, "8", "\0" * 7 + "\x80"]]
        # Bug: SORT fails if an earlier command has left ERANGE in `errno`. Parsing this id clears it.
        case ["SORT" | "SORT_RO", *_]:
            return [["XRANGE", "absent", "00", "00"], command]
    return [command]


def for_redis(command):
    # Newer: this command also replies with OK, and is refused in the same states.
    if command[:2] == ["CLIENT", "SETINFO"]:
        return ["CLIENT", "NO-EVICT", "OFF"]
    return command[:-1] if (command[0], command[-1]) in NEWER_OPTIONS else command


def from_redis(result, previous):
    """Returns the reply that a later version of Redis gives to the whole command."""
    reply = result.reply
    if result.command[:2] == ["CLIENT", "SETINFO"]:
        return Reply(reply.marker, reply.content.replace("no-evict", "setinfo"))
    if (result.command[0], result.command[-1]) not in NEWER_OPTIONS or reply.is_error:
        return reply
    if result.command[0] == "HSCAN":
        cursor, items = reply.content
        return Reply("*", [cursor, Reply("*", items.content[::2])])
    if reply.is_null:
        return Reply("*-1") if reply.marker == "$-1" and not result.is_in_script else reply
    return Reply("*", [reply, previous.reply])


def checked_choice(command, reply, candidates):
    """Asserts that a random reply is valid, and returns its shape."""
    chosen, allowed = reply.texts(), candidates.texts()
    if command[-1] in ("WITHVALUES", "WITHSCORES") and len(command) == 4:
        chosen, allowed = pairs(chosen), pairs(allowed)
    elif command[0] in ("HRANDFIELD", "ZRANDMEMBER"):
        allowed = allowed[::2]
    assert set(chosen) <= set(allowed), f"{command!a} returned {set(chosen) - set(allowed)!a:.300}, which does not exist"
    may_repeat = len(command) > 2 and command[2].startswith("-")
    assert may_repeat or len(set(chosen)) == len(chosen), f"{command!a} returned an element twice"
    return shape(reply)


# Replies


def agree(command, ours, theirs):
    """Compares two normalised replies."""
    # Unspecified: where one part of a scan ends. The comparison of the state has whole scans.
    if command[0].endswith("SCAN") and ours.marker == theirs.marker == "*" and {ours.content[0], theirs.content[0]} != {("$", "0")}:
        return True
    # Documented: there are no access times.
    if command[:2] == ["OBJECT", "IDLETIME"] and "unknown subcommand" in ours.content:
        return theirs.marker == ":"
    # Unspecified: which error a script gets if it uses BLOCK and also a wrong argument.
    if theirs.is_error and theirs.content.endswith("BLOCK option from scripts"):
        return ours.is_error
    return ours == theirs


def normalise(result, previous=None):
    """Removes what may differ from a reply. `previous` is the result of the command before it."""
    command, reply, is_in_script = result
    # Unspecified: the integer that a Lua number of 2**63 becomes depends on the processor.
    if is_in_script:
        reply = replaced(reply, str(MIN), str(MAX))
    marker, content = reply
    # Unspecified: the case in which an error names the command.
    if reply.is_error and command[0] in ("GEOSEARCH", "GEOSEARCHSTORE", "CLIENT"):
        return Reply(marker, content.lower())
    if reply.is_error or reply.is_null:
        return reply
    match command:
        # Unspecified: random choices.
        case [name, *_] if name in CANDIDATES or name == "RANDOMKEY":
            return checked_choice(command, result.reply, previous.reply)
        case ["SMEMBERS", _] if previous and previous.command[0] == "SPOP" and not previous.reply.is_error:
            content = sorted(reply.texts() + previous.reply.texts())
        # Unspecified: the order of a hash table.
        case ["KEYS" | "HKEYS" | "HVALS" | "SMEMBERS" | "SUNION" | "SINTER" | "SDIFF", *_] | ["PUBSUB", "CHANNELS" | "SHARDCHANNELS", *_]:
            content = sorted(content)
        case ["HGETALL", _] | ["CONFIG", "GET", *_]:
            content = sorted(pairs(content))
        case ["SCAN" | "SSCAN", *_] | ["HSCAN", *_, "NOVALUES"]:
            content = [content[0], sorted(content[1].content)]
        case ["HSCAN", *_]:
            content = [content[0], sorted(pairs(content[1].content))]
        case ["UNSUBSCRIBE" | "PUNSUBSCRIBE" | "SUNSUBSCRIBE"]:
            content = [sorted(one.content[1] for one in content), [(one.marker, one.content[::2]) for one in content]]
        # Documented: ZSCAN formats large scores differently.
        case ["ZSCAN", *_]:
            scores = pairs(replaced(content[1], "-0", "0").texts())
            content = [content[0], sorted((name, float(text) if abs(float(text)) >= 1e17 else text) for name, text in scores)]
        # Unspecified: the clock. Absolute expiries are compared exactly, and other times in days.
        case ["TTL" | "PTTL" | "EXPIRETIME" | "PEXPIRETIME" as name, _] if int(content) > 0:
            seconds = int(content) / (1000 if name.startswith("P") else 1)
            if seconds < LATER:
                content = days(seconds if name.endswith("TTL") else LATER - seconds)
        case ["XPENDING", _, _, _, *_]:
            content = [(entry, owner, days(min(int(idle) / 1000, 9 * DAY)), count) for _, (entry, owner, (_, idle), count) in content]
        case ["XINFO", "STREAM" | "CONSUMERS", *_]:
            return stream_info(reply)
        # Server.
        case ["TIME" | "WAIT", *_] | ["CLIENT", "ID" | "INFO" | "LIST", *_] | ["COMMAND", "COUNT"] | ["MEMORY" | "OBJECT", _, _, *_]:
            return shape(reply)
        case ["SLOWLOG", "GET" | "LEN", *_]:
            content = None
        case [_, "HELP"] | ["COMMAND"] | ["COMMAND", "LIST" | "DOCS", *_] | ["COMMAND", "INFO"]:
            content = sorted({item.marker for item in content})
        case ["COMMAND", "INFO", *_]:
            content = [entry if entry.is_null else command_info(entry) for entry in content]
        case ["HELLO", *_]:
            content = [(name, shape(value) if name.content in ("version", "id") else value) for name, value in pairs(content)]
        case ["ROLE"]:
            content = [content[0], *(item.marker for item in content[1:])]
        # Documented: INFO describes only the tenant, and counts only committed keys. The counts are compared at the start of a pipeline.
        case ["INFO", *_]:
            counts = [] if previous else re.findall(r"db\d+:keys=\d+,expires=\d+", content)
            content = re.findall(r"# (?:Server|Clients|Memory|Stats|Replication|Keyspace)|role:\w+", content) + counts
        # Unspecified: Redis keeps the score -0 only in a large sorted set.
        case [name, *_] if name.startswith(("Z", "BZ")):
            return replaced(reply, "-0", "0")
    return Reply(marker, content)


def normalise_messages(messages, causes):
    # Unspecified: the order in which SORT looks up the weights of a set, and so that of consecutive misses.
    runs = itertools.groupby(((one.marker, *one.texts()) for one in messages), lambda one: any(text.endswith("keymiss") for text in one))
    # Documented: a command sends one `keymiss` for a key that Redis looks up twice, and may send none if it fails.
    has_failed = any(result.reply.is_error for result in causes)
    return [message for is_miss, run in runs if not (is_miss and has_failed) for message in (sorted(set(run)) if is_miss else run)]


def replaced(reply, old, new):
    if isinstance(reply.content, list):
        return Reply(reply.marker, [replaced(item, old, new) for item in reply.content])
    return Reply(reply.marker, new) if reply.content == old else reply


def stream_info(reply, label=None):
    marker, content = reply
    if isinstance(content, list):
        return Reply(marker, [stream_info(item, before.content) for before, item in itertools.pairwise([Reply(""), *content])])
    # Documented: there is no radix tree, and `idle` is not always reset.
    if label in ("radix-tree-keys", "radix-tree-nodes", "idle"):
        return shape(reply)
    return Reply(marker, days(LATER - int(content) / 1000)) if marker == ":" and len(content) == 13 else reply


def command_info(entry):
    """Returns the name, the arity and the positions of the keys."""
    name, arity, _, *keys = entry.content[:6]
    # Newer: WITHSCORE is one more argument.
    return name, arity.content.lstrip("-") if name.content in ("zrank", "zrevrank") else arity, keys


def shape(reply):
    return Reply(reply.marker, [shape(item) for item in reply.content] if isinstance(reply.content, list) else "")


def pairs(items):
    return list(zip(items[::2], items[1::2], strict=True))


def days(seconds):
    return f"{round(seconds / DAY)} days"
