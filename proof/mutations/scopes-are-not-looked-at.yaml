proves: a token does what its scopes name, and nothing else
file: node/src/app/admission.rs
find: "if !principal.has_scope(scope) {"
replace: if scope.is_empty() {
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::access"]
