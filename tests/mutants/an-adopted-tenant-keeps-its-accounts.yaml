proves: credentials of an earlier Tenant object do not open the tenant after its adoption
file: node/src/state/accounts/commands.rs
find: if old.is_some_and(|old| !old.awaits_owner()) && same_object.is_none() {
replace: if old.is_none() && same_object.is_some() {
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::accounts::lifecycle"]
