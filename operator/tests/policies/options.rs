//! Options of a KvCluster are switched on and off, by an operator with the chart's rights.

use anyhow::{Result, ensure};
use k8s_openapi::{
    api::{
        core::v1::{PersistentVolumeClaim, Pod, Secret, Service},
        networking::v1::NetworkPolicy,
    },
    apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition,
};
use kube::{
    Api, ResourceExt,
    api::{ApiResource, DeleteParams, DynamicObject, PostParams},
    core::GroupVersionKind,
    runtime::wait::{await_condition, conditions::is_crd_established},
};
use kvfleet_crds::{KvCluster, conditions::ConditionType};
use kvfleet_operator::{config::Config, runtime::apply::Object};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{
    of,
    place::{Operator, PATIENCE, Place, claim_labels, member_labels},
    pod_spec, release,
};

async fn start(prefix: &str) -> Result<(Place, Operator, KvCluster)> {
    let place = Place::new(prefix).await?;
    let (lease_name, kubernetes) = release(&place).await?;
    let operator = place.operate_as(
        kubernetes,
        Config {
            lease_name,
            ..place.config()
        },
    );
    let cluster = place.forming_cluster(json!({})).await?;
    Ok((place, operator, cluster))
}

async fn edit(place: &Place, spec: Value) -> Result<KvCluster> {
    place.edit("prod", json!({ "spec": spec })).await
}

/// Waits until the object is there, and has these values; null for what it lacks.
async fn has<K: Object + Send + Sync + 'static>(place: &Place, name: &str, fields: &[(&str, Value)]) -> Result<()> {
    let holds = |object: Option<&K>| {
        object.is_some()
            && fields
                .iter()
                .all(|(path, value)| json!(object).pointer(path).unwrap_or(&Value::Null) == value)
    };
    place.until(name, &format!("{fields:?}"), holds).await.map(drop)
}

#[tokio::test]
async fn metadata_is_inherited_and_taken_back() -> Result<()> {
    let (place, operator, cluster) = start("inherited").await?;
    let labels = claim_labels(&cluster.uid().unwrap());
    place.create_claim("data-prod-s0-0", labels.clone()).await?;
    place.create_claim("a-copy", labels).await?;
    let set = place.api::<super::StatefulSet>().get("prod-s0").await?;
    let annotations = set.spec.unwrap().template.metadata.unwrap().annotations;
    let metadata = json!({ "name": "prod-s0-0", "labels": member_labels(), "annotations": annotations });
    place.create::<Pod>(json!({ "metadata": metadata, "spec": pod_spec() })).await?;
    for value in [json!("a"), Value::Null] {
        edit(
            &place,
            json!({ "inheritedMetadata": { "labels": { "team": value }, "annotations": { "note": value } } }),
        )
        .await?;
        let both = [("/metadata/labels/team", value.clone()), ("/metadata/annotations/note", value)];
        has::<Pod>(&place, "prod-s0-0", &both).await?;
        has::<PersistentVolumeClaim>(&place, "data-prod-s0-0", &both).await?;
        has::<Secret>(&place, "prod-ca", &both).await?;
        has::<Service>(&place, "prod", &both).await?;
        ensure!(
            !place
                .api::<PersistentVolumeClaim>()
                .get("a-copy")
                .await?
                .labels()
                .contains_key("team")
        );
    }
    operator.stop().await
}

#[tokio::test]
async fn a_service_takes_its_options_and_gives_them_up() -> Result<()> {
    let (place, operator, _) = start("service").await?;
    let options = json!({
        "type": "LoadBalancer", "loadBalancerClass": "example.org/lb", "loadBalancerSourceRanges": ["10.0.0.0/8"],
        "externalTrafficPolicy": "Local", "ipFamilyPolicy": "PreferDualStack", "ipFamilies": ["IPv4"],
    });
    // A NetworkPolicy that is refused holds up nothing else.
    let wrong = json!({ "dataFrom": [{ "ipBlock": { "cidr": "the-office" } }] });
    edit(&place, json!({ "service": options, "networkPolicy": wrong })).await?;
    for (field, value) in options.as_object().unwrap() {
        has::<Service>(&place, "prod", &[(&format!("/spec/{field}"), value.clone())]).await?;
    }
    let is_told = |cluster: Option<&KvCluster>| json!(cluster)["status"]["conditions"].to_string().contains("the-office");
    place.until("prod", "told of the policy", is_told).await?;
    edit(&place, json!({ "service": null, "networkPolicy": null })).await?;
    let plain = [("/spec/type", json!("ClusterIP")), ("/spec/ipFamilyPolicy", json!("SingleStack"))];
    has::<Service>(&place, "prod", &plain).await?;
    operator.stop().await
}

#[tokio::test]
async fn what_is_switched_off_is_removed() -> Result<()> {
    let (place, operator, _) = start("options").await?;
    has::<NetworkPolicy>(&place, "prod", &[]).await?;
    edit(
        &place,
        json!({ "monitoring": { "podMonitor": true }, "networkPolicy": { "enabled": false } }),
    )
    .await?;
    let words = ["monitoring.podMonitor", "install the Prometheus Operator"];
    place.until_cluster(ConditionType::DEGRADED, "InvalidSpec", &words).await?;
    place.until::<NetworkPolicy>("prod", "gone", |policy| policy.is_none()).await?;

    let (group, name) = ("monitoring.coreos.com", "podmonitors.monitoring.coreos.com");
    let schema = json!({ "openAPIV3Schema": { "type": "object", "x-kubernetes-preserve-unknown-fields": true } });
    let definition = of(json!({ "metadata": { "name": name }, "spec": {
        "group": group, "scope": "Namespaced", "names": { "kind": "PodMonitor", "plural": "podmonitors" },
        "versions": [{ "name": "v1", "served": true, "storage": true, "schema": schema }],
    }}));
    let definitions: Api<CustomResourceDefinition> = Api::all(place.client.clone());
    definitions.create(&PostParams::default(), &definition).await?;
    timeout(PATIENCE, await_condition(definitions.clone(), name, is_crd_established())).await??;
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, "v1", "PodMonitor"));
    let monitors: Api<DynamicObject> = Api::namespaced_with(place.client.clone(), &place.namespace, &resource);
    for wanted in [true, false] {
        edit(&place, json!({ "monitoring": { "podMonitor": wanted } })).await?;
        let is_so = |monitor: Option<&DynamicObject>| monitor.is_some() == wanted;
        timeout(PATIENCE, await_condition(monitors.clone(), "prod", is_so)).await??;
    }
    definitions.delete(name, &DeleteParams::default()).await?;
    operator.stop().await
}
