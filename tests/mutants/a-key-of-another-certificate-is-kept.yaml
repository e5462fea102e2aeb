proves: a certificate with a mismatched key is issued again
file: identity/src/authority.rs
find: "        public_key.is_some_and(|public_key| public_key == key.der_bytes())"
replace: "        public_key.is_some_and(|public_key| !public_key.is_empty() && !key.der_bytes().is_empty())"
check: [cargo, test, --locked, -p, kvfleet-identity, --lib, --, "authority::tests::an_authority_signs_the_same"]
