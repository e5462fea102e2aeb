proves: an increment that omits a tenant is no part of its chain, even if the marker of the omission is lost
file: backup/src/merge/increments.rs
find: begin.omitted.iter().all(|omitted| omitted.id != id)
replace: "true"
check: [cargo, test, --locked, -p, kvfleet-backup, --lib, --, "merge::tests::malformed_increment"]
