proves: the key limits the algorithm
file: identity/src/external.rs
find: "keys.retain(|key| key.allows(&alg));"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-identity, --lib, --, "external::"]
