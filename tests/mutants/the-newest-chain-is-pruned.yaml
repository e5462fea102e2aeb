proves: an existing tenant keeps its newest chain, whatever its age
file: backup/src/prune/plan.rs
find: let is_needed = is_newest || self
replace: let is_needed = (is_newest && is_verified) || self
check: [cargo, test, --locked, -p, kvfleet-backup, --lib, --, "failing_fulls_leave_the_newest_chain"]
