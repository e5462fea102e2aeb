"""The placeholders of the templates. dataset.py adds values that depend on the data, and differences.py those that avoid a difference."""

import hashlib
import time

DAY = 86400
#: Absolute expiries are after this time, and relative ones days before it. No key expires by itself during a test.
LATER = int(time.time()) + 30 * DAY
MAX, MIN = 2**63 - 1, -(2**63)
DATABASES = ["0", "1", "15"]

#: Any command can change these keys, so each sometimes has another type. EF 9C 81 is the key prefix of database 1.
KEYS = {
    "str": ["s", "s\xff\0", "\xef\x9c\x81s"],
    "hash": ["h", "h\xc3\xa9"],
    "set": ["t", "t\xc3", "t*"],
    "zset": ["z", "z \r\n", ""],
    "list": ["l", "l/../%2F"],
    "hll": ["p", "p2", "p3"],
}
SCRIPTS = [
    "return {KEYS, ARGV}",
    "return redis.call('GET', KEYS[1] or 's')",
    "return redis.pcall('SET', KEYS[1] or 's', #ARGV)",
    "return redis.call('DEL', 's')",
    "return {1.9, true, false, 'a', {ok = 'fine'}, {err = 'BAD thing'}, nil, 2}",
    "redis.setresp(3) return {true, false, {double = 1.5}, {map = {a = 1}}, {set = {a = true}}}",
    "return redis.error_reply('MY error')",
    "return redis.pcall('PUBLISH', 'news', 'script')",
    "#!lua flags=no-writes\nreturn redis.pcall('DEL', 's')",
    "#!lua\nreturn 1",
]

#: Each value is one word, or another placeholder.
WORDS = KEYS | {
    "key": [*(key for keys in KEYS.values() for key in keys), "x", "y"],
    "db": [0, 0, 0, *DATABASES, 1, 16, -1, 2**31],
    "member": ["a", "b", "ab", "", "7", "\0\xfe", "\xef\x9f\xbf", '"\\\r\n'],
    "value": ["member", "member", "int", "007", "\xff\xff\xff", "x" * 3000],
    "int": [0, 1, 2, -1, -2, 3, -4] * 4 + [100, -100, MAX, MIN + 1, MAX + 1, "+1", "-0", ""],
    "size": [1, 1, 2, 3, 10, "int"],
    "glob": ["*", "?", "s*", "*b", "[a-h]*", "[^s]*", "[t-h]?*", "t\\*", "h\xc3*", "*\0*", "[ab", "[\\]a]", "?*\\", "\xef*"],
    "junk": ["bogus", "NX", "nan", "-7", "1.5x", "WITHSCORES", "a\r\nb", "0"],
    # Expiry
    "seconds": [DAY, 2 * DAY, 3 * DAY, 0, -1, MAX],
    "millis": [DAY * 1000, DAY * 2000, DAY * 3000, 0, -1, MAX],
    "at": [LATER, LATER + 1, LATER + 2, 0, MAX],
    "atms": [LATER * 1000, LATER * 1000 + 499, LATER * 1000 + 1500, -1],
    "timeout": [0.002] * 6 + [-1, "soon"],
    # Strings
    "prose": ["", "a", "abcabba", "cbabac", "the tea is hot", "that is the pot", "ab" * 20, "\0\xffa\xc3\xa9b", 1207],
    "bit": [0, 1] * 8 + [2, -1],
    "index": ["int", "int", 7, 8, 9, 15, 17, -8, -9, -17, 64],
    "width": ["u1", "i1", "u4", "i5", "u8", "i8", "u16", "i32", "u63", "i64"] * 4 + ["u64", "i0", "U8"],
    "position": [0, 1, 2, 7, 8, 13, 100, 5000] * 2 + [-1, "", 2**32],
    "offset": ["position"] * 12 + ["#0", "#1", "#9"] * 3 + ["#"],
    "amount": [0, 1, -1, 15, 127, -128, 255, 70000, 2**62, -(2**62)],
    # Sorted sets
    "score": [0, 1, 2, -1, 1.5] * 5 + [0.1, "1e30", "1e-5", "5e-324", "1.7e308", "12345678901234567", "+inf", "-inf", "1e999", " 1", ""],
    "min": ["-inf", "-inf", "(-inf", "(0", "(1", "(", "score"],
    "max": ["+inf", "+inf", "(inf", "(0", "(2", "score"],
    "name": ["-", "+", "-", "+", "[a", "(a", "[b", "(b", "[", "("],
    "input": ["zset", "zset", "zset", "set", "set", "names"],
    "weight": [1, 2, -1, 0, 0.5, 0.1, "inf", "-inf"] * 3 + ["1e308", "nan", ""],
    # SORT
    "sortable": ["n:list", "n:set", "n:zset"],
    "number": [1, 2, 3, 10, -4, 2.5] * 4 + ["1e1", "inf", "", " 1"],
    "lookup": ["w_*", "w_*", "o_*->f", "o_*->f", "o_*->g", "o_*", "w_*->f", "o_*->", "*", "w_**"],
    # Geo
    "unit": ["km", "km", "KM", "m", "mi", "ft"] * 4 + ["yd"],
    "distance": [0, 1, 50, 200.5, 1000, 5000, 21000, 500000] * 3 + [-1, "far"],
    # Streams
    "log": ["x"] * 20 + ["y"] * 6 + ["absent", "text"],
    "group": ["g"] * 6 + ["g:\xc3\xa9", ""],
    "consumer": ["a", "a", "b", "b", "a:", "", "\xff\0"],
    "id": ["known"] * 40 + [0, 0, "0-1", "01-+1", "1-", "1-2-3", "1-*", "-", "+", "$", ">", "", 2**64],
    "start": ["-", "-", "-", "id", "id", "(0", "(2-1", "(-", f"({2**64 - 1}-{2**64 - 1}"],
    "stop": ["+", "+", "+", "id", "id", "(3", "(2-0", "(0-0"],
    "idle": [0, 0, 0, -1, DAY * 500, DAY * 1500],
    # Scripts, messages and the server
    "script": SCRIPTS,
    "sha": [*(hashlib.sha1(script.encode()).hexdigest() for script in SCRIPTS), "0" * 40, "short"],
    "channel": ["news", "news", "sport", "s\xff\0", ""],
    "label": ["worker", "worker", "", "two words", "\xff"],
}

#: Each value is a part of a template.
PHRASES = {
    "expiry": ["EX seconds", "PX millis", "EXAT at", "PXAT atms"],
    "todb": ["DB db"],
    "ranks": ["int int", "int int", "0|1|-3 -1|-2|2"],
    "limit": ["LIMIT int int", "LIMIT 0|1|2 size"],
    "atmost": ["LIMIT size"],
    "few": ["COUNT size"],
    "match": ["MATCH glob"],
    "page": ["COUNT 1000|1000|0"],
    "typed": ["TYPE STRING|ZSET|stream"],
    "end": ["LEFT|RIGHT"],
    "entry": ["str value"],
    "field": ["member value"],
    "scored": ["score member"],
    "search": ["RANK|COUNT|MAXLEN int"],
    "common": ["LEN|IDX|IDX|IDX|WITHMATCHLEN", "IDX WITHMATCHLEN", "MINMATCHLEN int"],
    "span": ["index index BIT|BIT|BYTE?"],
    "getbits": ["GET width offset"],
    "setbits": ["SET|INCRBY width offset amount"],
    "overflow": ["OVERFLOW WRAP|SAT|FAIL setbits"],
    "weights": ["WEIGHTS weight{n}"],
    "aggregate": ["AGGREGATE SUM|MIN|MAX"],
    "by": ["BY lookup"],
    "sorting": ["ASC|DESC|DESC", "limit", "GET lookup|lookup|#|text"],
    "store": ["STORE list|list|key"],
    "origin": ["FROMMEMBER place", "FROMLONLAT point"],
    "area": ["BYRADIUS distance unit", "BYBOX distance distance unit"],
    "nearest": ["ASC|DESC", "ASC|DESC? few", "few ANY ASC|DESC?"] * 4 + ["ANY"],
    "detail": ["WITHCOORD|WITHDIST|WITHHASH"],
    "geostore": ["STORE geo|zset", "STOREDIST zset"],
    "block": ["BLOCK 1|1|1|1|-1"],
    "idler": ["IDLE idle"],
    "claim": ["FORCE", "FORCE", "JUSTID", "IDLE millis", "TIME int", "RETRYCOUNT amount", "LASTID id"],
    "progress": ["ENTRIESREAD amount"],
    "counter": ["ENTRIESADDED amount", "MAXDELETEDID id"],
    "samples": ["SAMPLES int"],
    "login": ["AUTH default token"],
    "setname": ["SETNAME label"],
}
