proves: an external token must name the configured audience
file: identity/src/external.rs
find: "validation.set_audience(&[audience]);"
replace: "validation.validate_aud = audience.is_empty();"
check: [cargo, test, --locked, -p, kvfleet-identity, --lib, --, "external::"]
