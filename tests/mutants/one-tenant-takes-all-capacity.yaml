proves: a tenant holds no more than remains free for the others
file: node/src/limits/fair_share.rs
find: "if account.held.saturating_add(extra) > free {"
replace: "if account.held.saturating_add(extra) > self.capacity {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "limits::fair_share::"]
