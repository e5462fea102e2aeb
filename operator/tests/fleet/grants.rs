//! Tests a Tenant's grants: what the members store, the Secrets, and status (docs/operations/grants.md).

use anyhow::{Context, Result, ensure};
use base64::{
    Engine,
    prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD},
};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use crate::{
    convergence::converged,
    harness::Fleet,
    objects::{JsonExt, SECRET, TENANT},
    run::TestRun,
    simulator::state::{PROD, SimState},
};

const OWN: &str = "acme-kv-credentials";

#[tokio::test]
#[ignore = "slow"]
async fn grants_and_their_secrets_follow_the_spec() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    grants_are_stored_and_delivered(&run).await?;
    equivalent_edit_adds_no_log_entry(&run).await?;
    secrets_and_stored_grants_are_repaired(&run).await?;
    every_token_is_rotated_and_revoked(&run).await?;
    removal_is_final_and_deletes_an_unreported_secret(&run).await?;
    expiry_is_reported(&run).await?;
    secrets_follow_the_tls_mode(&run).await?;
    secret_of_a_grant_proves_the_predecessor(&run).await?;
    run.delete(TENANT, "acme").await?;
    run.wait_for("the Secrets are deleted", &|state| {
        [OWN, "ops"].iter().all(|name| state.get(SECRET, name).is_none())
    })
    .await
}

#[tokio::test]
async fn problem_with_one_grant_does_not_block_the_removal_of_another() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    run.edit_cluster(json!({ "tenancy": { "ceilings": { "quota": { "keys": 100 } } } }))
        .await?;
    run.create_tenant("other", "Retain").await?;
    set_grants(&run, json!([admin("frozen"), admin("first"), admin("second")])).await?;
    let foreign = ["other-kv-credentials", "prod-jwt"];
    let foreign_data = || foreign.map(|name| run.get(SECRET, name).map(|secret| secret["data"].clone()).ok());
    let before = foreign_data();

    run.edit(SECRET, "frozen", &json!({ "immutable": true })).await?;
    let oidc = json!({ "name": "devs", "oidc": { "issuer": "corp", "claim": "groups", "value": "shop" }, "admin": true });
    // The schema counts 200 characters, and the members count 400 bytes.
    let long = json!({ "name": "long", "oidc": { "issuer": "corp", "claim": "sub", "value": "é".repeat(200) }, "admin": true });
    let mut grants = vec![admin("frozen"), admin(foreign[0]), admin(foreign[1]), oidc, long, admin("second")];
    run.edit_tenant(json!({ "grants": grants, "credentials": { "minGeneration": 2 } }))
        .await?;
    wait_for_removal(&run, "first").await?;
    let states = [
        "ApplyFailed",
        "SecretNotOwned",
        "SecretNotOwned",
        "IssuerNotFound",
        "Invalid",
        "Active",
    ];
    wait_for_states(&run, &states).await?;
    let tenant = run.get(TENANT, "acme")?;
    ensure!(tenant.text("/status/conditions/0/message").starts_with("grant frozen: ") && !tenant.is_ready());
    ensure!(
        tenant.text("/status/grants/4/message").starts_with("grants[4].oidc.value: "),
        "{tenant}"
    );

    // A rejected Tenant still revokes.
    grants.pop();
    run.edit_tenant(json!({ "grants": grants, "quota": { "keys": 101 } })).await?;
    wait_for_removal(&run, "second").await?;
    run.wait_for_reason("acme", "ExceedsCeiling").await?;

    run.edit_tenant(json!({ "grants": [grants[3]], "quota": null })).await?;
    run.wait_for_reason("acme", "IssuerNotFound").await?;
    wait_for_removal(&run, "frozen").await?;
    ensure!(foreign_data() == before, "a Secret of another owner was changed or deleted");
    let keys = json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "kid": "a", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo" }] });
    let issuer = json!({ "name": "corp", "url": "https://id.example.org", "audience": "kvfleet", "jwks": keys.to_string() });
    run.edit_cluster(json!({ "auth": { "issuers": [issuer] } })).await?;
    wait_for_states(&run, &["Active"]).await
}

async fn grants_are_stored_and_delivered(run: &TestRun<'_>) -> Result<()> {
    let own = entry(&run.state.borrow(), OWN, "token").context("there is no token")?;
    run.edit_tenant(json!({ "grants": [admin("ops"), web()], "quota": { "keys": 7 } }))
        .await?;
    let without_token = json!({ "clusterRef": { "name": PROD }, "credentials": { "token": false } });
    run.create(TENANT, "new", without_token).await?;
    run.wait_until(&converged).await?;
    let state = run.state.borrow();
    ensure!(entry(&state, OWN, "token") == Some(own), "the own token has changed");
    let new = ["endpoint", "token"].map(|key| entry(&state, "new-kv-credentials", key).is_some());
    ensure!(new == [true, false], "a token is delivered despite credentials.token: false");
    ensure!(entry(&state, "ops", "endpoint") == entry(&state, OWN, "endpoint"));
    let stored = state.stored_tenant("acme");
    let claims = claims(&state, "ops");
    ensure!(
        claims["grant"] == "ops" && claims["rev"] == stored["grantRevisions"]["ops"],
        "{claims}"
    );
    ensure!(*stored.at("/access/grants/1/holder/serviceAccount") == json!({ "namespace": run.namespace, "name": "web" }));
    Ok(())
}

async fn equivalent_edit_adds_no_log_entry(run: &TestRun<'_>) -> Result<()> {
    let stored = || run.state.borrow().stored_tenant("acme").clone();
    let before = stored();
    let token = entry(&run.state.borrow(), "ops", "token");
    let mut renamed = admin("ops");
    renamed["secretName"] = json!("renamed");
    set_grants(run, json!([web(), renamed])).await?;
    ensure!(entry(&run.state.borrow(), "renamed", "token") == token && run.get(SECRET, "ops").is_err());
    set_grants(run, json!([admin("ops"), web()])).await?;
    ensure!(stored() == before, "an edit that does not affect the members was sent to them");
    Ok(())
}

async fn secrets_and_stored_grants_are_repaired(run: &TestRun<'_>) -> Result<()> {
    let token = entry(&run.state.borrow(), "ops", "token");
    let is_repaired = |state: &SimState| entry(state, "ops", "token") == token;
    run.edit(SECRET, "ops", &json!({ "stringData": { "token": "edited" } })).await?;
    run.wait_for("the edit is reverted", &is_repaired).await?;
    run.delete(SECRET, "ops").await?;
    run.wait_for("the Secret is recreated", &is_repaired).await?;

    let access = run.state.borrow().stored_tenant("acme")["access"].clone();
    run.state.send_modify(|state| {
        let stored = state.groups.get_mut(&0).unwrap().tenants.get_mut("acme").unwrap();
        stored["access"]["grants"][1]["rules"][0]["prefix"] = json!("");
    });
    run.wait_for_stored("acme", "/access", access).await
}

async fn every_token_is_rotated_and_revoked(run: &TestRun<'_>) -> Result<()> {
    for (credentials, generation) in [
        (json!({ "rotateEvery": "10s" }), 2),
        (json!({ "rotateEvery": null, "minGeneration": 50 }), 50),
    ] {
        run.edit_tenant(json!({ "credentials": credentials })).await?;
        let has_generation = |state: &SimState| [OWN, "ops"].iter().all(|name| claims(state, name).number("/gen") >= generation);
        run.wait_for("every Secret has a new token", &has_generation).await?;
    }
    run.wait_until(&converged).await
}

async fn removal_is_final_and_deletes_an_unreported_secret(run: &TestRun<'_>) -> Result<()> {
    let before = claims(&run.state.borrow(), "ops");
    run.fleet.operator.kill();
    let status = TENANT.path(&run.namespace, "acme/status");
    run.rest.merge(&status, &json!({ "status": { "grants": null } })).await?;
    run.edit_tenant(json!({ "grants": null })).await?;
    run.fleet.operator.start();
    wait_for_removal(run, "ops").await?;
    set_grants(run, json!([admin("ops")])).await?;
    ensure!(claims(&run.state.borrow(), "ops").number("/rev") > before.number("/rev"));
    Ok(())
}

async fn expiry_is_reported(run: &TestRun<'_>) -> Result<()> {
    let mut expiring = web();
    expiring["expiresAt"] = json!(format!("{:.0}", Timestamp::now() + SignedDuration::from_secs(3)));
    set_grants(run, json!([admin("ops"), expiring])).await?;
    wait_for_states(run, &["Active", "Expired"]).await?;
    run.wait_until(&converged).await
}

/// Ends with `Required`, so that the adoption in the next step sees https endpoints.
async fn secrets_follow_the_tls_mode(run: &TestRun<'_>) -> Result<()> {
    let [http, https] = ["http", "https"].map(|scheme| format!("{scheme}://prod.{}.svc:8080/api/v1/tenants/acme", run.namespace));
    let tokens = || [OWN, "ops"].map(|name| entry(&run.state.borrow(), name, "token"));
    let before = tokens();
    for (mode, endpoint, tls_endpoint) in [
        ("Optional", &http, Some(&https)),
        ("Off", &http, None),
        ("Required", &https, Some(&https)),
    ] {
        run.edit_cluster(json!({ "tls": { "mode": mode, "caOverlap": "0s" } })).await?;
        run.wait_for(&format!("the Secrets advertise {mode}"), &|state| {
            let bundle = state.cluster().at("/status/tls/caBundle").as_str().map(str::to_owned);
            let expected = [Some(endpoint.clone()), tls_endpoint.cloned(), bundle];
            let is_current = |name: &&str| ["endpoint", "tlsEndpoint", "ca.crt"].map(|key| entry(state, name, key)) == expected;
            let in_status = state.all(TENANT).any(|tenant| tenant["status"]["endpoint"] == *endpoint);
            [OWN, "ops"].iter().all(is_current) && expected[2].is_some() == tls_endpoint.is_some() && in_status
        })
        .await?;
        run.wait_until(&converged).await?;
    }
    ensure!(tokens() == before, "a token has changed");
    Ok(())
}

async fn secret_of_a_grant_proves_the_predecessor(run: &TestRun<'_>) -> Result<()> {
    run.edit_tenant(json!({ "credentials": { "token": false } })).await?;
    run.wait_until(&converged).await?;
    ensure!(entry(&run.state.borrow(), OWN, "token").is_none() && entry(&run.state.borrow(), OWN, "endpoint").is_some());
    run.edit_tenant(json!({ "deletionPolicy": "Retain" })).await?;
    run.wait_until(&converged).await?;
    let predecessor = run.get(TENANT, "acme")?;
    let token = entry(&run.state.borrow(), "ops", "token");
    run.orphan(TENANT, "acme").await?;
    let mut spec = predecessor["spec"].clone();
    spec["deletionPolicy"] = json!("Delete");
    run.create(TENANT, "acme", spec).await?;
    run.wait_until(&converged).await?;
    let successor = run.get(TENANT, "acme")?;
    ensure!(successor["status"]["predecessorUid"] == predecessor.uid() && entry(&run.state.borrow(), "ops", "token") == token);
    let is_adopted = |secret: &Value| secret.text("/metadata/ownerReferences/0/uid") == successor.uid();
    run.wait_for("the Secret is adopted", &|state| state.get(SECRET, "ops").is_some_and(is_adopted))
        .await?;
    run.state.send_modify(|state| state.erasable.extend([predecessor.uid().to_owned()]));
    Ok(())
}

/// Returns an admin grant whose Secret has the grant's name.
fn admin(name: &str) -> Value {
    json!({ "name": name, "secretName": name, "admin": true })
}

fn web() -> Value {
    json!({ "name": "web", "serviceAccount": "web", "rules": [{ "scopes": ["read", "write"], "prefix": "carts/" }] })
}

async fn set_grants(run: &TestRun<'_>, grants: Value) -> Result<()> {
    run.edit_tenant(json!({ "grants": grants })).await?;
    run.wait_until(&converged).await
}

async fn wait_for_removal(run: &TestRun<'_>, name: &str) -> Result<()> {
    run.wait_for(&format!("the grant {name} and its Secret are removed"), &|state| {
        let mut stored = state.stored_tenant("acme").items("/access/grants");
        stored.all(|grant| grant["name"] != name) && state.get(SECRET, name).is_none()
    })
    .await
}

async fn wait_for_states(run: &TestRun<'_>, expected: &[&str]) -> Result<()> {
    run.wait_until(&|state| {
        let grants = state.get(TENANT, "acme").context("there is no Tenant")?.items("/status/grants");
        let states: Vec<&str> = grants.map(|grant| grant.text("/state")).collect();
        ensure!(states == expected, "the grants are {states:?}");
        Ok(())
    })
    .await
}

pub fn entry(state: &SimState, secret: &str, key: &str) -> Option<String> {
    let encoded = state.get(SECRET, secret)?["data"][key].as_str()?;
    String::from_utf8(BASE64_STANDARD.decode(encoded).ok()?).ok()
}

/// Returns the claims of the token in a Secret, or null.
fn claims(state: &SimState, secret: &str) -> Value {
    let payload = entry(state, secret, "token").and_then(|token| BASE64_URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok());
    payload.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default()
}
