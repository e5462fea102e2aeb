proves: a voter that lives is taken out only while every voter that stays is heard and caught up
file: operator/src/cluster/plan/membership.rs
find: "        Some(blocked_by) if next.voter => Some("
replace: "        Some(blocked_by) if next.voter && !next.heard => Some("
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::plan::membership::"]
