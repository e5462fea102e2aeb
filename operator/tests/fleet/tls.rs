//! Tests TLS on the data port. Throughout, the simulator checks that every member serves a client that follows its Tenant's Secret.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::{Engine, prelude::BASE64_STANDARD};
use kvfleet_identity::{Authority, Pair};
use serde_json::{Value, json};

use crate::{
    convergence::converged,
    harness::Fleet,
    objects::{CLUSTER, JsonExt, SECRET},
    run::TestRun,
    simulator::{
        certificates::file,
        state::{PROD, SimState},
    },
};

const YEAR: Option<Duration> = Some(Duration::from_hours(24 * 365));

fn issue(run: &TestRun<'_>, authority: &Authority) -> Result<Pair> {
    Ok(authority.issue("kvfleet://user/data", &[format!("*.{}.svc", run.namespace)], YEAR)?)
}

/// Creates or updates the user's Secret `mine`.
async fn write_secret(run: &TestRun<'_>, pair: &Pair, authority: &Authority) -> Result<()> {
    let [certificate, key, ca] = [&pair.certificate, &pair.key, &authority.pair().certificate].map(|text| BASE64_STANDARD.encode(text));
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "mine", "namespace": run.namespace }, "type": "kubernetes.io/tls",
        "data": { "tls.crt": certificate, "tls.key": key, "ca.crt": ca },
    });
    match run.get(SECRET, "mine") {
        Ok(_) => run.edit(SECRET, "mine", &secret).await,
        Err(_) => Ok(run.rest.create(&secret).await.map(drop)?),
    }
}

fn all_mount(state: &SimState, name: &str, content: &str) -> bool {
    state.processes.values().all(|process| file(&process.certificates, name) == content)
}

async fn wait_until_served(run: &TestRun<'_>, pair: &Pair) -> Result<()> {
    run.wait_for("members serve the certificate", &|state| {
        all_mount(state, "data.crt", &pair.certificate)
    })
    .await?;
    run.wait_until(&converged).await
}

fn tenant_file(run: &TestRun<'_>, name: &str) -> Result<String> {
    Ok(file(&run.get(SECRET, "acme-kv-credentials")?["data"], name))
}

/// Checks that the members and the Tenants have only the CA in `prod-data-ca`.
pub fn own_ca_is_served(state: &SimState) -> Result<()> {
    let authority = file(
        &state.get(SECRET, "prod-data-ca").context("there is no data CA")?["data"],
        "tls.crt",
    );
    ensure!(all_mount(state, "data-ca.crt", &authority), "a member serves another CA");
    for secret in state.all(SECRET).filter(|secret| !secret["data"]["endpoint"].is_null()) {
        ensure!(file(&secret["data"], "ca.crt") == authority, "{} has another CA", secret.name());
    }
    converged(state)
}

#[tokio::test]
async fn external_url_reaches_the_secrets_and_the_certificate() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    run.edit_cluster(json!({ "service": { "externalUrl": "https://192.0.2.7:30080/" } }))
        .await?;
    run.wait_for("the Secret has the address", &|_| {
        tenant_file(&run, "externalEndpoint").is_ok_and(|url| url == "https://192.0.2.7:30080/api/v1/tenants/acme")
    })
    .await?;
    run.wait_for("members serve a certificate for its host", &|state| {
        state.processes.values().all(|process| {
            let [certificate, key, authority] = ["data.crt", "data.key", "data-ca.crt"].map(|name| file(&process.certificates, name));
            kvfleet_identity::ServerCertificate::from_pem(&certificate, &key, &authority).is_ok_and(|served| served.covers("192.0.2.7"))
        })
    })
    .await?;
    run.wait_until(&own_ca_is_served).await?;
    ensure!(run.state.borrow().starts == 3, "a member was restarted");

    run.edit_cluster(json!({ "service": { "externalUrl": null } })).await?;
    run.wait_for("the Secret has no address", &|_| {
        tenant_file(&run, "externalEndpoint").is_ok_and(|url| url.is_empty())
    })
    .await
}

#[tokio::test]
#[ignore = "slow"]
async fn users_certificate_replaces_the_own_one_and_back() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    run.edit_cluster(json!({ "tls": { "mode": "Optional", "caOverlap": "1s" } }))
        .await?;
    run.wait_until(&own_ca_is_served).await?;

    let own = run.get(SECRET, "prod-peer-tls")?["data"].clone();
    let authority = Authority::create("user", YEAR)?;
    run.edit_cluster(json!({ "tls": { "secretName": "mine" } })).await?;
    run.wait_for_degraded("CertificateUnusable", "the Secret mine cannot be used: it does not exist")
        .await?;
    let good = issue(&run, &authority)?;
    let other = issue(&run, &authority)?;
    let mismatched = Pair {
        key: other.key,
        ..good.clone()
    };
    write_secret(&run, &mismatched, &authority).await?;
    run.wait_for_degraded("CertificateUnusable", "tls.key does not belong").await?;
    ensure!(
        run.get(SECRET, "prod-peer-tls")?["data"] == own,
        "the last good certificate was not kept"
    );

    write_secret(&run, &good, &authority).await?;
    wait_until_served(&run, &good).await?;
    run.wait_for_event("CaBundleChanged", "ca.crt").await?;
    run.wait_for("the Tenant has only the user's CA", &|_| {
        tenant_file(&run, "ca.crt").is_ok_and(|bundle| bundle == authority.pair().certificate)
    })
    .await?;

    run.edit_cluster(json!({ "tls": { "secretName": null } })).await?;
    run.wait_until(&own_ca_is_served).await?;
    ensure!(run.state.borrow().starts == 3, "a member was restarted");
    Ok(())
}

#[tokio::test]
async fn new_cluster_waits_for_its_certificate_and_picks_up_a_renewal() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    let spec = json!({ "storage": { "size": "1Gi" }, "tls": { "mode": "Required", "secretName": "mine" } });
    run.create(CLUSTER, PROD, spec).await?;
    run.create_tenant("acme", "Delete").await?;
    run.wait_for_degraded("CertificateUnusable", "does not exist").await?;
    ensure!(run.state.borrow().starts == 0, "a member started without TLS");

    let authority = Authority::create("user", YEAR)?;
    let first = issue(&run, &authority)?;
    write_secret(&run, &first, &authority).await?;
    wait_until_served(&run, &first).await?;
    let endpoint = format!("https://prod.{}.svc:8080", run.namespace);
    ensure!(run.get(CLUSTER, PROD)?["status"]["endpoint"] == endpoint && tenant_file(&run, "endpoint")?.starts_with(&endpoint));
    let token_key = file(&run.get(SECRET, "prod-jwt")?["data"], "token.key");
    ensure!(
        !token_key.is_empty() && all_mount(&run.state.borrow(), "token.key", &token_key),
        "a member lacks token.key"
    );

    // Only the poll can notice this.
    let renewed = issue(&run, &authority)?;
    write_secret(&run, &renewed, &authority).await?;
    wait_until_served(&run, &renewed).await
}

#[tokio::test]
#[ignore = "slow"]
async fn access_files_survive_ca_rotation_and_lost_secrets() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    let spec = json!({ "storage": { "size": "1Gi" }, "shards": 2, "replicas": 1, "tls": { "mode": "Required" } });
    run.create(CLUSTER, PROD, spec).await?;
    run.create_tenant("acme", "Delete").await?;
    run.wait_until(&own_ca_is_served).await?;
    let before = run.get(SECRET, "prod-peer-tls")?["data"].clone();
    ensure!(serde_json::from_str::<Value>(&file(&before, "access.json"))?["shards"] == 2);

    // An older operator drops token.key from this Secret.
    run.edit(SECRET, "prod-jwt", &json!({ "data": { "token.key": null } })).await?;
    run.delete(SECRET, "prod-ca").await?;
    let is_rotated = |state: &SimState| {
        let authority = state.get(SECRET, "prod-ca").map(|own| file(&own["data"], "tls.crt"));
        authority.is_some_and(|authority| all_mount(state, "ca.crt", &authority))
    };
    run.wait_for("the CA is rotated", &is_rotated).await?;
    let after = run.get(SECRET, "prod-peer-tls")?["data"].clone();
    for name in ["access.json", "data.crt", "data.key", "token.key"] {
        ensure!(before[name].is_string() && before[name] == after[name], "{name} has changed");
    }
    ensure!(
        run.get(SECRET, "prod-jwt")?["data"]["token.key"] == before["token.key"],
        "token.key is not restored"
    );

    run.delete(SECRET, "prod-peer-tls").await?;
    let is_reissued = |state: &SimState| {
        state
            .processes
            .values()
            .all(|process| process.certificates["data.crt"] != before["data.crt"])
    };
    run.wait_for("members have the new Secret", &is_reissued).await?;
    run.wait_until(&own_ca_is_served).await?;
    ensure!(
        run.get(SECRET, "prod-peer-tls")?["data"]["token.key"] == before["token.key"],
        "token.key has changed"
    );
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn no_client_fails_if_the_operator_is_killed_at_every_write() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    fleet.crash_points.arm(fastrand::Rng::new(), 1).await;
    run.edit_cluster(json!({ "tls": { "mode": "Required", "caOverlap": "0s" } }))
        .await?;
    run.wait_until(&own_ca_is_served).await?;
    run.delete(SECRET, "prod-data-ca").await?;
    run.wait_until(&own_ca_is_served).await?;
    let kills = fleet.crash_points.disarm().await;
    println!("the operator was killed {kills} times");
    ensure!(kills > 0, "the operator was never killed");
    Ok(())
}
