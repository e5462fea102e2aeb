proves: a refresh token is never accepted as an access token
file: node/src/state/accounts/rows.rs
find: self.current.access == *hash ||
replace: self.current.access == *hash || self.current.refresh == *hash ||
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::accounts::sessions"]
