name: a-listing-of-sizes-has-metadata
proves: a listing with sizes has neither values nor metadata
file: node/core/src/protocol/item.rs
find: "matches!(self, Detail::KeyOnly | Detail::KeyAndSize)"
replace: "matches!(self, Detail::KeyOnly)"
check: [dev/pytest, cli/tests/local/test_du.py, -k, add_up]
---
name: a-size-omits-the-pages
proves: the sizes of a listing add up to the usage, also with paged collections
file: node/core/src/protocol/item.rs
find: "record.charge(key)"
replace: "record.own_bytes(key)"
check: [dev/pytest, cli/tests/local/test_du.py, -k, add_up]
