name: string-is-padded-before-its-size-check
proves: an offset beyond maxValueSize is refused before any memory is taken
file: lib/redis/src/command/string.rs
find: "db.check_element(length)?;"
replace: ""
prepare: [[make, build]]
check: [dev/pytest, tests/redis/formats, -k, grows_to_the_value_size]
---
name: string-padding-is-not-accounted
proves: short commands cannot allocate unlimited memory
file: lib/redis/src/command/string.rs
find: "db.hold(capacity - old_capacity)?;"
replace: ""
prepare: [[make, build]]
check: [dev/pytest, tests/redis/formats, -k, padding_counts]
---
name: each-edit-copies-the-string
proves: the edits of a round share one copy of their string
file: lib/redis/src/command/string.rs
find: "db.set(key, Value::String(Bytes::new()), Expiry::Keep)?;"
replace: ""
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_string_edits.py, -k, script_share_one_copy]
---
name: bitop-writes-with-read-scope
proves: BITOP needs write access to its destination
file: lib/redis/src/command/bitmap.rs
find: "db.require(Access::Write);"
replace: ""
prepare: [[make, build]]
check: [dev/pytest, tests/redis/formats, -k, sources_need_read]
---
name: pfmerge-writes-with-read-scope
proves: PFMERGE needs write access to its destination
file: lib/redis/src/command/hyperloglog.rs
find: "db.require(Access::Modify);"
replace: ""
prepare: [[make, build]]
check: [dev/pytest, tests/redis/formats, -k, sources_need_read]
---
name: read-only-geo-search-stores
proves: a read-only script cannot write with GEORADIUS_RO
file: lib/redis/src/command/geo/query.rs
find: "Syntax::Radius(Access::Modify)"
replace: "Syntax::Radius(_)"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/formats, -k, cannot_store_a_search]
