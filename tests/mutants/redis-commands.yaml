name: a-redis-command-has-no-size-limit
proves: an oversized argument is refused before it is buffered
file: lib/redis/src/request.rs
find: "check_size(size, max_bytes)?;"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-redis, --lib, --, parser_refuses]
---
name: a-redis-error-forges-a-reply
proves: an argument that an error quotes cannot end the reply
file: lib/redis/src/reply.rs
find: "{ b' ' }"
replace: "{ byte }"
check: [cargo, test, --locked, -p, kvfleet-redis, --lib, --, error_text]
---
name: a-redis-key-reaches-another-database
proves: different keys and databases never share a record
file: lib/collections/src/escape.rs
find: " || from_block(character).is_some()"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-redis, --lib, --, keys_map_back]
---
name: a-redis-writer-reads-with-set-get
proves: SET with GET needs the read scope
file: lib/redis/src/command/spec.rs
find: ".skip(2)"
replace: ".skip(2).take(1)"
check: [cargo, test, --locked, -p, kvfleet-redis, --lib, --, set_needs_read]
