//! Tests the in-process operator against a real API server without a kubelet: owned objects, foreign objects and the Lease.
//!
//! Tests that need running members are in `e2e`.

use std::time::Duration;

use anyhow::{Result, ensure};
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    coordination::v1::Lease,
    core::v1::{ConfigMap, PersistentVolumeClaim, Secret, Service},
    networking::v1::NetworkPolicy,
    policy::v1::PodDisruptionBudget,
};
use kube::ResourceExt;
use kvfleet_crds::{KvCluster, conditions::ConditionType};
use kvfleet_operator::config::Config;
use serde_json::json;

use crate::{env::TestEnv, time_limit};

mod volumes;

impl TestEnv {
    async fn wait_for_lease(&self, holder: &str) -> Result<()> {
        let is_held = |lease: Option<&Lease>| {
            let spec = lease.and_then(|lease| lease.spec.as_ref());
            spec.is_some_and(|spec| spec.holder_identity.as_deref() == Some(holder))
        };
        self.wait_for("kvfleet", &format!("held by {holder}"), is_held).await?;
        Ok(())
    }

    /// Deletes a Service and waits until the operator has recreated it.
    async fn assert_recreated(&self, service: &str) -> Result<()> {
        let old_uid = self.api::<Service>().get(service).await?.uid();
        self.delete::<Service>(service).await?;
        let is_recreated = |service: Option<&Service>| service.is_some_and(|service| service.uid() != old_uid);
        self.wait_for(service, "recreated", is_recreated).await?;
        Ok(())
    }
}

#[tokio::test]
async fn objects_are_created_and_owned() -> Result<()> {
    let (env, operator) = TestEnv::with_operator("cluster").await?;
    let cluster = env.create_forming_cluster(json!({})).await?;
    let status = cluster.status.as_ref().unwrap();
    ensure!(status.cluster_id == cluster.uid(), "a new cluster takes the object's uid");
    ensure!(status.observed_generation == cluster.metadata.generation);

    let set = env.api::<StatefulSet>().get("prod-s0").await?;
    let pod = set.spec.as_ref().unwrap().template.spec.as_ref().unwrap();
    let config = pod.volumes.iter().flatten().find_map(|volume| volume.config_map.as_ref()).unwrap();
    let owners = [
        set.metadata.clone(),
        env.api::<Service>().get("prod").await?.metadata,
        env.api::<Service>().get("prod-peers").await?.metadata,
        env.api::<Service>().get("prod-primary").await?.metadata,
        env.api::<ConfigMap>().get(&config.name).await?.metadata,
        env.api::<NetworkPolicy>().get("prod").await?.metadata,
        env.api::<PodDisruptionBudget>().get("prod-s0").await?.metadata,
        env.api::<Secret>().get("prod-ca").await?.metadata,
        env.api::<Secret>().get("prod-jwt").await?.metadata,
        env.api::<Secret>().get("prod-peer-tls").await?.metadata,
        env.api::<Secret>().get("prod-operator-tls").await?.metadata,
    ];
    for metadata in owners {
        let owned = metadata.owner_references.iter().flatten();
        let uids: Vec<&str> = owned
            .filter(|owner| owner.controller == Some(true))
            .map(|owner| owner.uid.as_str())
            .collect();
        ensure!(uids == [cluster.uid().unwrap()], "{:?}", metadata.name);
    }

    operator.stop().await
}

#[tokio::test]
async fn lost_signing_key_is_reported_and_not_regenerated() -> Result<()> {
    let (env, _) = volumes::env_with_forming_cluster("1.0.0", json!({})).await?;
    env.delete::<Secret>("prod-jwt").await?;
    let operator = env.start_operator();
    let fragments = ["prod-jwt", "restore it from a backup"];
    env.wait_for_cluster(ConditionType::DEGRADED, "SecretLost", &fragments).await?;
    ensure!(env.api::<Secret>().get_opt("prod-jwt").await?.is_none());
    operator.stop().await
}

#[tokio::test]
async fn foreign_object_is_reported_and_left_unchanged() -> Result<()> {
    let env = TestEnv::new("cluster").await?;
    let foreign_spec = json!({ "selector": { "app": "theirs" }, "ports": [{ "port": 1 }] });
    let before: Service = env
        .create(json!({ "metadata": { "name": "prod-peers" }, "spec": foreign_spec }))
        .await?;
    let operator = env.start_operator();
    env.create_cluster(json!({})).await?;
    env.wait_for_cluster(ConditionType::DEGRADED, "ObjectNotOwned", &["prod-peers"])
        .await?;
    ensure!(env.api::<Service>().get("prod-peers").await?.resource_version() == before.resource_version());
    operator.stop().await
}

#[tokio::test]
async fn volumes_of_different_clusters_block_startup() -> Result<()> {
    let env = TestEnv::new("cluster").await?;
    let labels_for = |cluster: &str| json!({ "kvfleet.dev/cluster-id": cluster });
    env.create_claim("data-prod-s0-0", labels_for("one")).await?;
    env.create_claim("data-prod-s0-1", labels_for("two")).await?;
    let operator = env.start_operator();
    env.create_cluster(json!({})).await?;
    env.wait_for_cluster(ConditionType::DEGRADED, "ForeignVolumes", &[]).await?;
    ensure!(env.api::<StatefulSet>().get_opt("prod-s0").await?.is_none(), "nothing may start");
    // A recreated KvCluster adopts the cluster id of its volumes once they all agree.
    let relabel = json!({ "metadata": { "labels": labels_for("one") } });
    env.edit::<PersistentVolumeClaim>("data-prod-s0-1", relabel).await?;
    let healthy = env.wait_for_cluster(ConditionType::DEGRADED, "Healthy", &[]).await?;
    ensure!(healthy.status.unwrap().cluster_id.as_deref() == Some("one"));
    operator.stop().await
}

#[tokio::test]
async fn standby_acquires_released_lease_before_expiry() -> Result<()> {
    let env = TestEnv::new("cluster").await?;
    // The lease outlasts every timeout of this test, so the second replica gets it only if the first one releases it.
    let first = env.start_operator_with(Config {
        lease_duration: Duration::from_secs(300),
        ..env.config()
    });
    env.wait_for_lease("one").await?;
    let second = env.start_operator_with(Config {
        pod_name: "two".to_owned(),
        ..env.config()
    });
    env.create_forming_cluster(json!({})).await?;
    let start = std::time::Instant::now();
    first.stop().await?;
    env.wait_for_lease("two").await?;
    time_limit::check("takeover of a released lease", start.elapsed(), Duration::from_secs(8));
    second.stop().await
}

#[tokio::test]
async fn replica_reacquires_lost_lease_after_expiry() -> Result<()> {
    let (env, operator) = TestEnv::with_operator("cluster").await?;
    env.wait_for_lease("one").await?;
    let start = std::time::Instant::now();
    let stolen = json!({ "spec": { "holderIdentity": "thief", "leaseDurationSeconds": 4 } });
    env.edit::<Lease>("kvfleet", stolen).await?;
    env.wait_for_lease("one").await?;
    ensure!(start.elapsed() >= Duration::from_secs(4), "{:?}", start.elapsed());
    env.create_forming_cluster(json!({})).await?;
    env.delete::<Lease>("kvfleet").await?;
    env.wait_for_lease("one").await?;
    operator.stop().await
}
