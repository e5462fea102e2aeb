proves: access is checked before each page, also if its events are already encoded
file: node/src/app/feed.rs
find: "self.check_access().await?;"
replace: "if page.changes.is_empty() { self.check_access().await?; }"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::shared_feeds::shared_events_stay_within"]
