//! Token authentication and authorization.

use anyhow::Result;
use kvfleet_e2e::{
    manifest,
    namespace::Namespace,
    probe::{self, Credentials},
};

/// Rejects a missing token, a forged one, and tokens of another tenant or of another namespace's cluster. A nonexistent tenant is
/// indistinguishable from someone else's.
#[test]
fn only_the_tenants_own_token_grants_access() -> Result<()> {
    let (namespace, other) = (Namespace::new("tokens")?, Namespace::new("foreign")?);
    other.apply(&manifest::store("tokens", 1, ""))?;
    let (probe, acme) = probe::deploy(&namespace, "tokens", 1, "")?;
    namespace.apply(&manifest::tenant("other", "tokens", ""))?;
    namespace.ready("tenant/other")?;
    other.ready("tenant/acme")?;
    assert_eq!(probe.key(&acme, "PUT", "k", &["--body", "mine"])?.status, 201);
    let read = |tenant: &str, token: &str| {
        let endpoint = acme.endpoint.replace("/acme", tenant);
        let token = token.to_owned();
        probe.key(&Credentials { endpoint, token }, "GET", "k", &[])
    };
    assert_eq!(read("/@me", &acme.token)?.body, "mine");

    let anonymous = probe.http("GET", &format!("{}/keys/k", acme.endpoint), &[])?;
    anonymous.assert_rejected(401, "token-missing");
    assert!(anonymous.headers.contains_key("www-authenticate"));

    let (signed, signature) = acme.token.rsplit_once('.').unwrap();
    let first = if signature.starts_with('A') { "B" } else { "A" };
    let forged = format!("{signed}.{first}{}", &signature[1..]);
    let unsigned = format!("eyJhbGciOiJub25lIiwidHlwIjoiSldUIn0.{}.", acme.token.split('.').nth(1).unwrap());
    let foreign = Credentials::of(&other, "acme")?.token;
    for token in [forged.as_str(), unsigned.as_str(), foreign.as_str(), "nonsense"] {
        read("/acme", token)?.assert_rejected(401, "token-invalid");
    }

    // Another tenant and a nonexistent one give the same response.
    read("/acme", &Credentials::of(&namespace, "other")?.token)?.assert_rejected(403, "tenant-forbidden");
    read("/nobody", &acme.token)?.assert_rejected(403, "tenant-forbidden");
    assert_eq!(probe.key(&acme, "GET", "k", &[])?.body, "mine");
    Ok(())
}
