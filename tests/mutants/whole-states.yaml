name: whole-state-splits-a-long-write
proves: no whole bookmark lies between the slices of a long write
file: node/core/src/app/feed/whole.rs
find: "|write| write.is_sealed()"
replace: "|write| write.is_sealed() && false"
prepare: [[make, build]]
check: [dev/pytest, tests/rest/test_whole_states.py, -k, long_redis_write]
---
name: whole-state-keeps-hidden-records
proves: a whole state lacks the records that a range delete hides
file: node/state/src/state/view/pending_removals.rs
find: "|range| range.revision > since"
replace: "|range| range.revision < since"
prepare: [[make, build]]
check: [dev/pytest, tests/rest/test_whole_states.py, -k, range_delete]
---
name: whole-state-names-expired-keys-outside-its-prefix
proves: a stream reports only the expired keys under its prefix
file: node/state/src/state/view/pending_removals.rs
find: "owner == tenant && key.starts_with(prefix)"
replace: "(owner == tenant || key.starts_with(prefix))"
prepare: [[make, build]]
check: [dev/pytest, tests/rest/test_whole_states.py, -k, only_its_records]
