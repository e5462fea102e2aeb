name: a-round-in-flight-gets-no-exemption
proves: a write that adds nothing and is refused in the background runs again alone, and then succeeds above the quota
file: node/src/redis/executor/task/background.rs
find: "if is_overloaded || lacks_space(&ended.outcome) {"
replace: "if is_overloaded && lacks_space(&ended.outcome) {"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis/test_rounds_in_flight.py, -k, exemption]
---
name: each-job-gets-its-own-round
proves: commands of several connections that arrive together share a round and its write
file: node/src/redis/executor/task.rs
find: "if is_concurrent && is_small {"
replace: "if is_concurrent && !is_small {"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [dev/pytest, tests/redis/test_rounds_in_flight.py, -k, share_a_round]
