//! Tests Tenants whose cluster has no members yet, against a real API server without a kubelet: status, reconcile triggers and deletion.
//!
//! Tests that need running members are in `e2e`.

use anyhow::{Result, ensure};
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kvfleet_crds::{
    KvCluster, Tenant,
    conditions::{ConditionType, find},
    names::FINALIZER_TENANT_DATA,
};
use kvfleet_operator::lift_finalizers;
use serde_json::json;

use crate::env::TestEnv;

impl TestEnv {
    async fn delete_tenant(&self) -> Result<()> {
        self.delete::<Tenant>("acme").await?;
        self.wait_for_deletion::<Tenant>("acme").await?;
        Ok(())
    }

    async fn wait_for_finalizer(&self, present: bool) -> Result<()> {
        let has_finalizer = |tenant: &Tenant| tenant.finalizers().iter().any(|finalizer| finalizer == FINALIZER_TENANT_DATA);
        let matches_policy = |tenant: Option<&Tenant>| tenant.is_some_and(|tenant| has_finalizer(tenant) == present);
        self.wait_for("acme", "finalizer matches deletionPolicy", matches_policy).await?;
        Ok(())
    }
}

#[tokio::test]
async fn tenant_waits_for_cluster_and_respects_ceilings() -> Result<()> {
    let (env, operator) = TestEnv::with_operator("tenants").await?;
    env.create_tenant("acme", &[], json!({ "quota": { "storage": "2Gi" } })).await?;
    let waiting = env.wait_for_tenant(ConditionType::READY, "ClusterNotFound", &[]).await?;
    let status = waiting.status.unwrap();
    let accepted = find(&status.conditions, ConditionType::ACCEPTED).unwrap();
    ensure!(accepted.message.contains("prod"), "the message must name the cluster");
    ensure!(
        status.observed_generation == waiting.metadata.generation,
        "status must describe the current generation"
    );

    let ceiling = |storage: &str| json!({ "tenancy": { "ceilings": { "quota": { "storage": storage } } } });
    env.create_cluster(ceiling("1Gi")).await?;
    let fragments = ["quota.storage is 2Gi", "at most 1Gi"];
    env.wait_for_tenant(ConditionType::ACCEPTED, "ExceedsCeiling", &fragments).await?;

    // The cluster has no members yet, and the Tenant is not reported as accepted until a member can be queried.
    env.edit::<KvCluster>("prod", json!({ "spec": ceiling("2Gi") })).await?;
    let unknown = env.wait_for_tenant(ConditionType::ACCEPTED, "ClusterUnavailable", &[]).await?;
    let status = unknown.status.unwrap();
    ensure!(
        find(&status.conditions, ConditionType::READY).unwrap().status == "False",
        "not ready"
    );

    env.delete::<KvCluster>("prod").await?;
    env.wait_for_tenant(ConditionType::READY, "ClusterNotFound", &[]).await?;
    // There is no data to delete, so no finalizer blocks the deletion.
    env.delete_tenant().await?;
    operator.stop().await
}

#[tokio::test]
async fn grant_gets_no_secret_before_members_store_it() -> Result<()> {
    let (env, operator) = TestEnv::with_operator("tenants").await?;
    env.create_cluster(json!({})).await?;
    // The schema accepts more digits than the operator parses. That must not make the Tenant unreadable.
    let grant = json!({ "name": "ops", "secretName": "ops", "admin": true, "expiresAt": "9998-12-31T23:59:59.123456789012Z" });
    env.create_tenant("acme", &[], json!({ "grants": [grant], "deletionPolicy": "Delete" }))
        .await?;
    let waiting = env.wait_for_tenant(ConditionType::READY, "ClusterUnavailable", &[]).await?;
    ensure!(waiting.status.unwrap().grants.is_empty(), "no grant is in force");
    ensure!(env.api::<Secret>().get_opt("ops").await?.is_none(), "there is no token yet");
    // A cluster that was never formed does not block the deletion.
    env.wait_for_finalizer(true).await?;
    env.wait_for_tenant(ConditionType::ACCEPTED, "ClusterUnavailable", &[]).await?;
    env.delete_tenant().await?;
    operator.stop().await
}

#[tokio::test]
async fn finalizer_follows_deletion_policy_and_does_not_block_without_data() -> Result<()> {
    let (env, operator) = TestEnv::with_operator("tenants").await?;
    env.create_tenant("acme", &[], json!({ "deletionPolicy": "Delete" })).await?;
    env.wait_for_finalizer(true).await?;
    for (policy, present) in [("Retain", false), ("Delete", true)] {
        env.edit::<Tenant>("acme", json!({ "spec": { "deletionPolicy": policy } })).await?;
        env.wait_for_finalizer(present).await?;
    }
    env.delete_tenant().await?;

    operator.stop().await
}

#[tokio::test]
async fn lift_finalizers_removes_only_own_finalizer() -> Result<()> {
    let env = TestEnv::new("tenants").await?;
    let foreign = "example.org/theirs";
    env.create_tenant("one", &[FINALIZER_TENANT_DATA], json!({})).await?;
    env.create_tenant("two", &[foreign, FINALIZER_TENANT_DATA], json!({})).await?;
    env.create_tenant("three", &[foreign], json!({})).await?;
    env.delete::<Tenant>("one").await?;

    let namespaces = [env.namespace.clone()];
    ensure!(
        lift_finalizers::run(&env.client, &namespaces).await? == 2,
        "two Tenants had the finalizer"
    );
    ensure!(
        env.api::<Tenant>().get_opt("one").await?.is_none(),
        "the pending deletion must complete"
    );
    for name in ["two", "three"] {
        ensure!(env.api::<Tenant>().get(name).await?.finalizers() == [foreign], "{name}");
    }
    ensure!(
        lift_finalizers::run(&env.client, &namespaces).await? == 0,
        "no finalizer may remain"
    );
    Ok(())
}

#[tokio::test]
async fn allowed_namespaces_work_with_watch_namespaces_except_selector() -> Result<()> {
    let storage = TestEnv::new("storage").await?;
    let apps = TestEnv::new("apps").await?;
    let mut config = storage.config();
    config.watch_namespaces.push(apps.namespace.clone());
    let operator = storage.start_operator_with(config);
    let guest = |namespace: &str| {
        let spec = json!({ "clusterRef": { "name": "prod", "namespace": namespace }, "quota": { "keys": 2 }, "deletionPolicy": "Delete" });
        json!({ "metadata": { "name": "acme" }, "spec": spec })
    };
    apps.create::<Tenant>(guest("unwatched")).await?;
    apps.wait_for_tenant(ConditionType::ACCEPTED, "ClusterNotFound", &["watchNamespaces"])
        .await?;
    apps.delete_tenant().await?;

    // A namespace that is not allowed learns nothing about the pause or the ceiling.
    let spec = json!({ "maintenance": { "paused": true }, "tenancy": { "ceilings": { "quota": { "keys": 1 } } } });
    storage.create_cluster(spec).await?;
    apps.create::<Tenant>(guest(&storage.namespace)).await?;
    apps.wait_for_tenant(ConditionType::ACCEPTED, "NamespaceNotAllowed", &["tenancy.allowedNamespaces"])
        .await?;
    let allow = |allowed| json!({ "spec": { "maintenance": { "paused": false }, "tenancy": { "allowedNamespaces": allowed } } });
    storage.edit::<KvCluster>("prod", allow(json!({ "from": "All" }))).await?;
    apps.wait_for_tenant(ConditionType::ACCEPTED, "ExceedsCeiling", &[]).await?;

    storage
        .edit::<KvCluster>("prod", allow(json!({ "from": "Selector", "selector": {} })))
        .await?;
    apps.wait_for_tenant(ConditionType::ACCEPTED, "NamespaceNotAllowed", &["watchNamespaces"])
        .await?;
    storage
        .wait_for_cluster(ConditionType::DEGRADED, "InvalidSpec", &["watchNamespaces"])
        .await?;
    apps.delete_tenant().await?;
    operator.stop().await
}
