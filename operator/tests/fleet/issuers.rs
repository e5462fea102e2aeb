//! Tests that the keys of the real API server and of an OIDC issuer on loopback reach the members.

use anyhow::{Context, Result, ensure};
use k8s_openapi::jiff::Timestamp;
use kvfleet_api::access::AccessSettings;
use kvfleet_identity::{ExternalKeys, ExternalTokenError};
use serde_json::{Value, json};

use crate::{
    convergence::converged,
    harness::{ApiRoute, Fleet},
    issuer::{TestIssuer, new_jwks},
    objects::{JsonExt, SECRET, SERVICE_ACCOUNT},
    run::TestRun,
    simulator::{
        certificates::file,
        state::{PROD, SimState},
    },
};

fn settings(data: &Value) -> AccessSettings {
    serde_json::from_str(&file(data, "access.json")).unwrap_or_default()
}

/// Whether every member has exactly these key sets of OIDC issuers.
fn members_have(state: &SimState, expected: &[&Value]) -> bool {
    let has = |data: &Value| {
        settings(data)
            .issuers
            .iter()
            .map(|issuer| &issuer.jwks)
            .eq(expected.iter().copied())
    };
    state.processes.values().all(|process| has(&process.certificates))
}

#[tokio::test]
#[ignore = "slow"]
async fn published_keys_verify_a_service_account_token_and_outlast_an_rbac_denial() -> Result<()> {
    let fleet = Fleet::start_with(ApiRoute::Direct).await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    let published = || run.get(SECRET, "prod-peer-tls").map(|secret| settings(&secret["data"]).kubernetes);
    run.wait_for("Kubernetes has keys", &|state| {
        state.cluster().number("/status/auth/issuers/0/keys") == 1
    })
    .await?;
    let issuer = published()?.context("access.json has no issuer kubernetes")?;
    ensure!(issuer.audience == format!("kvfleet/{}/prod", run.namespace));
    let verify = async |audience: &str| {
        let path = format!("{}/token", SERVICE_ACCOUNT.path(&run.namespace, PROD));
        let response = run
            .rest
            .call("POST", &path, &json!({ "spec": { "audiences": [audience] } }))
            .await?;
        let keys = ExternalKeys::from_jwks(&issuer.jwks)?;
        let now = Timestamp::now().as_second().cast_unsigned();
        anyhow::Ok(keys.verify(response.text("/status/token"), &issuer.url, &issuer.audience, now))
    };
    let subject = format!("system:serviceaccount:{}:prod", run.namespace);
    ensure!(verify(&issuer.audience).await?.is_ok_and(|token| token.claims["sub"] == subject));
    ensure!(verify("kvfleet/other/prod").await? == Err(ExternalTokenError::WrongAudience));

    let binding = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/system:service-account-issuer-discovery";
    fleet.plane.rest.merge(binding, &json!({ "subjects": [] })).await?;
    fleet.operator.restart();
    let is_denied = |state: &SimState| {
        state
            .cluster()
            .text("/status/auth/issuers/0/error")
            .contains("bind the ClusterRole")
    };
    run.wait_for("the denial is reported", &is_denied).await?;
    ensure!(run.state.borrow().cluster().is_ready(), "no Tenant needs the issuer");
    ensure!(published()? == Some(issuer.clone()), "the last good keys are lost");
    let grants = json!([{ "name": "web", "serviceAccount": "web", "admin": true }]);
    run.edit_tenant(json!({ "grants": grants })).await?;
    run.wait_for_degraded("IssuerUnreachable", "issuer kubernetes").await
}

#[tokio::test]
#[ignore = "slow"]
async fn oidc_keys_follow_the_issuer_and_outlast_its_outage() -> Result<()> {
    let fleet = Fleet::start().await?;
    let first = new_jwks();
    let second = new_jwks();
    let run = TestRun::with_tenant(&fleet, 0).await?;
    let issuer = TestIssuer::start(&first).await;
    let list = |url: &str| json!({ "auth": { "issuers": [{ "name": "corp", "url": url, "audience": "kv", "caBundle": issuer.ca }] } });
    run.edit_cluster(list(&issuer.url)).await?;
    run.wait_for_degraded("IssuerUnreachable", "oidc.allowedHosts").await?;

    fleet
        .operator
        .flags
        .lock()
        .unwrap()
        .push(format!("--oidc-allowed-hosts={}", issuer.address));
    fleet.operator.restart();
    run.wait_until(&converged).await?;
    ensure!(
        members_have(&run.state.borrow(), &[&first]),
        "the cluster is Ready before the members have the keys"
    );

    let before = run.get(SECRET, "prod-peer-tls")?;
    issuer.respond("/keys", "503 Unavailable", "");
    fleet.operator.restart();
    run.wait_for_degraded("IssuerUnreachable", "Members keep its last good keys")
        .await?;
    ensure!(run.get(SECRET, "prod-peer-tls")? == before, "the Secret was written");

    issuer.respond("/keys", "200 OK", &second.to_string());
    run.wait_for("the members have the new key", &|state| members_have(state, &[&second]))
        .await?;
    run.wait_until(&converged).await?;

    // The discovery document is the same, but now names another issuer.
    run.edit_cluster(list(&format!("{}/", issuer.url))).await?;
    run.wait_for_degraded("IssuerUnreachable", "Its tokens are rejected").await?;
    run.wait_for("the keys are dropped", &|state| members_have(state, &[])).await?;
    run.edit_cluster(json!({ "auth": null })).await?;
    run.wait_until(&converged).await?;
    ensure!(run.state.borrow().starts == 3, "a member was restarted");
    Ok(())
}
