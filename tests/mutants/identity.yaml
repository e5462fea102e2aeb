name: a-key-of-another-certificate-is-kept
proves: a certificate with a mismatched key is issued again
file: identity/src/authority.rs
find: "        public_key.is_some_and(|public_key| public_key == key.der_bytes())"
replace: "        public_key.is_some_and(|public_key| !public_key.is_empty() && !key.der_bytes().is_empty())"
check: [cargo, test, --locked, -p, kvfleet-identity, --lib, --, "authority::tests::an_authority_signs_the_same"]
---
name: a-token-chooses-its-algorithm
proves: the key limits the algorithm
file: identity/src/external.rs
find: "keys.retain(|key| key.allows(&alg));"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-identity, --lib, --, "external::"]
---
name: an-external-signature-is-not-checked
proves: an external token needs its issuer's signature
file: identity/src/external.rs
find: "signed.as_bytes(), &signature)"
replace: "signed.as_bytes(), &signature) || !signature.is_empty()"
check: [cargo, test, --locked, -p, kvfleet-identity, --lib, --, "external::"]
---
name: an-external-token-has-any-audience
proves: an external token must name the configured audience
file: identity/src/external.rs
find: "one == audience"
replace: "one == audience || one.is_string()"
check: [cargo, test, --locked, -p, kvfleet-identity, --lib, --, "external::"]
---
name: an-external-token-lasts-for-ever
proves: an external token must expire within a day
file: identity/src/external.rs
find: "latest_now.saturating_add(MAX_LIFETIME_SECONDS)"
replace: "latest_now.saturating_mul(MAX_LIFETIME_SECONDS)"
check: [cargo, test, --locked, -p, kvfleet-identity, --lib, --, "external::"]
---
name: cluster-of-a-certificate-is-not-checked
proves: a member of another cluster is refused, even when its certificate is of the same authority
file: identity/src/verifier.rs
find: Ok(found) if accepted.iter().any(|name| canonical(name) == canonical(&found)) => return Ok(()),
replace: Ok(found) if accepted.iter().any(|name| name.rsplit('/').next() == found.rsplit('/').next()) => return Ok(()),
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "raft::tests::peer_rejection"]
---
name: signature-is-not-checked
proves: a token that the cluster has not signed is rejected
file: identity/src/token.rs
find: |2-
  .map_err(|_| "its signature is wrong")?;
replace: |2-
          .or(Ok::<(), &'static str>(()))?;
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "auth::"]
