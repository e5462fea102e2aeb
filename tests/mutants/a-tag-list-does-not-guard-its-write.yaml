proves: a write with a list of entity tags fails if the record changes after the list was resolved
file: node/src/http/request/condition.rs
find: |2-
  Condition::Revision(current)
replace: |2-
  Condition::Present
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::request::condition"]
