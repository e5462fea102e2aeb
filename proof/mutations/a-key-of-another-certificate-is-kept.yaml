proves: a certificate whose key is another's is made again
file: identity/src/authority.rs
find: |2-
          stated.is_some_and(|stated| stated == key.der_bytes())
replace: |2-
          stated.is_some_and(|stated| !stated.is_empty() && !key.der_bytes().is_empty())
check: [cargo, test, --locked, -p, kvfleet-identity, --lib, --, "authority::tests::an_authority_signs_the_same"]
