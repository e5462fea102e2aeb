//! The operator, in this process, against a real API server without a kubelet: objects, what is not its own, and the Lease.
//!
//! What needs members that run is in `e2e`.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test may panic")]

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

#[path = "support/place.rs"]
mod place;
#[path = "cluster/runtime.rs"]
mod runtime;
#[path = "../../proof/src/time_limit.rs"]
mod time_limit;
#[path = "cluster/volumes.rs"]
mod volumes;

use place::Place;

impl Place {
    async fn until_lease(&self, holder: &str) -> Result<()> {
        let held = |lease: Option<&Lease>| {
            let spec = lease.and_then(|lease| lease.spec.as_ref());
            spec.is_some_and(|spec| spec.holder_identity.as_deref() == Some(holder))
        };
        self.until("kvfleet", &format!("held by {holder}"), held).await?;
        Ok(())
    }

    /// Deletes a Service, and waits until the operator has made it again.
    async fn puts_back(&self, service: &str) -> Result<()> {
        let first = self.api::<Service>().get(service).await?.uid();
        self.delete::<Service>(service).await?;
        let again = |service: Option<&Service>| service.is_some_and(|service| service.uid() != first);
        self.until(service, "put back", again).await?;
        Ok(())
    }
}

#[tokio::test]
async fn every_object_is_made_owned_and_put_back() -> Result<()> {
    let place = Place::new("cluster").await?;
    let operator = place.operate();
    let cluster = place.forming_cluster(json!({})).await?;
    let status = cluster.status.as_ref().unwrap();
    ensure!(status.cluster_id == cluster.uid(), "a new cluster takes the object's uid");
    ensure!(status.observed_generation == cluster.metadata.generation);

    let set = place.api::<StatefulSet>().get("prod-s0").await?;
    let pod = set.spec.as_ref().unwrap().template.spec.as_ref().unwrap();
    let config = pod.volumes.iter().flatten().find_map(|volume| volume.config_map.as_ref()).unwrap();
    let owners = [
        set.metadata.clone(),
        place.api::<Service>().get("prod").await?.metadata,
        place.api::<Service>().get("prod-peers").await?.metadata,
        place.api::<Service>().get("prod-primary").await?.metadata,
        place.api::<ConfigMap>().get(&config.name).await?.metadata,
        place.api::<NetworkPolicy>().get("prod").await?.metadata,
        place.api::<PodDisruptionBudget>().get("prod-s0").await?.metadata,
        place.api::<Secret>().get("prod-ca").await?.metadata,
        place.api::<Secret>().get("prod-jwt").await?.metadata,
        place.api::<Secret>().get("prod-peer-tls").await?.metadata,
        place.api::<Secret>().get("prod-operator-tls").await?.metadata,
    ];
    for metadata in owners {
        let owned = metadata.owner_references.iter().flatten();
        let uids: Vec<&str> = owned
            .filter(|owner| owner.controller == Some(true))
            .map(|owner| owner.uid.as_str())
            .collect();
        ensure!(uids == [cluster.uid().unwrap()], "{:?}", metadata.name);
    }

    // Deleted and edited by hand: put back.
    place.puts_back("prod-peers").await?;
    let other = json!({ "spec": { "selector": { "app.kubernetes.io/instance": "other" } } });
    place.edit::<Service>("prod", other).await?;
    let mended = |service: Option<&Service>| {
        let selector = service.and_then(|service| service.spec.as_ref()?.selector.as_ref());
        let instance = selector.and_then(|selector| selector.get("app.kubernetes.io/instance"));
        instance.is_some_and(|instance| instance == "prod")
    };
    place.until("prod", "mended", mended).await?;
    operator.stop().await
}

#[tokio::test]
async fn a_secret_of_a_running_cluster_is_not_made_anew_in_silence() -> Result<()> {
    let (place, _) = volumes::left_forming("1.0.0", json!({})).await?;
    place.delete::<Secret>("prod-jwt").await?;
    let operator = place.operate();
    let words = ["prod-jwt", "restore it from a backup"];
    place.until_cluster(ConditionType::DEGRADED, "SecretLost", &words).await?;
    ensure!(place.api::<Secret>().get_opt("prod-jwt").await?.is_none());
    operator.stop().await
}

#[tokio::test]
async fn what_belongs_to_others_is_told_and_left_alone() -> Result<()> {
    let place = Place::new("cluster").await?;
    let theirs = json!({ "selector": { "app": "theirs" }, "ports": [{ "port": 1 }] });
    let before: Service = place
        .create(json!({ "metadata": { "name": "prod-peers" }, "spec": theirs }))
        .await?;
    let operator = place.operate();
    place.create_cluster(json!({})).await?;
    place
        .until_cluster(ConditionType::DEGRADED, "ObjectNotOwned", &["prod-peers"])
        .await?;
    ensure!(place.api::<Service>().get("prod-peers").await?.resource_version() == before.resource_version());
    operator.stop().await
}

#[tokio::test]
async fn volumes_of_others_start_nothing() -> Result<()> {
    let place = Place::new("cluster").await?;
    let of = |cluster: &str| json!({ "kvfleet.dev/cluster-id": cluster });
    place.create_claim("data-prod-s0-0", of("one")).await?;
    place.create_claim("data-prod-s0-1", of("two")).await?;
    let operator = place.operate();
    place.create_cluster(json!({})).await?;
    place.until_cluster(ConditionType::DEGRADED, "ForeignVolumes", &[]).await?;
    ensure!(place.api::<StatefulSet>().get_opt("prod-s0").await?.is_none(), "nothing may start");
    // The volumes of one cluster give their id to a KvCluster that is made again.
    let agree = json!({ "metadata": { "labels": of("one") } });
    place.edit::<PersistentVolumeClaim>("data-prod-s0-1", agree).await?;
    let told = place.until_cluster(ConditionType::DEGRADED, "Healthy", &[]).await?;
    ensure!(told.status.unwrap().cluster_id.as_deref() == Some("one"));
    operator.stop().await
}

#[tokio::test]
async fn one_replica_is_active_and_a_released_lease_is_taken_before_it_expires() -> Result<()> {
    let place = Place::new("cluster").await?;
    // The lease outlasts every timeout of this test, so the second replica gets it only if the first one releases it.
    let first = place.operate_with(Config {
        lease_duration: Duration::from_secs(300),
        ..place.config()
    });
    place.until_lease("one").await?;
    let second = place.operate_with(Config {
        pod_name: "two".to_owned(),
        ..place.config()
    });
    place.forming_cluster(json!({})).await?;
    let begun = std::time::Instant::now();
    first.stop().await?;
    place.until_lease("two").await?;
    time_limit::check("takeover of a released lease", begun.elapsed(), Duration::from_secs(8));
    second.stop().await
}

#[tokio::test]
async fn a_replica_whose_lease_is_taken_stands_by_and_takes_it_back_when_it_has_run_out() -> Result<()> {
    let place = Place::new("cluster").await?;
    let operator = place.operate();
    place.until_lease("one").await?;
    let begun = std::time::Instant::now();
    let stolen = json!({ "spec": { "holderIdentity": "thief", "leaseDurationSeconds": 4 } });
    place.edit::<Lease>("kvfleet", stolen).await?;
    place.until_lease("one").await?;
    ensure!(begun.elapsed() >= Duration::from_secs(4), "{:?}", begun.elapsed());
    place.forming_cluster(json!({})).await?;
    place.delete::<Lease>("kvfleet").await?;
    place.until_lease("one").await?;
    operator.stop().await
}
