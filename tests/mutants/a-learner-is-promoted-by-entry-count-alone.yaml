proves: a learner that lags by few entries but many bytes is not promoted
file: node/src/raft/membership/check.rs
find: "    if backlog.snapshot || backlog.entries > MAX_LAG_ENTRIES || backlog.bytes > MAX_LAG_BYTES {"
replace: "    if backlog.snapshot || backlog.entries > MAX_LAG_ENTRIES {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::log_retention"]
