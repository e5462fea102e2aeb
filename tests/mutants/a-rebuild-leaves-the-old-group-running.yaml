proves: members of the old group are quarantined by the fence
file: node/src/lifecycle/rebuild.rs
find: "(1..fence.term).contains(&vote.term)"
replace: "vote.term == fence.term"
check: [cargo, test, --locked, -p, kvfleet-node, --test, process, --, rebuild_from_survivor_fences_the_old_majority]
