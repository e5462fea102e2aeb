name: tracked-read-ignores-a-later-change
proves: a read beside the executor runs again if the table has seen a later change
file: node/src/redis/tracking/tracker.rs
find: "if table.is_ahead_of(revision) {"
replace: "if table.is_ahead_of(u64::MAX) {"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_tracking.py, -k, races_with_a_write]
---
name: invalidation-overtakes-its-reply
proves: an invalidation follows the reply that it concerns
file: node/src/redis/tracking/inbox.rs
find: "queue.before_reply = Some(queue.sendable());"
replace: "queue.before_reply = None;"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_tracking.py, -k, follows_the_reply]
---
name: invalidation-names-an-unreadable-key
proves: a connection gets only the names of keys that its credential may read
file: node/src/redis/connection/session/invalidations.rs
find: "self.admit_read(Keys::None)"
replace: "self.admit_read(Keys::InBody)"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_tracking.py, -k, only_the_names]
---
name: tracking-ping-needs-no-quorum
proves: a leader without a quorum does not answer the PING of a caching client
file: node/src/redis/connection/session/commands.rs
find: "Unit::Confirm(\"PING\", pong)"
replace: "Unit::Done(\"PING\", Ok(pong))"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_tracking.py, -k, ping_needs_a_quorum]
---
name: range-delete-invalidates-nothing
proves: a range delete invalidates the tracked keys with its prefix
file: node/state/src/state/publisher/tenant_watches.rs
find: "|range| range.revision > before"
replace: "|range| range.revision < before"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_tracking.py, -k, rest_writes]
