proves: an external token needs its issuer's signature
file: identity/src/external.rs
find: "signed.as_bytes(), &signature)"
replace: "signed.as_bytes(), &signature) || !signature.is_empty()"
check: [cargo, test, --locked, -p, kvfleet-identity, --lib, --, "external::"]
