name: result-is-stored-with-the-read-scope
proves: a STORE command needs to write its destination
file: lib/redis/src/command/store.rs
find: "db.require(Access::Write);"
replace: "db.require(Access::Read);"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis/test_credentials.py, -x, -k, storing_a_result]
---
name: copy-shares-stored-pages
proves: a copy has pages of its own
file: lib/redis/src/command/store.rs
find: "if !source.is_paged() {"
replace: "if !source.is_empty() {"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis/test_large_results.py, -x, -k, is_independent]
---
name: refused-result-keeps-its-draft
proves: a refused result frees its pages
file: node/core/src/app/collections/staged_pages.rs
find: "} else if !drafts.is_empty() {"
replace: "} else if drafts.is_empty() {"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis/test_large_results.py, -x, -k, quota_counts]
---
name: random-key-ignores-rules
proves: RANDOMKEY needs all keys
file: node/src/redis/executor/keyspace.rs
find: "self.admit(Keys::Prefix(&record_prefix(self.database, b\"\")))?;\n        Ok(self.overlay.random_key"
replace: "Ok(self.overlay.random_key"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis/test_credentials.py, -x, -k, rules_cover]
---
name: draft-evicts
proves: a refused result evicts nothing
file: node/core/src/app/collections/staged_pages.rs
find: "exemption: Exemption::Stages,"
replace: "exemption: Exemption::None,"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis/test_large_results.py, -x, -k, evicts_nothing]
---
name: cache-shrinks-for-a-draft
proves: a draft does not make a full cache evict in the background
file: node/core/src/raft/lru/pool.rs
find: "&draft_key(0)"
replace: "&draft_key(1)"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis/test_large_results.py, -x, -k, evicts_nothing]
