proves: clones of the Rust client share one refresh of their session
file: clients/rust/src/data/session.rs
find: if *self.access_token() != *stale {
replace: if stale.is_empty() {
check: [cargo, test, --locked, -p, kvfleet-client, --lib, --, "data::tests::session::clones_share"]
