//! Tenants before their cluster has members, against a real API server without a kubelet: what status says, what triggers what, and how
//! a Tenant goes.
//!
//! What needs members that run is in `e2e`.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test may panic")]

use anyhow::{Result, ensure};
use kube::ResourceExt;
use kvfleet_crds::{
    KvCluster, Tenant,
    conditions::{ConditionType, find},
    names::FINALIZER_TENANT_DATA,
};
use kvfleet_operator::lift_finalizers;
use serde_json::json;

#[path = "support/place.rs"]
mod place;

use place::Place;

impl Place {
    async fn delete_tenant(&self) -> Result<()> {
        self.delete::<Tenant>("acme").await?;
        self.until("acme", "gone", |tenant: Option<&Tenant>| tenant.is_none()).await?;
        Ok(())
    }

    async fn until_finalizer(&self, is_on: bool) -> Result<()> {
        let has = |tenant: &Tenant| tenant.finalizers().iter().any(|finalizer| finalizer == FINALIZER_TENANT_DATA);
        let follows = |tenant: Option<&Tenant>| tenant.is_some_and(|tenant| has(tenant) == is_on);
        self.until("acme", "with the finalizer that its policy asks for", follows).await?;
        Ok(())
    }
}

#[tokio::test]
async fn a_tenant_waits_for_its_cluster_and_follows_its_ceilings() -> Result<()> {
    let place = Place::new("tenants").await?;
    let operator = place.operate();
    place.create_tenant("acme", &[], json!({ "quota": { "storage": "2Gi" } })).await?;
    let waiting = place.until_tenant(ConditionType::READY, "ClusterNotFound", &[]).await?;
    let status = waiting.status.unwrap();
    let accepted = find(&status.conditions, ConditionType::ACCEPTED).unwrap();
    ensure!(accepted.message.contains("prod"), "the cluster is named");
    ensure!(
        status.observed_generation == waiting.metadata.generation,
        "status speaks of this spec"
    );

    let ceiling = |storage: &str| json!({ "tenancy": { "ceilings": { "quota": { "storage": storage } } } });
    place.create_cluster(ceiling("1Gi")).await?;
    let words = ["quota.storage is 2Gi", "at most 1Gi"];
    place.until_tenant(ConditionType::ACCEPTED, "ExceedsCeiling", &words).await?;

    // The cluster has no member yet: that the tenant would be taken is not said before one could be asked.
    place.edit::<KvCluster>("prod", json!({ "spec": ceiling("2Gi") })).await?;
    let unknown = place.until_tenant(ConditionType::ACCEPTED, "ClusterUnavailable", &[]).await?;
    let status = unknown.status.unwrap();
    ensure!(
        find(&status.conditions, ConditionType::READY).unwrap().status == "False",
        "not ready"
    );

    place.delete::<KvCluster>("prod").await?;
    place.until_tenant(ConditionType::READY, "ClusterNotFound", &[]).await?;
    // Nothing is to be destroyed, so nothing holds the object.
    place.delete_tenant().await?;
    operator.stop().await
}

#[tokio::test]
async fn the_finalizer_is_there_only_while_data_is_to_be_destroyed_and_holds_no_namespace_without_a_cluster() -> Result<()> {
    let place = Place::new("tenants").await?;
    let operator = place.operate();
    place.create_tenant("acme", &[], json!({ "deletionPolicy": "Delete" })).await?;
    place.until_finalizer(true).await?;
    for (policy, is_on) in [("Retain", false), ("Delete", true)] {
        place
            .edit::<Tenant>("acme", json!({ "spec": { "deletionPolicy": policy } }))
            .await?;
        place.until_finalizer(is_on).await?;
    }
    place.delete_tenant().await?;

    // A cluster that was never formed holds nothing either.
    place.create_cluster(json!({})).await?;
    place.create_tenant("acme", &[], json!({ "deletionPolicy": "Delete" })).await?;
    place.until_finalizer(true).await?;
    place.until_tenant(ConditionType::ACCEPTED, "ClusterUnavailable", &[]).await?;
    place.delete_tenant().await?;
    operator.stop().await
}

#[tokio::test]
async fn lifting_leaves_no_finalizer_of_ours_and_all_of_others() -> Result<()> {
    let place = Place::new("tenants").await?;
    let theirs = "example.org/theirs";
    place.create_tenant("one", &[FINALIZER_TENANT_DATA], json!({})).await?;
    place.create_tenant("two", &[theirs, FINALIZER_TENANT_DATA], json!({})).await?;
    place.create_tenant("three", &[theirs], json!({})).await?;
    place.delete::<Tenant>("one").await?;

    let namespaces = [place.namespace.clone()];
    ensure!(lift_finalizers::run(&place.client, &namespaces).await? == 2, "two carried it");
    ensure!(place.api::<Tenant>().get_opt("one").await?.is_none(), "one was waiting for it");
    for name in ["two", "three"] {
        ensure!(place.api::<Tenant>().get(name).await?.finalizers() == [theirs], "{name}");
    }
    ensure!(lift_finalizers::run(&place.client, &namespaces).await? == 0, "none is left");
    Ok(())
}

#[tokio::test]
async fn consent_crosses_watched_namespaces_and_a_selector_is_refused_there() -> Result<()> {
    let (storage, apps) = (Place::new("storage").await?, Place::new("apps").await?);
    let mut config = storage.config();
    config.watch_namespaces.push(apps.namespace.clone());
    let operator = storage.operate_with(config);
    let guest = |namespace: &str| {
        let spec = json!({ "clusterRef": { "name": "prod", "namespace": namespace }, "quota": { "keys": 2 }, "deletionPolicy": "Delete" });
        json!({ "metadata": { "name": "acme" }, "spec": spec })
    };
    apps.create::<Tenant>(guest("unwatched")).await?;
    apps.until_tenant(ConditionType::ACCEPTED, "ClusterNotFound", &["watchNamespaces"])
        .await?;
    apps.delete_tenant().await?;

    // Without consent, neither the pause nor the ceiling is told.
    let spec = json!({ "maintenance": { "paused": true }, "tenancy": { "ceilings": { "quota": { "keys": 1 } } } });
    storage.create_cluster(spec).await?;
    apps.create::<Tenant>(guest(&storage.namespace)).await?;
    apps.until_tenant(ConditionType::ACCEPTED, "NamespaceNotAllowed", &["tenancy.allowedNamespaces"])
        .await?;
    let allow = |allowed| json!({ "spec": { "maintenance": { "paused": false }, "tenancy": { "allowedNamespaces": allowed } } });
    storage.edit::<KvCluster>("prod", allow(json!({ "from": "All" }))).await?;
    apps.until_tenant(ConditionType::ACCEPTED, "ExceedsCeiling", &[]).await?;

    storage
        .edit::<KvCluster>("prod", allow(json!({ "from": "Selector", "selector": {} })))
        .await?;
    apps.until_tenant(ConditionType::ACCEPTED, "NamespaceNotAllowed", &["watchNamespaces"])
        .await?;
    storage
        .until_cluster(ConditionType::DEGRADED, "InvalidSpec", &["watchNamespaces"])
        .await?;
    apps.delete_tenant().await?;
    operator.stop().await
}
