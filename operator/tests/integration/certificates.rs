//! Tests the warnings about the CAs that users provide for other servers. `e2e` tests the data port's certificate with real members.

use std::time::Duration;

use anyhow::{Result, ensure};
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kvfleet_crds::{KvBackup, KvCluster, KvRestore, conditions::ConditionType};
use kvfleet_identity::Authority;
use serde_json::json;

use crate::env::TestEnv;

const EXPIRING: ConditionType = ConditionType::CERTIFICATE_EXPIRING;

fn authority(validity: Duration) -> Result<String> {
    Ok(Authority::create("test", Some(validity))?.pair().certificate.clone())
}

#[tokio::test]
async fn expired_cas_of_an_issuer_and_a_collector_are_reported_until_they_are_replaced() -> Result<()> {
    let (env, operator) = TestEnv::with_operator("certificates").await?;
    let expired = authority(Duration::ZERO)?;
    let valid = authority(Duration::from_hours(24))?;
    for (name, ca) in [("old", &expired), ("new", &valid)] {
        env.create::<Secret>(json!({ "metadata": { "name": name }, "stringData": { "ca.crt": ca } }))
            .await?;
    }
    let spec = |bundle: &str, secret: &str| {
        let issuer = json!({ "name": "corp", "url": "https://127.0.0.1:1", "audience": "kvfleet", "caBundle": bundle });
        json!({ "auth": { "issuers": [issuer] }, "otlp": { "endpoint": "https://127.0.0.1:1", "caSecretName": secret } })
    };

    env.create_cluster(spec(&expired, "old")).await?;
    let fragments = ["the CA of the issuer corp expired at", "CA in the Secret old expired at"];
    let cluster = env.wait_for_cluster(EXPIRING, "CertificateExpired", &fragments).await?;
    let sources: Vec<String> = cluster.status.unwrap().certificates.into_iter().map(|entry| entry.source).collect();
    ensure!(
        sources == ["prod-ca", "prod-peer-tls", "prod-operator-tls", "prod-data-ca", "corp", "old"],
        "{sources:?}"
    );

    env.edit_cluster(spec(&format!("{expired}{valid}"), "new")).await?;
    let is_clear = |cluster: Option<&KvCluster>| {
        let status = cluster.and_then(|cluster| cluster.status.as_ref());
        status.is_some_and(|status| status.conditions.iter().all(|condition| condition.type_ != EXPIRING.as_str()))
    };
    env.wait_for("prod", "no warning", is_clear).await?;
    operator.stop().await
}

#[tokio::test]
async fn expired_ca_of_a_repository_is_reported_by_backups_and_restores() -> Result<()> {
    let (env, operator) = TestEnv::with_operator("certificates").await?;
    let data = json!({ "ca.crt": authority(Duration::ZERO)? });
    env.create::<ConfigMap>(json!({ "metadata": { "name": "store-ca" }, "data": data }))
        .await?;
    let s3 = json!({
        "bucket": "backups", "endpoint": "https://127.0.0.1:1", "credentialsSecret": "keys", "caBundle": { "configMap": "store-ca" },
    });

    let spec = json!({ "clusterRef": { "name": "prod" }, "repository": { "s3": s3 } });
    env.create::<KvBackup>(json!({ "metadata": { "name": "daily" }, "spec": spec }))
        .await?;
    let spec = json!({ "clusterRef": { "name": "prod" }, "from": { "repository": { "s3": s3 } } });
    env.create::<KvRestore>(json!({ "metadata": { "name": "undo" }, "spec": spec }))
        .await?;

    let fragments = ["the ConfigMap store-ca expired at"];
    env.wait_for_condition::<KvBackup>("daily", EXPIRING, "CertificateExpired", &fragments)
        .await?;
    env.wait_for_condition::<KvRestore>("undo", EXPIRING, "CertificateExpired", &fragments)
        .await?;
    operator.stop().await
}
