//! Tests the rotation of the signing key. Throughout, the simulator checks that every member accepts the token in every Secret.

use anyhow::{Context, Result, ensure};
use k8s_openapi::jiff::Timestamp;
use kvfleet_identity::KeySet;
use serde_json::{Value, json};

use crate::{
    convergence::converged,
    harness::Fleet,
    objects::{CLUSTER, JsonExt, SECRET, TENANT},
    run::TestRun,
    simulator::{
        certificates::file,
        state::{PROD, SimState},
    },
};

pub async fn request(run: &TestRun<'_>, overlap: &str) -> Result<()> {
    let maintenance = json!({ "signingKeyRotatedAt": format!("{:.0}", Timestamp::now()) });
    run.edit_cluster(json!({ "auth": { "keyOverlap": overlap }, "maintenance": maintenance }))
        .await
}

/// Checks that the requested rotation has ended, and that every member has only the new key.
pub fn rotated(state: &SimState) -> Result<()> {
    let requested: Timestamp = state.cluster().text("/spec/maintenance/signingKeyRotatedAt").parse()?;
    let record: Value = serde_json::from_str(&stored(state, "rotation.json")).context("the rotation has not started")?;
    ensure!(
        record["requestedAt"] == requested.as_second() && record["step"].is_null(),
        "the record is {record}"
    );
    ensure!(step(state).is_empty(), "status shows {}", step(state));
    for process in state.processes.values() {
        let keys = KeySet::from_json(process.jwks.as_bytes())?;
        ensure!(keys.key_ids().eq([key_id(state)]), "{} has other keys", process.name);
    }
    converged(state)
}

fn stored(state: &SimState, name: &str) -> String {
    state
        .get(SECRET, "prod-jwt")
        .map(|secret| file(&secret["data"], name))
        .unwrap_or_default()
}

fn key_id(state: &SimState) -> &str {
    state.cluster().text("/status/trust/signingKey/id")
}

pub fn step(state: &SimState) -> &str {
    state.cluster().text("/status/trust/signingKey/rotation")
}

fn accepting_members(run: &TestRun<'_>, token: &str) -> usize {
    let state = run.state.borrow();
    let keys = state
        .processes
        .values()
        .map(|process| KeySet::from_json(process.jwks.as_bytes()).unwrap());
    keys.filter(|keys| keys.verify::<Value>(token).is_ok()).count()
}

pub async fn wait_for_step(run: &TestRun<'_>, text: &str) -> Result<()> {
    run.wait_for(text, &|state| step(state).contains(text)).await
}

fn tenant_with_grant(secret: &str) -> Value {
    json!({ "clusterRef": { "name": PROD }, "grants": [{ "name": "ops", "secretName": secret, "admin": true }] })
}

#[tokio::test]
#[ignore = "slow"]
async fn rotation_on_two_shards_survives_a_crash_at_every_write() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    run.create(CLUSTER, PROD, json!({ "storage": { "size": "1Gi" }, "shards": 2 }))
        .await?;
    run.wait_until(&converged).await?;
    run.create_tenant("acme", "Retain").await?;
    run.create(TENANT, "shop", tenant_with_grant("shop-ops")).await?;
    run.wait_until(&converged).await?;
    let old_token = file(&run.get(SECRET, "shop-ops")?["data"], "token");
    let token_key = stored(&run.state.borrow(), "token.key");
    ensure!(accepting_members(&run, &old_token) == 6 && !token_key.is_empty());

    fleet.crash_points.arm(fastrand::Rng::new(), 1).await;
    request(&run, "0s").await?;
    run.wait_until(&rotated).await?;
    let kills = fleet.crash_points.disarm().await;
    ensure!(
        kills >= 10,
        "the five writes of the Secret alone need 10 kills, but there were {kills}"
    );
    ensure!(accepting_members(&run, &old_token) == 0, "the old key is still accepted");
    ensure!(stored(&run.state.borrow(), "token.key") == token_key, "token.key has changed");
    ensure!(run.state.borrow().starts == 6, "a member was restarted");
    Ok(())
}

#[tokio::test]
async fn rotation_waits_for_a_failing_tenant_and_the_overlap() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    run.create_cluster().await?;
    run.create_tenant("acme", "Retain").await?;
    run.wait_until(&converged).await?;
    let token = || run.get(SECRET, "acme-kv-credentials").map(|secret| file(&secret["data"], "token"));
    let old_token = token()?;
    // The Secret of this grant cannot be written, because the name belongs to the KvCluster.
    run.create(TENANT, "stuck", tenant_with_grant("prod-ca")).await?;

    request(&run, "1h").await?;
    wait_for_step(&run, &format!("waiting for {}/stuck;", run.namespace)).await?;
    let is_progressing = |state: &SimState| state.cluster().at("/status/conditions").to_string().contains("RotatingSigningKey");
    run.wait_for("the reason is RotatingSigningKey", &is_progressing).await?;

    run.edit(TENANT, "stuck", &json!({ "spec": tenant_with_grant("stuck-ops") }))
        .await?;
    wait_for_step(&run, "step 3 of 4").await?;
    run.wait_until(&converged).await?;
    ensure!(token()? != old_token && accepting_members(&run, &old_token) == 3);

    run.edit_cluster(json!({ "auth": { "keyOverlap": "0s" } })).await?;
    run.wait_until(&rotated).await?;
    ensure!(accepting_members(&run, &old_token) == 0, "the old key is still accepted");
    let id = key_id(&run.state.borrow()).to_owned();
    for reason in [
        "SigningKeyPublished",
        "SigningKeySwitched",
        "SigningKeyOverlap",
        "SigningKeyRotated",
    ] {
        run.wait_for_event(reason, &id).await?;
    }
    Ok(())
}
