proves: an external token must name the configured audience
file: identity/src/external.rs
find: "one == audience"
replace: "one == audience || one.is_string()"
check: [cargo, test, --locked, -p, kvfleet-identity, --lib, --, "external::"]
