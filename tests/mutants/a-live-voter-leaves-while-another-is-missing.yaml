proves: a live voter is removed only while every remaining voter is reachable and caught up
file: operator/src/cluster/plan/membership.rs
find: "        Some(blocked_by) if next.voter => Some("
replace: "        Some(blocked_by) if next.voter && !next.reachable => Some("
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "membership::"]
