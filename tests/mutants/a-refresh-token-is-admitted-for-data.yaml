proves: a refresh token only renews or ends its session
file: node/src/app/admission.rs
find: "principal.is_refresh_token() && action.verb != Verb::Session"
replace: "principal.is_refresh_token() && action.verb == Verb::DryRun"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
