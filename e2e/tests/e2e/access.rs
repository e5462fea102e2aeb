//! Tokens, TLS on the data port, grants and ServiceAccount tokens, as a pod uses them.

use std::time::Duration;

use anyhow::{Context, Result};
use kvfleet_e2e::{
    manifest,
    namespace::{Namespace, TIMEOUT},
    probe::{self, Bearer, Credentials, Probe},
    wait,
};
use serde_json::{Value, json};

const CLUSTER: &str = "kvcluster/secure";
const SECRET: &str = "acme-kv-credentials";
/// The kubelet updates a mounted Secret within about 90 seconds, so a shorter overlap would fail requests.
const OVERLAP: &str = "2m";
/// Timeout of a change that includes the overlap.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(420);

const METRICS_PORT: u16 = 9090;

const WEB: &str = "{name: web, serviceAccount: web, rules: [{scopes: [read, write], prefix: carts/}]}";
const OPS: &str = "{name: ops, secretName: acme-admin, admin: true}";

/// Waits until the members of a new cluster have the keys of the ServiceAccount issuer.
fn await_service_account(probe: &Probe<'_>, endpoint: &str) -> Result<Duration> {
    wait::until_true("the ServiceAccount token is accepted", TIMEOUT, || {
        Ok(probe.curl(Bearer::ServiceAccount, "GET", &format!("{endpoint}/usage"), "")?.status == 200)
    })
}

#[test]
fn pod_uses_tls_and_its_service_account_until_the_grant_is_removed() -> Result<()> {
    let namespace = Namespace::new("access")?;
    let set_grants = |grants: &str| {
        let spec = format!("  credentials: {{token: false}}\n  grants: [{grants}]");
        namespace.apply(&manifest::tenant("acme", "secure", &spec))?;
        namespace.ready("tenant/acme")
    };
    namespace.apply(&manifest::cluster_with("secure", 1, "  tls: {mode: Required, caOverlap: 0s}"))?;
    set_grants(&format!("{WEB}, {OPS}"))?;
    namespace.ready(CLUSTER)?;
    let (secret, _) = wait::until("the endpoint is https", TIMEOUT, || {
        Ok(Some(namespace.secret(SECRET)?).filter(|secret| secret["endpoint"].starts_with("https://")))
    })?;
    assert_eq!(Vec::from_iter(secret.keys()), ["ca.crt", "endpoint", "tenant", "tlsEndpoint"]);

    let probe = Probe::start_with_account(&namespace, "secure")?;
    let request = |bearer, method, path: &str, body: &str| probe.curl(bearer, method, &format!("{}/{path}", secret["endpoint"]), body);
    let put = |bearer, key: &str| request(bearer, "PUT", &format!("keys/{key}"), "1");
    await_service_account(&probe, &secret["endpoint"])?;
    let written = put(Bearer::ServiceAccount, "carts/1")?;
    assert_eq!(written.status, 201, "{written:?}");
    assert_eq!(request(Bearer::ServiceAccount, "GET", "keys/carts/1", "")?.body, "1");
    put(Bearer::ServiceAccount, "orders/1")?.assert_rejected(403, "scope-missing");

    let admin = namespace.secret("acme-admin")?["token"].clone();
    let plain = format!("{}/keys/carts/1", secret["endpoint"].replace("https://", "http://"));
    probe
        .curl(Bearer::Token(&admin), "GET", &plain, "")?
        .assert_rejected(403, "tls-required");

    let new_token = json!({ "name": "reader", "rules": [{ "scopes": ["read"], "prefix": "carts/" }] }).to_string();
    assert_eq!(request(Bearer::ServiceAccount, "POST", "tokens", &new_token)?.status, 403);
    let created = request(Bearer::Token(&admin), "POST", "tokens", &new_token)?;
    assert_eq!(created.status, 201, "{created:?}");
    let reader = created.json()?["token"].as_str().context("the response has no token")?.to_owned();
    assert_eq!(request(Bearer::Token(&reader), "GET", "keys/carts/1", "")?.body, "1");
    put(Bearer::Token(&reader), "carts/1")?.assert_rejected(403, "scope-missing");

    set_grants(OPS)?;
    put(Bearer::ServiceAccount, "carts/2")?.assert_rejected(403, "tenant-forbidden");
    set_grants("")?;
    put(Bearer::Token(&admin), "carts/2")?.assert_rejected(401, "token-invalid");
    assert!(namespace.secret("acme-admin").is_err(), "the Secret outlives its grant");
    Ok(())
}

#[test]
fn client_encrypts_with_the_secret_of_a_default_cluster_and_plain_http_still_works() -> Result<()> {
    let namespace = Namespace::new("encrypted")?;
    namespace.apply(&manifest::store("secure", 1, ""))?;
    namespace.store_ready("secure")?;
    let probe = Probe::start_with_account(&namespace, "secure")?;
    let metrics = format!(
        "http://{}:{METRICS_PORT}/metrics",
        namespace.pod_field("secure-s0-0", ".status.podIP")?
    );
    let plain_requests = || -> Result<f64> {
        let text = probe.http("GET", &metrics, &[])?.body;
        let count = text
            .lines()
            .find_map(|line| line.strip_prefix("kvfleet_http_plain_requests_total "));
        Ok(count.context("the metric is missing")?.parse()?)
    };

    probe.load_following_secret("own")?.verify()?;
    assert_eq!(plain_requests()?, 0.0);

    assert_eq!(
        probe
            .key(&Credentials::of(&namespace, "acme")?, "PUT", "k", &["--body", "1"])?
            .status,
        201
    );
    assert_eq!(plain_requests()?, 1.0);
    Ok(())
}

/// One client uses the token in its Secret, and one its ServiceAccount. Both reconnect every few seconds, to the members of either shard.
#[test]
fn no_request_fails_while_tls_is_enabled_and_the_ca_and_the_signing_key_are_replaced() -> Result<()> {
    let namespace = Namespace::new("migration")?;
    let spec = format!("  shards: 2\n  tls: {{mode: 'Off', caOverlap: {OVERLAP}}}\n  auth: {{keyOverlap: {OVERLAP}}}");
    namespace.apply(&manifest::cluster_with("secure", 1, &spec))?;
    namespace.apply(&manifest::tenant("acme", "secure", &format!("  grants: [{WEB}]")))?;
    namespace.ready(CLUSTER)?;
    namespace.ready("tenant/acme")?;
    let containers = || namespace.field_of_pods("app.kubernetes.io/instance=secure", ".status.containerStatuses[0].containerID");
    let before = containers()?;
    let first = Credentials::of(&namespace, "acme")?;
    let probe = Probe::start_with_account(&namespace, "secure")?;
    await_service_account(&probe, &first.endpoint)?;
    let loads = [probe.load_following_secret("own")?, probe.load_as_account("carts/load")?];

    let edit = |spec: Value| namespace.patch(CLUSTER, &json!({ "spec": spec }).to_string());
    let await_change = |description: &str, is_done: &dyn Fn() -> Result<bool>| {
        wait::until_true(description, CHANGE_TIMEOUT, || {
            let is_absent = |field| namespace.field(CLUSTER, field).map(|step| step.is_empty());
            Ok(is_done()?
                && is_absent(".status.tls.step")?
                && is_absent(".status.trust.signingKey.rotation")?
                && namespace.condition(CLUSTER, "Ready", "True")?)
        })
    };
    edit(json!({ "tls": { "mode": "Optional" } }))?;
    await_change("TLS is optional", &|| Ok(namespace.secret(SECRET)?.contains_key("tlsEndpoint")))?;
    edit(json!({ "tls": { "mode": "Required" } }))?;
    await_change("TLS is required", &|| {
        Ok(probe.key(&first, "GET", "k", &[])?.code().as_deref() == Some("tls-required"))
    })?;

    let old_ca = namespace.secret(SECRET)?["ca.crt"].clone();
    let now = manifest::now()?;
    namespace.kubectl(&["delete", "secret", "secure-data-ca"])?;
    edit(json!({ "maintenance": { "signingKeyRotatedAt": now } }))?;
    await_change("the CA and the signing key are replaced", &|| {
        let secret = namespace.secret(SECRET)?;
        Ok(!secret["ca.crt"].contains(old_ca.trim()) && secret["token"] != first.token)
    })?;
    let endpoint = Credentials::of(&namespace, "acme")?.endpoint;
    let with_old_token = probe.curl(Bearer::Token(&first.token), "GET", &format!("{endpoint}/usage"), "")?;
    with_old_token.assert_rejected(401, "token-invalid");

    for load in loads {
        assert_eq!(load.verify()?.failed, 0);
    }
    assert_eq!(containers()?, before, "no member was restarted");
    Ok(())
}

/// Rejects a missing token, a forged one, and tokens of another tenant or of another namespace's cluster. A nonexistent tenant is
/// indistinguishable from someone else's.
#[test]
fn only_the_tenants_own_token_grants_access() -> Result<()> {
    let namespace = Namespace::new("tokens")?;
    let other = Namespace::new("foreign")?;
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
