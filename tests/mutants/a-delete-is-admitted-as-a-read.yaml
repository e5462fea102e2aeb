proves: a request is admitted only for its own verb
file: node/src/app/action.rs
find: "matches!(self, Verb::Put | Verb::Modify | Verb::Delete)"
replace: "matches!(self, Verb::Put | Verb::Modify)"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::access"]
