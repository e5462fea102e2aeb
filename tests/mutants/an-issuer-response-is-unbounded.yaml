proves: an issuer's response is read only up to its size limit
file: operator/src/runtime/issuers/https.rs
find: "Limited::new(response.into_body(), MAX_BODY_BYTES)"
replace: "Limited::new(response.into_body(), usize::MAX)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "bad_responses_are_reported_without_quoting_them"]
