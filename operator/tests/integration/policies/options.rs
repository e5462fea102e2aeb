//! Tests enabling and disabling KvCluster options, with an operator that has only the chart's RBAC permissions.

use anyhow::{Result, ensure};
use futures::TryStreamExt;
use k8s_openapi::{
    api::{
        apps::v1::Deployment,
        batch::v1::Job,
        core::v1::{PersistentVolumeClaim, Pod, Secret, Service},
        networking::v1::NetworkPolicy,
    },
    apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition,
};
use kube::{
    Api, ResourceExt,
    api::{ApiResource, DeleteParams, DynamicObject, PostParams},
    core::GroupVersionKind,
    runtime::{
        WatchStreamExt,
        wait::{await_condition, conditions::is_crd_established},
        watcher,
    },
};
use kvfleet_crds::{KvBackup, KvCluster, conditions::ConditionType};
use kvfleet_operator::{config::Config, runtime::apply::Object};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{from_json, install_release, pod_spec};
use crate::env::{OperatorHandle, TIMEOUT, TestEnv, claim_labels, member_labels};

async fn start(prefix: &str) -> Result<(TestEnv, OperatorHandle, KvCluster)> {
    let env = TestEnv::new(prefix).await?;
    let (lease_name, kube_config) = install_release(&env).await?;
    let operator = env.start_operator_as(
        kube_config,
        Config {
            lease_name,
            ..env.config()
        },
    );
    let cluster = env.create_forming_cluster(json!({})).await?;
    Ok((env, operator, cluster))
}

/// Waits until the object exists and has these values. Null matches an absent field.
async fn wait_for_fields<K: Object + Send + Sync + 'static>(env: &TestEnv, name: &str, fields: &[(&str, Value)]) -> Result<()> {
    let predicate = |object: Option<&K>| {
        object.is_some()
            && fields
                .iter()
                .all(|(path, value)| json!(object).pointer(path).unwrap_or(&Value::Null) == value)
    };
    env.wait_for(name, &format!("{fields:?}"), predicate).await.map(drop)
}

#[tokio::test]
async fn inherited_metadata_is_added_and_removed() -> Result<()> {
    let (env, operator, cluster) = start("inherited").await?;
    let labels = claim_labels(&cluster.uid().unwrap());
    env.create_claim("data-prod-s0-0", labels.clone()).await?;
    env.create_claim("a-copy", labels).await?;
    let set = env.api::<super::StatefulSet>().get("prod-s0").await?;
    let annotations = set.spec.unwrap().template.metadata.unwrap().annotations;
    let metadata = json!({ "name": "prod-s0-0", "labels": member_labels(), "annotations": annotations });
    env.create::<Pod>(json!({ "metadata": metadata, "spec": pod_spec() })).await?;
    for value in [json!("a"), Value::Null] {
        env.edit_cluster(json!({ "inheritedMetadata": { "labels": { "team": value }, "annotations": { "note": value } } }))
            .await?;
        let both = [("/metadata/labels/team", value.clone()), ("/metadata/annotations/note", value)];
        wait_for_fields::<Pod>(&env, "prod-s0-0", &both).await?;
        wait_for_fields::<PersistentVolumeClaim>(&env, "data-prod-s0-0", &both).await?;
        wait_for_fields::<Secret>(&env, "prod-ca", &both).await?;
        wait_for_fields::<Service>(&env, "prod", &both).await?;
        ensure!(
            !env.api::<PersistentVolumeClaim>()
                .get("a-copy")
                .await?
                .labels()
                .contains_key("team")
        );
    }
    operator.stop().await
}

#[tokio::test]
async fn service_options_are_applied_and_reset() -> Result<()> {
    let (env, operator, _) = start("service").await?;
    let options = json!({
        "type": "LoadBalancer", "loadBalancerClass": "example.org/lb", "loadBalancerSourceRanges": ["10.0.0.0/8"],
        "externalTrafficPolicy": "Local", "ipFamilyPolicy": "PreferDualStack", "ipFamilies": ["IPv4"],
    });
    // A rejected NetworkPolicy does not block the other objects.
    let invalid_policy = json!({ "dataFrom": [{ "ipBlock": { "cidr": "the-office" } }] });
    env.edit_cluster(json!({ "service": options, "tls": { "mode": "Required" }, "networkPolicy": invalid_policy }))
        .await?;
    for (field, value) in options.as_object().unwrap() {
        wait_for_fields::<Service>(&env, "prod", &[(&format!("/spec/{field}"), value.clone())]).await?;
    }
    let is_reported = |cluster: Option<&KvCluster>| json!(cluster)["status"]["conditions"].to_string().contains("the-office");
    env.wait_for("prod", "NetworkPolicy error reported", is_reported).await?;
    env.edit_cluster(json!({ "service": null, "networkPolicy": null })).await?;
    let defaults = [("/spec/type", json!("ClusterIP")), ("/spec/ipFamilyPolicy", json!("SingleStack"))];
    wait_for_fields::<Service>(&env, "prod", &defaults).await?;
    operator.stop().await
}

#[tokio::test]
async fn traffic_distribution_is_set_changed_and_removed_on_the_client_service_only() -> Result<()> {
    let (env, operator, _) = start("distribution").await?;
    let field = "/spec/trafficDistribution";
    for value in [json!("PreferSameZone"), json!("PreferSameNode"), json!("PreferClose"), Value::Null] {
        env.edit_cluster(json!({ "service": { "trafficDistribution": value } })).await?;
        wait_for_fields::<Service>(&env, "prod", &[(field, value)]).await?;
        for other in ["prod-primary", "prod-peers"] {
            wait_for_fields::<Service>(&env, other, &[(field, Value::Null)]).await?;
        }
    }
    operator.stop().await
}

#[tokio::test]
async fn disabled_objects_are_deleted() -> Result<()> {
    let (env, operator, _) = start("options").await?;
    wait_for_fields::<NetworkPolicy>(&env, "prod", &[]).await?;
    env.edit_cluster(json!({ "monitoring": { "podMonitor": true }, "networkPolicy": { "enabled": false } }))
        .await?;
    let fragments = ["monitoring.podMonitor", "install the Prometheus Operator"];
    env.wait_for_cluster(ConditionType::DEGRADED, "InvalidSpec", &fragments).await?;
    env.wait_for_deletion::<NetworkPolicy>("prod").await?;

    let group = "monitoring.coreos.com";
    let name = "podmonitors.monitoring.coreos.com";
    let schema = json!({ "openAPIV3Schema": { "type": "object", "x-kubernetes-preserve-unknown-fields": true } });
    let crd = from_json(json!({ "metadata": { "name": name }, "spec": {
        "group": group, "scope": "Namespaced", "names": { "kind": "PodMonitor", "plural": "podmonitors" },
        "versions": [{ "name": "v1", "served": true, "storage": true, "schema": schema }],
    }}));
    let crds: Api<CustomResourceDefinition> = Api::all(env.client.clone());
    crds.create(&PostParams::default(), &crd).await?;
    timeout(TIMEOUT, await_condition(crds.clone(), name, is_crd_established())).await??;
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, "v1", "PodMonitor"));
    let monitors: Api<DynamicObject> = Api::namespaced_with(env.client.clone(), &env.namespace, &resource);
    for enabled in [true, false] {
        env.edit_cluster(json!({ "monitoring": { "podMonitor": enabled } })).await?;
        let matches_spec = |monitor: Option<&DynamicObject>| monitor.is_some() == enabled;
        timeout(TIMEOUT, await_condition(monitors.clone(), "prod", matches_spec)).await??;
    }
    crds.delete(name, &DeleteParams::default()).await?;
    operator.stop().await
}

#[tokio::test]
async fn agent_and_drill_of_a_backup_are_created_and_deleted() -> Result<()> {
    let (env, operator, cluster) = start("backup").await?;
    let mut shards = json!(cluster.status.unwrap().shards);
    shards[0]["image"] = json!("example.org/kvnode:1.0.0");
    env.edit_status::<KvCluster>("prod", json!({ "shards": shards })).await?;
    let s3 = json!({ "bucket": "backups", "credentialsSecret": "s3", "caBundle": { "configMap": "cas" } });
    let spec = json!({ "clusterRef": { "name": "prod" }, "repository": { "s3": s3 } });
    env.create::<KvBackup>(json!({ "metadata": { "name": "daily" }, "spec": spec }))
        .await?;
    env.wait_for_condition::<KvBackup>("daily", ConditionType::CURRENT, "AgentSilent", &["no pod"])
        .await?;

    env.edit_status::<KvBackup>("daily", json!({ "drills": { "firstDue": "2020-01-01T00:00:00Z" } }))
        .await?;
    let mut jobs = std::pin::pin!(watcher(env.api::<Job>(), watcher::Config::default()).applied_objects());
    let job = timeout(TIMEOUT, jobs.try_next()).await??.unwrap().name_any();
    let volume = json!({ "spec": { "repository": { "s3": null, "volume": { "claimName": "backups" } } } });
    env.edit::<KvBackup>("daily", volume).await?;
    env.wait_for_deletion::<Job>(&job).await?;
    let claim = ("/spec/template/spec/volumes/0/persistentVolumeClaim/claimName", json!("backups"));
    wait_for_fields::<Deployment>(&env, "daily-backup", &[claim]).await?;

    env.edit_cluster(json!({ "networkPolicy": { "enabled": false } })).await?;
    env.wait_for_deletion::<NetworkPolicy>("daily.backup").await?;
    env.delete::<KvCluster>("prod").await?;
    env.wait_for_deletion::<Deployment>("daily-backup").await?;
    operator.stop().await
}
