proves: a token allows only what its scopes name
file: node/src/app/admission.rs
find: "if !principal.has_scope(scope) {"
replace: if scope.is_empty() {
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::access"]
