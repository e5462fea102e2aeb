name: a-large-write-serves-pops
proves: no element goes to a client that leaves during a write of several entries
file: node/src/redis/executor/round.rs
find: "self.spoiled = Some(Spoiled::DelaysPop(units));"
replace: "let _ = units;"
check: [dev/pytest, tests/redis/long_writes/test_blocked_clients.py, -k, jobs_of_a_draft]
prepare: [[dev/cargo, build, --bin, kvnode]]
---
name: a-pop-waits-for-a-later-long-write
proves: a pop is committed before a long write that is queued behind it
file: node/src/redis/executor/round/pops.rs
find: "(units > 1).then("
replace: "(units > 1 && first_pop > 0).then("
check: [dev/pytest, tests/redis/long_writes/test_blocked_clients.py, -k, committed_before]
prepare: [[dev/cargo, build, --bin, kvnode]]
---
name: an-overdue-pop-is-served-after-a-long-write
proves: no element goes to a pop whose timeout has passed during a long write
file: node/src/redis/executor/task.rs
find: "self.backlog.blocked.expire(&mut self.backlog.queue, Duration::ZERO);"
replace: ""
check: [dev/pytest, tests/redis/long_writes/test_blocked_clients.py, -k, leave_or_time_out]
prepare: [[dev/cargo, build, --bin, kvnode]]
---
name: an-abandoned-long-pop-is-sealed
proves: a long pop takes nothing if its client leaves before the seal
file: node/core/src/app/collections/long_write/lock.rs
find: "if !is_wanted() {"
replace: "if !is_wanted() && false {"
check: [dev/pytest, tests/redis/long_writes/test_blocked_clients.py, -k, long_pop]
prepare: [[dev/cargo, build, --bin, kvnode]]
---
name: a-flush-wakes-no-consumer
proves: a consumer fails before a flushed stream is created again
file: node/src/redis/executor/task.rs
find: "self.backlog.blocked.wake_readers();"
replace: ""
check: [dev/pytest, tests/redis/test_streams.py, -k, flush_unblocks and kvnode]
prepare: [[dev/cargo, build, --bin, kvnode]]
---
name: a-poll-misses-a-short-lived-stream
proves: a consumer fails if its stream exists only between two polls
file: node/src/redis/executor/blocked.rs
find: "if has_group && waiters.polled_revision == Some(0) {"
replace: "if has_group && false {"
check: [dev/pytest, tests/redis/test_streams.py, -k, two_polls and rest]
prepare: [[dev/cargo, build, --bin, kvnode]]
