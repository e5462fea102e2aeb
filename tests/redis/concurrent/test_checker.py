"""The checker accepts each written history, and rejects the same history with one fault.

Events are 10 ms apart, and `/` or a new line separates them. `a GET k = 'v'` is a request and then its reply.
`{right|wrong}` marks where the two histories differ.
"""

import re

import pytest

from .checker import GaveUp, Unexplained, check
from .history import parse

SUBSCRIBED = "s SUBSCRIBE x = ['subscribe', 'x', 1]"
MESSAGE = "s < ['message', 'x', 'm']"
HISTORIES = {
    "stale read": "a SET k v = '+OK' / b GET k = {'v'|None}",
    "read from the future": "b GET k = {None|'v'} / a SET k v = '+OK'",
    "read that goes back": "a > SET k v / b GET k = 'v' / c GET k = {'v'|None} / a < '+OK'",
    "reordered pipeline": "a > RPUSH q 1 / a > RPUSH q 2 / {a < 1 / a < 2|a < 2 / a < 1}",
    "reply without a request": "a PING = '+PONG' / {|a < '+PONG'}",
    "half a script": "a > EVAL SET k v ; SET l v / b MGET k l = ['v', {'v'|None}] / a < ['+OK', '+OK']",
    "half a transaction": """a MULTI = '+OK' / a RPUSH q 1 = '+QUEUED' / a RPUSH q 2 = '+QUEUED'
        a > EXEC / b LLEN q = {2|1} / a < [1, 2]""",
    "missed conflict": "a WATCH k = '+OK' / b EVAL SET k v ; DEL k = ['+OK', 1] / a MULTI = '+OK' / a EXEC = {None|[]}",
    "abort without a conflict": "a WATCH k = '+OK' / b DEL k = 0 / a MULTI = '+OK' / a EXEC = {[]|None}",
    # Messages
    "neither the value nor the message": """a > EVAL SET k v ; PUBLISH x m / SUBSCRIBED / b GET k = {'v'|None} / a < ['+OK', 0]""",
    "lost message": "SUBSCRIBED / a PUBLISH x m = 1 / {MESSAGE|}",
    "repeated message": "SUBSCRIBED / a PUBLISH x m = 1 / MESSAGE / {|MESSAGE}",
    "wrong count": "SUBSCRIBED / a PUBLISH x m = {1|2} / MESSAGE",
    "lost message of a pattern": "s PSUBSCRIBE * = ['psubscribe', '*', 1] / a PUBLISH x m = 1 / {s < ['pmessage', '*', 'x', 'm']|}",
    "message before the confirmation": "a > PUBLISH x m / {SUBSCRIBED / MESSAGE|MESSAGE / SUBSCRIBED} / a < 1",
    "message after unsubscribing": "SUBSCRIBED / a PUBLISH x m = 1 / {MESSAGE|} / s UNSUBSCRIBE x = ['unsubscribe', 'x', 0] / {|MESSAGE}",
    "message before its write": "SUBSCRIBED / a > EVAL PUBLISH x m ; SET k v / MESSAGE / b GET k = {'v'|None} / a < [1, '+OK']",
    "reply that overtakes a message": "SUBSCRIBED / a > EVAL PUBLISH x m ; SET k v / s GET k = {None|'v'} / MESSAGE / a < [1, '+OK']",
    "own message after the reply": "SUBSCRIBED / s > PUBLISH x m / {MESSAGE / s < 1|s < 1 / MESSAGE}",
    # Waiters
    "job taken from a waiter": "w > BLPOP q 0.05 / a RPUSH q j = 1 / a LPOP q = {None / w < ['q', 'j']|'j' / w < None}",
    "waiter served inside a script": "w > BLPOP q 0 / a EVAL RPUSH q j ; LLEN q = [1, {1|0}] / w < ['q', 'j']",
    "waiter overtaken": "v > BLPOP q 0.05 / w > BLPOP q 0.04 / a RPUSH q j = 1 / {v|w} < ['q', 'j'] / {w|v} < None",
    "waiter misses a rename": "a RPUSH p j = 1 / w > BLPOP q 0.03 / a RENAME p q = '+OK' / w < {['q', 'j']|None}",
    "waiter misses a copy": "a RPUSH p j = 1 / w > BLMPOP 0.03 1 q LEFT COUNT 2 / a COPY p q = 1 / w < {['q', ['j']]|None}",
    "broken chain": "v > BLMOVE p q LEFT LEFT 0 / w > BLPOP q 0.04 / a RPUSH p j = 1 / v < 'j' / w < {['q', 'j']|None}",
    "element lost in a failed move": """w > BLMOVE p q LEFT LEFT 0 / a SET q v = '+OK' / a RPUSH p j = 1
        w < '-WRONGTYPE' / a LLEN p = {1|0}""",
    "element served twice": "v > BLPOP q 0 / w > BLPOP q 0 / a RPUSH q i j = 2 / v < ['q', 'i'] / w < ['q', {'j'|'i'}]",
    "command overtakes a pop": "w > BLPOP q 0 / w > SET k v / a GET k = {None|'v'} / a RPUSH q j = 1 / w < ['q', 'j'] / w < '+OK'",
    "early timeout": "w BLPOP q {0.01|0.02} = None",
    "timeout of an endless pop": "w BLPOP q {0.01|0} = None",
    # Other collections
    "rename loses a field": "a HSET h f 1 g 2 = 2 / a RENAME h i = '+OK' / b HMGET i f g = ['1', {'2'|None}]",
    "deleted member returns": "a SADD s m = 1 / a DEL s = 1 / a SADD s n = 1 / b SMISMEMBER s m n = [{0|1}, 1]",
    "waiter gets the wrong member": "w > BZPOPMIN z 0 / a ZADD z 2 m 1 n = 2 / w < ['z', {'n', '1'|'m', '2'}]",
    "entry delivered twice": """a EVAL XGROUP CREATE s g 0 MKSTREAM ; XADD s 1-* f v = ['+OK', '1-0']
        a XREADGROUP GROUP g a COUNT 1 STREAMS s > = [['s', [['1-0', ['f', 'v']]]]]
        b XREADGROUP GROUP g b COUNT 1 STREAMS s > = {None|[['s', [['1-0', ['f', 'v']]]]]}""",
    # The clock
    "time goes back": "a TIME = ['1', '5'] / b TIME = ['1', {'5'|'4'}]",
    "scripts share a microsecond": "a > EVAL TIME / b EVAL TIME = [['1', '5']] / a < [['1', {'4'|'5'}]]",
    "early expiry": "a TIME = ['1', '0'] / a SET k v PX 5 = '+OK' / a GET k = None / a TIME = ['1', {'5000'|'4999'}]",
    "late expiry": "a SET k v PX 5 = '+OK' / a TIME = ['1', '0'] / a TIME = ['1', {'5999'|'6000'}] / b GET k = 'v'",
    "late absolute expiry": "a SET k v PXAT 1005 = '+OK' / a TIME = ['1', {'5999'|'6000'}] / b GET k = 'v'",
    "expired key returns": "a SET k v PX 5 = '+OK' / a GET k = None / b GET k = {None|'v'}",
    # Leader changes
    "refused write is applied": "a SET k v = {'-UNKNOWN'|'-TRYAGAIN'} / b GET k = 'v'",
    "acknowledged write is lost": "a SET k v = {'-UNKNOWN'|'+OK'} / a closed / b GET k = None",
    "unknown write is applied twice": "a > RPUSH q j / a closed / b LLEN q = 0 / b LLEN q = {1|2}",
    "unknown write follows the next command": "a SET k v = '-UNKNOWN' / {b|a} GET k = None / b GET k = 'v'",
    "half an unknown transaction": "a > MULTI / a > SET k v / a > SET l v / a > EXEC / a closed / b MGET k l = ['v', {'v'|None}]",
    "refused pop takes an element": "w > BLPOP q 0 / a RPUSH q j = 1 / {w closed|w < '-TRYAGAIN'} / a LLEN q = 0",
    "gap before the lost tail": "SUBSCRIBED / a PUBLISH x l = 1 / a PUBLISH x m = 1 / {|MESSAGE} / s closed",
    "closed subscriber returns": "SUBSCRIBED / s closed / a PUBLISH x l = 0 / a PUBLISH x m = {0|1}",
    "deposed leader answers a subscriber": "SUBSCRIBED / a PUBLISH x m = 0 / s > PING / {|s < '+PONG'} / s closed",
    "deposed leader counts subscribers": "SUBSCRIBED / a PUBLISH x m = {'-TRYAGAIN'|0} / a closed",
    "deposed leader ends a pop": "w > BLPOP q 0.03 / a RPUSH q j = 1 / {|w < None} / w closed",
}


def events(history, variant):
    text = re.sub(r"\{(.*?)\|(.*?)\}", lambda found: found[{"right": 1, "wrong": 2}[variant]], history)
    text = text.replace("SUBSCRIBED", SUBSCRIBED).replace("MESSAGE", MESSAGE).replace("/", "\n")
    lines = re.sub(r"(\w+) (.*) = ", r"\1 > \2\n\1 < ", text).splitlines()
    return parse("\n".join(f"{10 * number} {line}" for number, line in enumerate(filter(None, map(str.strip, lines)))))


@pytest.mark.parametrize("fault", HISTORIES)
def test_checker_rejects_only_the_history_with_the_fault(fault):
    check(events(HISTORIES[fault], "right"))
    with pytest.raises(Unexplained):
        check(events(HISTORIES[fault], "wrong"))


def test_search_that_reaches_its_bound_fails():
    with pytest.raises(GaveUp):
        check(events(HISTORIES["broken chain"], "right"), max_positions=2)


def test_report_names_the_reply_of_the_model():
    with pytest.raises(Unexplained, match=re.escape("b [20.0, 30.0] GET k -> None, but the model sends b 'v' next")):
        check(events(HISTORIES["stale read"], "wrong"))


def test_printed_history_can_be_checked_again():
    history = events(HISTORIES["gap before the lost tail"], "wrong")
    assert parse("\n".join(map(str, history))) == history
