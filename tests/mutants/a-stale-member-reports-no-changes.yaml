proves: a member without a leader does not report that there are no changes
file: node/src/app/feed.rs
find: "if age <= MAX_STALENESS.max("
replace: "if age.min(MAX_STALENESS) <= MAX_STALENESS.max("
check: [cargo, test, --locked, -p, kvfleet-node, --test, process, --, "feeds::member_without_leader_closes_its_feeds"]
