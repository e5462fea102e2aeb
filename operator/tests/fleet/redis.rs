//! Tests `spec.redis`: the ports, and `redisUrl` in the Secrets.

use anyhow::Result;
use k8s_openapi::jiff::{Timestamp, tz::TimeZone};
use serde_json::{Value, json};

use crate::{
    convergence::converged,
    grants::entry,
    harness::Fleet,
    objects::{JsonExt, NETWORK_POLICY, POD, SERVICE, TENANT},
    run::TestRun,
    simulator::state::PROD,
};

#[tokio::test]
async fn redis_ports_and_urls_follow_the_spec() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    run.edit_tenant(json!({ "grants": [{ "name": "ops", "secretName": "ops", "admin": true }] }))
        .await?;
    run.edit_cluster(json!({ "redis": { "enabled": true } })).await?;
    wait_for_scheme(&run, Some("redis")).await?;

    let token = entry(&run.state.borrow(), "ops", "token");
    run.edit_tenant(json!({ "credentials": { "minGeneration": 5 } })).await?;
    run.wait_for("the token is rotated", &|state| entry(state, "ops", "token") != token)
        .await?;
    wait_for_scheme(&run, Some("redis")).await?;

    run.edit_cluster(json!({ "tls": { "mode": "Required", "caOverlap": "0s" } }))
        .await?;
    run.edit_tenant(json!({ "credentials": { "token": false } })).await?;
    wait_for_scheme(&run, Some("rediss")).await?;
    run.edit_cluster(json!({ "redis": null })).await?;
    wait_for_scheme(&run, None).await
}

#[tokio::test]
#[ignore = "slow"]
async fn redis_address_is_published_once_the_members_serve_it() -> Result<()> {
    const OWN: &str = "acme-kv-credentials";
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    let grants = json!([{ "name": "ops", "secretName": "ops", "admin": true }]);
    run.edit_tenant(json!({ "grants": grants, "credentials": { "secretTemplate": { "redisKeys": true } } }))
        .await?;
    run.wait_for_condition(TENANT, "acme", "Ready", "CredentialsPending", "set redis.enabled")
        .await?;
    let hour = (Timestamp::now().to_zoned(TimeZone::UTC).hour() + 12) % 24;
    let closed = json!({ "window": { "schedule": format!("0 {hour} * * *"), "duration": "1h" } });
    run.edit_cluster(json!({ "redis": { "enabled": true }, "maintenance": closed }))
        .await?;
    run.create_tenant("early", "Retain").await?;
    run.wait_for_reason("early", "Ready").await?;
    run.wait_for("the new Secret", &|state| entry(state, "early-kv-credentials", "token").is_some())
        .await?;
    assert_eq!(
        entry(&run.state.borrow(), "early-kv-credentials", "redisUrl"),
        None,
        "published too early"
    );
    run.wait_for_condition(TENANT, "acme", "Ready", "CredentialsPending", "until every member serves")
        .await?;
    assert_eq!(["redisUrl", "host"].map(|key| entry(&run.state.borrow(), OWN, key)), [None, None]);

    run.edit_cluster(json!({ "maintenance": { "window": null } })).await?;
    wait_for_scheme(&run, Some("redis")).await?;
    assert_eq!(entry(&run.state.borrow(), OWN, "port").as_deref(), Some("6379"));
    Ok(())
}

/// With `None`, waits until no object has the port or the URL.
async fn wait_for_scheme(run: &TestRun<'_>, scheme: Option<&str>) -> Result<()> {
    run.wait_until(&converged).await?;
    run.wait_for(&format!("the Secrets have the scheme {scheme:?}"), &|state| {
        ["acme-kv-credentials", "ops"].iter().all(|name| {
            let url = |(scheme, token)| format!("{scheme}://default:{token}@prod.{}.svc:6379", run.namespace);
            entry(state, name, "redisUrl") == scheme.zip(entry(state, name, "token")).map(url)
        })
    })
    .await?;
    let in_service = json!({ "name": "redis", "port": 6379, "targetPort": "redis", "protocol": "TCP", "appProtocol": "tcp" });
    let in_pod = json!({ "name": "redis", "containerPort": 6379, "protocol": "TCP" });
    let in_policy = json!({ "port": 6379, "protocol": "TCP" });
    for (kind, name, ports, expected) in [
        (SERVICE, PROD, "/spec/ports", &in_service),
        (SERVICE, "prod-primary", "/spec/ports", &in_service),
        (POD, "prod-s0-0", "/spec/containers/0/ports", &in_pod),
        (NETWORK_POLICY, PROD, "/spec/ingress/0/ports", &in_policy),
    ] {
        let is_current = |object: &Value| object.items(ports).any(|port| port == expected) == scheme.is_some();
        run.wait_for(&format!("{ports} of {name}"), &|state| {
            state.get(kind, name).is_some_and(is_current)
        })
        .await?;
    }
    Ok(())
}
