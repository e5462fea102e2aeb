proves: a feed gets only the shared events of the changes under its prefix
file: node/src/changefeed/events.rs
find: |-
  while cached.next_if(|(key, _)| key.revision < revision).is_some() {}
              if let Some((_, event)) = cached.next_if(|(key, _)| key.revision == revision) {
replace: "if let Some((_, event)) = cached.next_if(|(key, _)| key.revision <= revision) {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::shared_feeds::shared_events_stay_within"]
