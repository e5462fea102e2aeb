proves: a request is admitted only for its own verb
file: node/src/app/admission.rs
find: matches!(self, Verb::Put | Verb::Delete)
replace: matches!(self, Verb::Put)
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::access"]
