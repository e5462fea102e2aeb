name: remote-history-adds-longer-keys
proves: a feed of one key omits longer keys also in history from another member
file: node/core/src/app/feed.rs
find: "self.filter.selects(change)"
replace: "self.filter.selects(change) || change.revision > 0"
prepare: [[make, build]]
check: [dev/pytest, tests/rest/test_key_feed.py, -k, another_member]
---
name: rust-lock-releases-another-holder
proves: the Rust lock deletes only its own record
file: clients/rust/src/data/lock/record.rs
find: ".filter(|stored| self.owns(stored))"
replace: ".filter(|stored| stored.revision > 0)"
prepare: [[make, build]]
check: [cargo, test, --locked, -p, kvfleet-faults, --test, conformance, --, "locks::replaced_lock"]
