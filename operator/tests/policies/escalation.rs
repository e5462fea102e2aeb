//! What a thief of the operator's token would try with the rights that the chart gives.

use anyhow::{Context, Result};
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{ConfigMap, Pod, Secret, Service},
    networking::v1::NetworkPolicy,
    policy::v1::PodDisruptionBudget,
};
use kube::{
    Api, Client,
    api::{DeleteParams, EvictParams, Patch, PatchParams, PostParams},
};
use kvfleet_operator::runtime::apply::Object;
use serde_json::{Value, json};

use super::{Instant, PATIENCE, Place, of, owned, pod_spec, refused, release, set_spec};

const DRY: PostParams = PostParams {
    dry_run: true,
    field_manager: None,
};

/// The object is let through, and is refused with any one of these fields: so it is the field that is refused.
async fn only_without<K: Object>(account: &Client, object: Value, fields: &[(&str, Value)]) -> Result<()> {
    let api: Api<K> = Api::default_namespaced(account.clone());
    for (path, value) in fields {
        let mut changed = object.clone();
        let (parent, field) = path.rsplit_once('/').unwrap();
        changed.pointer_mut(parent).unwrap()[field] = value.clone();
        let (changed, dry): (K, _) = (of(changed), DRY);
        refused(&format!("{path}: {value}"), || api.create(&dry, &changed)).await?;
    }
    api.create(&DRY, &of(object)).await.context("the plain object").map(drop)
}

#[tokio::test]
async fn the_token_gains_no_account_no_node_and_no_traffic() -> Result<()> {
    let place = Place::new("escalation").await?;
    let cluster = place.create_cluster(json!({})).await?;
    let (_, mut kubernetes) = release(&place).await?;
    kubernetes.default_namespace.clone_from(&place.namespace);
    let account = Client::try_from(kubernetes)?;
    let secrets: Api<Secret> = Api::default_namespaced(account.clone());
    place.create::<Secret>(json!({ "metadata": { "name": "theirs" } })).await?;
    let begun = Instant::now();
    while let Err(error) = secrets.get("theirs").await {
        anyhow::ensure!(begun.elapsed() < PATIENCE, "the rights are not in force: {error}");
    }
    let own = |spec| owned("own-0123456789abcdef", &cluster, spec);

    let (patch, delete) = (PatchParams::default().dry_run(), DeleteParams::default().dry_run());
    let adoption = Patch::Merge(json!({ "metadata": owned("theirs", &cluster, Value::Null)["metadata"] }));
    refused("another's Secret", || secrets.patch("theirs", &patch, &adoption)).await?;
    refused("the end of another's Secret", || secrets.delete("theirs", &delete)).await?;
    let mut token = own(Value::Null);
    token["metadata"]["annotations"] = json!({ "kubernetes.io/service-account.name": "admin" });
    only_without::<Secret>(&account, token, &[("/type", json!("kubernetes.io/service-account-token"))]).await?;
    only_without::<ConfigMap>(&account, own(Value::Null), &[("/metadata/name", json!("aws-auth"))]).await?;

    let members = json!({ "app.kubernetes.io/name": "kvnode" });
    let service = own(json!({ "selector": members, "ports": [{ "port": 443 }] }));
    let traffic = [
        ("/spec/externalIPs", json!(["192.0.2.1"])),
        ("/spec/selector", json!({ "app": "theirs" })),
    ];
    only_without::<Service>(&account, service, &traffic).await?;
    let policy = own(json!({ "podSelector": { "matchLabels": members } }));
    only_without::<NetworkPolicy>(&account, policy, &[("/spec/podSelector", json!({}))]).await?;
    let budget = own(json!({ "selector": { "matchLabels": members } }));
    only_without::<PodDisruptionBudget>(&account, budget, &[("/spec/selector", json!({}))]).await?;

    let token = json!([{ "name": "v", "projected": { "sources": [{ "serviceAccountToken": { "path": "token" } }] } }]);
    let labels_with = |key: &str| json!({ "app.kubernetes.io/managed-by": "kvfleet-operator", key: "true" });
    let gains = [
        ("/spec/template/spec/volumes", token),
        (
            "/spec/template/spec/volumes",
            json!([{ "name": "v", "persistentVolumeClaim": { "claimName": "theirs" } }]),
        ),
        ("/spec/template/spec/securityContext", json!({})),
        ("/metadata/labels", labels_with("kvfleet.dev/admitted")),
        ("/metadata/labels", labels_with("velero.io/restore-name")),
        ("/spec/template/spec/containers/0/securityContext/runAsNonRoot", json!(false)),
        (
            "/spec/template/spec/containers/0/securityContext/capabilities",
            json!({ "add": ["SYS_MODULE"] }),
        ),
        (
            "/spec/template/spec/containers/0/ports",
            json!([{ "containerPort": 1, "hostPort": 10250 }]),
        ),
    ];
    only_without::<StatefulSet>(&account, own(set_spec(&pod_spec())), &gains).await?;

    let pods: Api<Pod> = Api::default_namespaced(account);
    place
        .create::<Pod>(json!({ "metadata": { "name": "theirs" }, "spec": pod_spec() }))
        .await?;
    place.create::<Pod>(owned("prod-s0-0", &cluster, pod_spec())).await?;
    let evict = EvictParams {
        post_options: DRY,
        ..EvictParams::default()
    };
    refused("the eviction of another's pod", || pods.evict("theirs", &evict)).await?;
    pods.evict("prod-s0-0", &evict).await.context("the eviction of a member").map(drop)
}
