proves: an external token needs its issuer's signature
file: identity/src/external/provider.rs
find: "verified.map_err(|_| signature::Error::new())"
replace: "verified.or(Ok(()))"
check: [cargo, test, --locked, -p, kvfleet-identity, --lib, --, "external::"]
