"""The rows of the benchmark, in the order in which they run. `row.py` explains the notation.

The title of a REST row starts with its operation in the OpenAPI document, and that of a Redis row with its family of commands.
"""

from .row import BYTES, ELEMENTS, KEYS, LANGUAGES, NO_SIZE, Row

RECORDS = "MSET <<k/$j $text >>"
STRING = "SET string:$n:$c 00000000$value"
HASH = "HSET hash:$n <<field-$j 1000000000000000 >>"
SET = "SADD set:$n <<member-of-the-set-$j >>"
SORTED_SET = "ZADD zset:$n <<$j member-of-the-set-$j >>"
LIST = "RPUSH list:$n <<element-of-the-list-$j >>"
STREAM = "<<XADD stream:$n * field value-$j | >>XGROUP CREATE stream:$n group $$"
PLACES = "GEOADD places:$n <<13.$j 52.$j7 place-$j >>"
SKETCH = "PFADD sketch:$n <<$j >>"
DOCUMENT = ('PUT $T/keys/document:$n:$c {"count":0,"text":"$value"}', STRING)
QUEUE = ('POST $T/lists/queue:$n {"op":"push","values":[<<"element-of-the-list-$j",>>]}', "RPUSH queue:$n <<element-of-the-list-$j >>")
OTHER_SET = "SADD other-set <<member-of-the-set-$j >>"

PUT = ("PUT $T/keys/string:$n:$c $i$value", "SET string:$n:$c $i$value")
GET = ("GET $T/keys/string:$n:$c", "GET string:$n:$c")
MGET, MSET = "MGET <<k/$j >>", "MSET <<batch/$c/$j $i$text >>"
PUTS = '[<<{"op":"put","key":"batch/$c/$j","value":"$i$text"},>>]'
BATCH = ('POST $T/batch {"ops":' + PUTS + "}", MSET)
BATCH_GET = ('POST $T/batch/get {"keys":[<<"k/$j",>>]}', MGET)
LINES = '<<{"key":"batch/$c/$j","value":"$i$text"}\n>>'
IMPORT = (f"POST $T/import Content-Type:application/x-ndjson {LINES}", MSET)
DELETE_RANGE = ("DELETE $T/keys?prefix=batch/$c/", "DEL <<batch/$c/$j >>")
PUSH = ('POST $T/lists/queue:$n {"op":"push","values":["$i"]}', "RPUSH queue:$n $i")
POP = ('POST $T/lists/queue:$n {"op":"pop","end":"head"}', "LPOP queue:$n")
PUSH_TO_HEAD = ('POST $T/lists/queue:$n {"op":"push","end":"head","values":["$i"]}', "LPUSH queue:$n $i")
TOGGLE_BIT = "SETBIT string:$n:$c $r 0 | SETBIT string:$n:$c $r 1"
INCREMENT_FIELD = "HINCRBY hash:$n field-$r 1"

NEW_TOKEN = ('POST $T/tokens @$admin {"name":"n$i","rules":[{"scopes":["read"]}]}', "HSET accounts $c $i$text")
NEW_USER = ('POST $API/auth/register @$admin {"username":"u$i","password":"$text","rules":[{"scopes":["read"]}]}', NEW_TOKEN[1])
LOGIN = ('POST $API/auth/login {"tenant":"$tenant","username":"u$i","password":"$text"}', NEW_TOKEN[1])
WATCHED_PUT = ("PUT $T/keys/watched/$t $i$text", "SET watched/$t $i$text | PUBLISH watched/$t $i$text")


def script(source, arguments):
    return f"EVAL {source.replace(' ', '\t')} {arguments}"


def feed(key):
    return (f"GET $T/changes?key={key} Accept:text/event-stream", f"SUBSCRIBE {key}")


def account(title, request, baseline, *before, waves=3):
    """A member limits the rate of these requests, and a password's hash is slow, so only a few run."""
    return Row(title, NO_SIZE, (request, baseline), before=before, clients=1, waves=waves)


def plugin(arguments, baseline, **options):
    title = " ".join(word for word in arguments.split()[:2] if word.isalpha())
    return Row(f"kubectl kv {title}", KEYS, (f"kubectl-kv {arguments}", baseline), clients=1, waves=2, **options)


def client(language, operation, sizes, data):
    step = (f"{language} client {operation} $n", f"{language} plain {operation} $n")
    return Row(f"{language} client: {operation}", sizes, step, data=[data], clients=1)


CLI = "redis-cli -e -u $SOURCE"
SYNC = "redis sync $SOURCE $TARGET --yes"
COMPARE = "redis compare $SOURCE $TARGET"
EMPTY_TARGET = "SELECT $spare | FLUSHDB | SELECT $db"
CALLS = script("for i = 1, ARGV[1] do redis.call('INCR', KEYS[1]) end return 1", "1 calls:$c $n")

#: These depend on the number of the tenant's keys, so they run before other rows add theirs.
WHOLE_TENANT = [
    Row("Keys: DBSIZE", ELEMENTS, "DBSIZE", data=[RECORDS]),
    Row("Keys: RANDOMKEY", ELEMENTS, "RANDOMKEY", data=[RECORDS]),
    Row("Keys: SCAN of 100", ELEMENTS, "SCAN 0 COUNT 100", data=[RECORDS]),
    Row("Keys: KEYS with one match", ELEMENTS, "KEYS *k/7", data=[RECORDS]),
    Row("Server: INFO", ELEMENTS, "INFO", data=[RECORDS]),
    Row("listKeys", KEYS, ("GET $T/keys?prefix=k/&limit=$n", MGET), data=[RECORDS]),
    Row("listKeys: keys only", KEYS, ("GET $T/keys?prefix=k/&limit=$n&keys_only=true", "SCAN 0 COUNT $n"), data=[RECORDS]),
    Row("listKeys: count", ELEMENTS, ("GET $T/keys?prefix=k/&count=true", "KEYS k/*"), data=[RECORDS]),
    Row("exportRecords", ELEMENTS, ("GET $T/export?prefix=k/", MGET), data=[RECORDS]),
    Row("getUsage", ELEMENTS, ("GET $T/usage", "INFO keyspace"), data=[RECORDS]),
    plugin("export k/", f"{CLI} MGET <<k/$j >>", data=[RECORDS]),
    plugin("ls k/ -r", f"{CLI} KEYS k/*", data=[RECORDS]),
    plugin("du", f"{CLI} --memkeys", data=[RECORDS]),
    plugin("mget <<k/$j >>", f"{CLI} MGET <<k/$j >>", data=[RECORDS]),
    plugin(SYNC, f"kubectl-kv {SYNC}", data=[RECORDS], before=[EMPTY_TARGET]),
    plugin(COMPARE, f"kubectl-kv {COMPARE}", data=[RECORDS, f"kubectl-kv {SYNC}"]),
    plugin(f"import - --on-conflict overwrite\n{LINES}", f"{CLI} {MSET}"),
    plugin('batch -\n{"ops":' + PUTS + "}", f"{CLI} {MSET}"),
    plugin("del --prefix batch/$c/ --yes", f"{CLI} {DELETE_RANGE[1]}", before=[MSET]),
]

REST = [
    Row("putKey", BYTES, PUT),
    Row("putKey: with a TTL", BYTES, ("PUT $T/keys/expiring:$c?ttl=1h $i$value", "SET expiring:$c $i$value EX 3600")),
    Row("putKey: with an idempotency key", BYTES, ('PUT $T/keys/once:$c Idempotency-Key:"$i" $i$value', PUT[1])),
    Row("getKey", BYTES, GET, data=[STRING]),
    Row("getKey: envelope", BYTES, (GET[0] + "?view=item", GET[1]), data=[STRING]),
    Row("getKey: list", ELEMENTS, ("GET $T/keys/queue:$n", "LRANGE queue:$n 0 -1"), data=[QUEUE]),
    Row(
        "patchKey: merge patch",
        BYTES,
        ('PATCH $T/keys/document:$n:$c Content-Type:application/merge-patch+json {"count":$i}', f"{PUT[1]} GET"),
        data=[DOCUMENT],
    ),
    Row("patchKey: TTL", BYTES, ("PATCH $T/keys/document:$n:$c?ttl=1h Prefer:return=minimal", "EXPIRE string:$n:$c $i"), data=[DOCUMENT]),
    Row("createKey", BYTES, ('POST $T/keys {"key":"new/$i","value":"$i$value"}', "SET new/$i $i$value NX")),
    Row("deleteKey", BYTES, ("DELETE $T/keys/old:$c", "DEL old:$c"), before=["SET old:$c $i$value"]),
    Row("addToCounter", NO_SIZE, ('POST $T/counters/counter:$c {"add":1}', "INCR counter:$c")),
    Row("changeList: push", ELEMENTS, PUSH, data=[QUEUE], after=[POP]),
    Row("changeList: push to the head", ELEMENTS, PUSH_TO_HEAD, data=[QUEUE], after=[POP]),
    Row("changeList: pop", ELEMENTS, POP, data=[QUEUE], before=[PUSH]),
    Row("batch", KEYS, BATCH, clients=4),
    Row("batchGet", KEYS, BATCH_GET, data=[RECORDS]),
    Row(
        "transaction",
        KEYS,
        ('POST $T/txn {"if":[{"key":"lock","exists":false}],"then":' + PUTS + "}", f"WATCH lock | MULTI | {MSET} | EXEC"),
        clients=4,
    ),
    Row("importRecords", KEYS, IMPORT, clients=4),
    Row("deleteKeys", KEYS, DELETE_RANGE, before=[MSET], clients=4),
    Row("getDeletion", NO_SIZE, ("GET $T/deletions/1", "EXISTS deletion")),
    Row("getActivity", NO_SIZE, ("GET $T/activity", "INFO commandstats")),
    Row("whoami", NO_SIZE, ("GET $API/whoami", "ACL WHOAMI")),
    Row("getOpenApi", NO_SIZE, ("GET $API/openapi.json", "COMMAND DOCS"), clients=1),
    Row("getErrorPage", NO_SIZE, ("GET $API/docs/errors/key-not-found", "COMMAND DOCS GET")),
    Row("getSwagger", NO_SIZE, ("GET $API/docs/swagger/index.html", "COMMAND DOCS GET")),
    account("createToken", *NEW_TOKEN),
    account("listTokens", "GET $T/tokens @$admin", "HGETALL accounts", NEW_TOKEN),
    account("revokeToken", "DELETE $T/tokens/$id @$admin", "HDEL accounts $c", NEW_TOKEN),
    account("revokeAllTokens", "DELETE $T/tokens?all=true @$admin", "DEL accounts", NEW_TOKEN),
    account("registerUser", *NEW_USER, waves=1),
    account("listUsers", "GET $T/users @$admin", "HGETALL accounts", NEW_USER, waves=1),
    account("updateUser", 'PATCH $T/users/u$i @$admin {"admin":true}', "HSET accounts $c admin", NEW_USER, waves=1),
    account("deleteUser", "DELETE $T/users/u$i @$admin", "HDEL accounts $c", NEW_USER, waves=1),
    account("login", *LOGIN, NEW_USER, waves=1),
    account("refreshSession", "POST $API/auth/refresh @$refresh_token", "HSET accounts $c next", NEW_USER, LOGIN, waves=1),
    account("logout", "POST $API/auth/logout @$refresh_token", "HDEL accounts $c", NEW_USER, LOGIN, waves=1),
    account("listAuditEntries", "GET $T/audit?limit=1 @$admin", "HGETALL accounts", NEW_TOKEN),
]

REDIS = [
    Row("Connection: PING", NO_SIZE, "PING"),
    Row("Connection: HELLO", NO_SIZE, "HELLO 2"),
    Row("Keys: EXISTS", BYTES, "EXISTS string:$n:$c", data=[STRING]),
    Row("Keys: EXPIRE", BYTES, "EXPIRE string:$n:$c $i", data=[STRING]),
    Row("Keys: RENAME", BYTES, "RENAME old:$c renamed:$c", before=["SET old:$c $i$value"]),
    Row("Keys: COPY of a hash", ELEMENTS, "COPY hash:$n copy:$c REPLACE", data=[HASH]),
    Row("Keys: DEL of a hash", ELEMENTS, "DEL copy:$c", data=[HASH], before=["COPY hash:$n copy:$c REPLACE"]),
    Row("Keys: SORT", ELEMENTS, "SORT list:$n ALPHA LIMIT 0 10", data=[LIST]),
    Row("Strings: SET", BYTES, PUT[1]),
    Row("Strings: GET", BYTES, GET[1], data=[STRING]),
    Row("Strings: INCR", NO_SIZE, "INCR counter:$c"),
    Row("Strings: APPEND", BYTES, "APPEND log:$n:$c $i", data=["SET log:$n:$c $value"]),
    Row("Strings: SETRANGE", BYTES, "SETRANGE string:$n:$c 50 $i", data=[STRING]),
    Row("Strings: GETRANGE", BYTES, "GETRANGE string:$n:$c 50 59", data=[STRING]),
    Row("Strings: MSET", KEYS, MSET, clients=4),
    Row("Strings: MGET", KEYS, MGET, data=[RECORDS]),
    Row("Strings: pipeline of SET", KEYS, "<<SET batch/$c/$j $i$text | >>PING", clients=4),
    Row("Strings: pipeline of GET", KEYS, "<<GET k/$j | >>PING", data=[RECORDS]),
    Row("Bitmaps: SETBIT twice", BYTES, TOGGLE_BIT, data=[STRING]),
    Row("Bitmaps: BITCOUNT", BYTES, "BITCOUNT string:$n:$c", data=[STRING]),
    Row("HyperLogLog: PFADD", ELEMENTS, "PFADD sketch:$n $i", data=[SKETCH]),
    Row("HyperLogLog: PFCOUNT", ELEMENTS, "PFCOUNT sketch:$n", data=[SKETCH]),
    Row("Hashes: HGET", ELEMENTS, "HGET hash:$n field-$r", data=[HASH]),
    Row("Hashes: HGETALL", ELEMENTS, "HGETALL hash:$n", data=[HASH], clients=4),
    Row("Hashes: HINCRBY", ELEMENTS, INCREMENT_FIELD, data=[HASH]),
    Row("Sets: SISMEMBER", ELEMENTS, "SISMEMBER set:$n member-of-the-set-$r", data=[SET]),
    Row("Sets: SINTERCARD", ELEMENTS, "SINTERCARD 2 set:$n other-set", data=[SET, OTHER_SET]),
    Row("Sets: SADD", ELEMENTS, "SADD set:$n $i", data=[SET], after=["SREM set:$n $i"]),
    Row("Sorted sets: ZRANK", ELEMENTS, "ZRANK zset:$n member-of-the-set-$r", data=[SORTED_SET]),
    Row("Sorted sets: ZRANGE of 10", ELEMENTS, "ZRANGE zset:$n 0 9 WITHSCORES", data=[SORTED_SET]),
    Row("Sorted sets: ZINCRBY", ELEMENTS, "ZINCRBY zset:$n 7 member-of-the-set-$r", data=[SORTED_SET]),
    Row("Sorted sets: ZPOPMIN", ELEMENTS, "ZPOPMIN zset:$n", data=[SORTED_SET], before=["ZADD zset:$n -1 $i"]),
    Row("Geo: GEOSEARCH", ELEMENTS, "GEOSEARCH places:$n FROMMEMBER place-$r BYRADIUS 1 km COUNT 10", data=[PLACES]),
    Row("Geo: GEOADD", ELEMENTS, "GEOADD places:$n 13.$r 52.$i place-$r", data=[PLACES]),
    Row("Lists: LRANGE of 10", ELEMENTS, "LRANGE list:$n 0 9", data=[LIST]),
    Row("Lists: RPUSH", ELEMENTS, "RPUSH list:$n $i", data=[LIST], after=["RPOP list:$n"]),
    Row("Lists: BLPOP", ELEMENTS, "BLPOP list:$n 1", data=[LIST], before=["LPUSH list:$n $i"]),
    Row("Lists: LREM", ELEMENTS, "LREM list:$n 1 $i", data=[LIST], before=["RPUSH list:$n $i"]),
    Row("Streams: XRANGE of 10", KEYS, "XRANGE stream:$n - + COUNT 10", data=[STREAM]),
    Row(
        "Streams: XREADGROUP",
        KEYS,
        "XREADGROUP GROUP group c$c COUNT 1 NOACK STREAMS stream:$n >",
        data=[STREAM],
        before=["XADD stream:$n * field $i"],
    ),
    Row("Streams: XADD with MAXLEN", KEYS, "XADD stream:$n MAXLEN ~ $n * field $i", data=[STREAM]),
    Row("Transactions: INCR", (2, 200), "MULTI | <<INCR counter:$c:$j | >>EXEC"),
    Row("Transactions: WATCH", BYTES, f"WATCH string:$n:$c | {GET[1]}", f"MULTI | {PUT[1]} | EXEC", data=[STRING]),
    Row("Scripts: calls of INCR", (2, 20), CALLS),
    Row("Scripts: an argument", BYTES, script("return #ARGV[1]", "0 $i$value")),
    Row("Pub/sub: PUBLISH to all", (1, 200), "PUBLISH watched/$t $i$text", listener="SUBSCRIBE watched/$t"),
    Row("Pub/sub: PUBLISH to one pattern", (1, 200), "PUBLISH watched/$t/a $i$text", listener="PSUBSCRIBE watched/$c/*"),
    Row("Connection: tracking", (1, 200), "SET watched/$t/a $i", listener="HELLO 3 | CLIENT TRACKING ON BCAST PREFIX watched/$c/"),
]

CLIENTS = [
    *(
        client(language, *call)
        for language in LANGUAGES
        for call in [("get", BYTES, "SET value:$n $value"), ("put", BYTES, ""), ("scan", KEYS, RECORDS)]
    ),
    # Concurrent gets in asyncio.
    client("python", "gets", (64,), "SET value:$n $value"),
]

#: In release 0.7.0, a read of the feed changes how the tenant's collections are stored, so these run last.
FEEDS = [
    Row(
        "followChanges: a page",
        KEYS,
        ("GET $T/changes?since=1&prefix=k/&limit=$n", "XRANGE stream:$n - + COUNT $n"),
        data=[RECORDS, ("", STREAM)],
        clients=4,
    ),
    Row("followChanges: a put that all feeds watch", (1, 200), WATCHED_PUT, listener=feed("watched/$t")),
    Row("followChanges: a put that one feed watches", (1, 200), WATCHED_PUT, listener=feed("watched/$c")),
]

ROWS = [*WHOLE_TENANT, *REST, *REDIS, *CLIENTS, *FEEDS]
