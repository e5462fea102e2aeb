//! Tests that the chart's RBAC permissions and admission policies allow the operator's work and nothing else.
//!
//! The chart is rendered by `helm`, which `make integration` builds and puts on PATH.

mod escalation;
mod options;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{ConfigMap, Namespace, PersistentVolumeClaim, Pod, Secret, Service, ServiceAccount},
    networking::v1::NetworkPolicy,
    policy::v1::PodDisruptionBudget,
    rbac::v1::ClusterRoleBinding,
};
use kube::{
    Api, Client, ResourceExt,
    api::{ApiResource, DeleteParams, DynamicObject, ListParams, Patch, PatchParams, PostParams},
    core::GroupVersionKind,
};
use kvfleet_crds::{KvCluster, Tenant};
use kvfleet_operator::{config::Config, runtime::apply::Object};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::env::{TIMEOUT, TestEnv};

/// Applies the chart's RBAC objects and admission policies for a release that is installed in, and watches only, the test namespace.
async fn apply_rbac_and_policies(env: &TestEnv, release: &str) -> Result<()> {
    let chart = concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/kvfleet");
    let rendered = std::process::Command::new("helm")
        .args(["template", release, chart, "--no-hooks", "--namespace", &env.namespace])
        .args([
            "--set",
            &format!("watchNamespaces={{{}}}", env.namespace),
            "--set",
            "crds.install=false",
        ])
        .output()
        .context("helm is not on PATH: run `make integration`")?;
    ensure!(rendered.status.success(), "{}", String::from_utf8_lossy(&rendered.stderr));
    for document in serde_yaml::Deserializer::from_str(&String::from_utf8(rendered.stdout)?) {
        let object = Option::<Value>::deserialize(document)?;
        let Some(object) = object else { continue };
        let text = |pointer: &str| object.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned();
        let version = text("/apiVersion");
        let kind = text("/kind");
        let (group, version) = version.split_once('/').unwrap_or(("", &version));
        if !["rbac.authorization.k8s.io", "admissionregistration.k8s.io"].contains(&group) {
            continue;
        }
        let plural = match kind.as_str() {
            "ValidatingAdmissionPolicy" => "validatingadmissionpolicies".to_owned(),
            _ => format!("{}s", kind.to_lowercase()),
        };
        let resource = ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk(group, version, &kind), &plural);
        let api: Api<DynamicObject> = match text("/metadata/namespace").as_str() {
            "" => Api::all_with(env.client.clone(), &resource),
            namespace => Api::namespaced_with(env.client.clone(), namespace, &resource),
        };
        let parameters = PatchParams::apply("kvfleet-tests").force();
        api.patch(&text("/metadata/name"), &parameters, &Patch::Apply(&object)).await?;
    }
    Ok(())
}

/// Installs a release. Returns its name and a client configuration that impersonates its ServiceAccount.
async fn install_release(env: &TestEnv) -> Result<(String, kube::Config)> {
    let release = format!("kvfleet-{}", env.namespace.rsplit('-').next().unwrap());
    apply_rbac_and_policies(env, &release).await?;
    let mut kube_config = env.kube_config.clone();
    kube_config.auth_info.impersonate = Some(format!("system:serviceaccount:{}:{release}", env.namespace));
    Ok((release, kube_config))
}

/// Checks that an admission policy rejects the request. Retries, because a new policy takes a moment to be enforced. The request must be a
/// dry run, which goes through admission but changes nothing.
async fn assert_rejected<T, F>(description: &str, request: impl Fn() -> F) -> Result<()>
where
    F: Future<Output = kube::Result<T>>,
{
    let start = Instant::now();
    loop {
        match request().await {
            Ok(_) => ensure!(start.elapsed() < Duration::from_secs(10), "{description}: was admitted"),
            Err(kube::Error::Api(status)) if status.message.contains("ValidatingAdmissionPolicy 'kvfleet-") => return Ok(()),
            Err(error) => return Err(error).context(format!("{description}: failed for another reason than a policy")),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Builds an object that carries the operator's labels and is owned by `cluster`.
fn owned(name: &str, cluster: &KvCluster, spec: Value) -> Value {
    json!({
        "metadata": {
            "name": name,
            "labels": { "app.kubernetes.io/managed-by": "kvfleet-operator", "app.kubernetes.io/name": "kvnode", "app.kubernetes.io/instance": "other" },
            "ownerReferences": [{ "apiVersion": "kvfleet.dev/v1alpha1", "kind": "KvCluster", "name": "prod", "uid": cluster.uid() }],
        },
        "spec": spec,
    })
}

fn pod_spec() -> Value {
    json!({
        "automountServiceAccountToken": false,
        "securityContext": { "runAsNonRoot": true },
        "containers": [{ "name": "kvnode", "image": "example.org/kvnode:1", "securityContext": { "allowPrivilegeEscalation": false } }],
    })
}

fn statefulset_spec(template: &Value) -> Value {
    json!({
        "serviceName": "x",
        "selector": { "matchLabels": { "a": "b" } },
        "template": { "metadata": { "labels": { "a": "b" } }, "spec": template },
    })
}

fn from_json<K: serde::de::DeserializeOwned>(object: Value) -> K {
    serde_json::from_value(object).unwrap()
}

#[tokio::test]
async fn policies_allow_only_what_the_operator_needs() -> Result<()> {
    let env = TestEnv::new("policies").await?;
    let (release, kube_config) = install_release(&env).await?;
    let account = Client::try_from(kube_config.clone())?;
    let admin_binding: ClusterRoleBinding = from_json(json!({
        "metadata": { "name": format!("{release}-test") },
        "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin" },
        "subjects": [{ "kind": "ServiceAccount", "name": release, "namespace": env.namespace }],
    }));

    // First, with only the chart's permissions.
    let operator = env.start_operator_as(
        kube_config,
        Config {
            lease_name: release.clone(),
            ..env.config()
        },
    );
    let cluster = env.create_forming_cluster(json!({})).await?;
    env.create_tenant("acme", &[], json!({ "deletionPolicy": "Delete" })).await?;
    env.api::<StatefulSet>().get("prod-s0").await?;
    let is_reconciled = |tenant: Option<&Tenant>| {
        tenant.is_some_and(|tenant| !tenant.finalizers().is_empty() && tenant.status.iter().any(|status| !status.conditions.is_empty()))
    };
    env.wait_for("acme", "with its finalizer", is_reconciled).await?;
    operator.stop().await?;

    // Then as cluster-admin, so that only the policies restrict the account.
    Api::<ClusterRoleBinding>::all(env.client.clone())
        .create(&PostParams::default(), &admin_binding)
        .await?;
    let pods: Api<Pod> = Api::namespaced(account.clone(), &env.namespace);
    let sets: Api<StatefulSet> = Api::namespaced(account.clone(), &env.namespace);
    let config_maps: Api<ConfigMap> = Api::namespaced(account.clone(), &env.namespace);
    let post = PostParams::default();
    let merge = PatchParams::default();
    let dry = (
        PatchParams::default().dry_run(),
        PostParams {
            dry_run: true,
            ..PostParams::default()
        },
        DeleteParams::default().dry_run(),
    );

    let foreign = json!({ "name": "theirs", "labels": { "app": "theirs" } });
    env.create::<Pod>(json!({ "metadata": foreign, "spec": pod_spec() })).await?;
    env.create::<Pod>(owned("prod-s0-0", &cluster, pod_spec())).await?;
    let role = Patch::Merge(json!({ "metadata": { "labels": { "kvfleet.dev/role": "primary" } } }));
    // The binding and the policies take a moment to be enforced.
    let start = Instant::now();
    while let Err(error) = pods.patch("prod-s0-0", &merge, &role).await {
        ensure!(start.elapsed() < TIMEOUT, "cannot label a member's pod: {error}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let image = Patch::Strategic(json!({ "spec": { "containers": [{ "name": "kvnode", "image": "example.org/evil:1" }] } }));
    assert_rejected("labeling a foreign pod", || pods.patch("theirs", &dry.0, &role)).await?;
    assert_rejected("deleting a foreign pod", || pods.delete("theirs", &dry.2)).await?;
    assert_rejected("changing a member's image", || pods.patch("prod-s0-0", &dry.0, &image)).await?;
    for change in [
        json!({ "labels": { "app.kubernetes.io/instance": "x" } }),
        json!({ "ownerReferences": [{ "apiVersion": "kvfleet.dev/v1alpha1", "kind": "KvCluster", "name": "other", "uid": "u" }] }),
        json!({ "labels": { "app.kubernetes.io/instance": null } }),
        json!({ "annotations": { "kvfleet.dev/spec-hash": "b" } }),
        json!({ "finalizers": ["example.org/stay"] }),
    ] {
        let patch = Patch::Merge(json!({ "metadata": change }));
        assert_rejected(&format!("{change} of a member"), || pods.patch("prod-s0-0", &dry.0, &patch)).await?;
    }
    let new: Pod = from_json(owned("new", &cluster, pod_spec()));
    assert_rejected("creating a pod", || pods.create(&dry.1, &new)).await?;
    let immediately = DeleteParams::default().grace_period(0);
    pods.delete("prod-s0-0", &immediately).await.context("deleting a member's pod")?;

    env.create::<ConfigMap>(json!({ "metadata": { "name": "theirs" } })).await?;
    let label = Patch::Merge(json!({ "metadata": { "labels": { "app.kubernetes.io/managed-by": "kvfleet-operator" } } }));
    assert_rejected("deleting a foreign ConfigMap", || config_maps.delete("theirs", &dry.2)).await?;
    assert_rejected("labeling a foreign ConfigMap", || config_maps.patch("theirs", &dry.0, &label)).await?;
    let plain: ConfigMap = from_json(json!({ "metadata": { "name": "plain" } }));
    assert_rejected("a ConfigMap without the label", || config_maps.create(&dry.1, &plain)).await?;
    let services: Api<Service> = Api::namespaced(account.clone(), &env.namespace);
    let remove_label = Patch::Merge(json!({ "metadata": { "labels": { "app.kubernetes.io/managed-by": null } } }));
    assert_rejected("removing a Service's label", || services.patch("prod", &dry.0, &remove_label)).await?;

    for (description, field, value) in [
        ("host network", "hostNetwork", json!(true)),
        ("host PID namespace", "hostPID", json!(true)),
        (
            "hostPath volume",
            "volumes",
            json!([{ "name": "root", "hostPath": { "path": "/" } }]),
        ),
        ("ServiceAccount token", "automountServiceAccountToken", json!(true)),
    ] {
        let mut spec = pod_spec();
        spec[field] = value;
        let set: StatefulSet = from_json(owned("more", &cluster, statefulset_spec(&spec)));
        assert_rejected(description, || sets.create(&dry.1, &set)).await?;
    }
    let mut orphan = owned("orphan", &cluster, statefulset_spec(&pod_spec()));
    orphan["metadata"]["ownerReferences"] = json!([]);
    let orphan: StatefulSet = from_json(orphan);
    assert_rejected("a StatefulSet without an owner", || sets.create(&dry.1, &orphan)).await?;
    let valid: StatefulSet = from_json(owned("fine", &cluster, statefulset_spec(&pod_spec())));
    sets.create(&post, &valid).await.context("an owned StatefulSet")?;
    let other_env = TestEnv::new("policies-elsewhere").await?;
    let other_sets: Api<StatefulSet> = Api::namespaced(account.clone(), &other_env.namespace);
    assert_rejected("a StatefulSet in a namespace without a KvCluster", || {
        other_sets.create(&dry.1, &valid)
    })
    .await?;

    let claims: Api<PersistentVolumeClaim> = Api::namespaced(account.clone(), &env.namespace);
    env.create_claim("theirs", json!({})).await?;
    env.create_claim("data-prod-s0-0", json!({ "kvfleet.dev/cluster-id": "1" })).await?;
    let mark = Patch::Merge(json!({ "metadata": { "annotations": { "kvfleet.dev/formed": "true" } } }));
    assert_rejected("annotating a foreign claim", || claims.patch("theirs", &dry.0, &mark)).await?;
    env.create_claim("backup-0", json!({ "kvfleet.dev/cluster-id": "1" })).await?;
    for name in ["theirs", "backup-0"] {
        assert_rejected(name, || claims.delete(name, &dry.2)).await?;
    }
    let bind = Patch::Merge(json!({ "spec": { "volumeName": "theirs" } }));
    assert_rejected("rebinding a claim", || claims.patch("data-prod-s0-0", &dry.0, &bind)).await?;
    let protect = |on: bool| Patch::Merge(json!({ "spec": { "deletionProtection": on } }));
    env.api::<KvCluster>().patch("prod", &merge, &protect(true)).await?;
    let as_user = env.api::<PersistentVolumeClaim>();
    assert_rejected("a protected claim", || as_user.delete("data-prod-s0-0", &dry.2)).await?;
    let clusters = env.api::<KvCluster>();
    let namespaces = Api::<Namespace>::all(env.client.clone());
    assert_rejected("a protected KvCluster", || clusters.delete("prod", &dry.2)).await?;
    assert_rejected("the namespace of a protected KvCluster", || {
        namespaces.delete(&env.namespace, &dry.2)
    })
    .await?;
    namespaces.delete(&other_env.namespace, &dry.2).await.context("another namespace")?;
    as_user.delete("backup-0", &dry.2).await.context("a copy of a protected claim")?;
    claims.delete("data-prod-s0-0", &dry.2).await.context("a member's claim")?;
    env.api::<KvCluster>().patch("prod", &merge, &protect(false)).await?;
    claims
        .patch("data-prod-s0-0", &merge, &mark)
        .await
        .context("annotating a member's claim")?;
    let tenants: Api<Tenant> = Api::namespaced(account.clone(), &env.namespace);
    let quota = Patch::Merge(json!({ "spec": { "quota": { "keys": 7 } } }));
    assert_rejected("changing a Tenant's quota", || tenants.patch("acme", &dry.0, &quota)).await?;
    assert_rejected("deleting a Tenant", || tenants.delete("acme", &dry.2)).await
}

/// No garbage collector runs here, so the test removes the owner references as `--cascade=orphan` would.
#[tokio::test]
async fn orphaned_memory_cluster_keeps_its_id() -> Result<()> {
    let env = TestEnv::new("orphaned").await?;
    let spec = json!({ "storage": { "engine": "memory" } });
    let operator = env.start_operator();
    let first = env.create_forming_cluster(spec.clone()).await?;
    operator.stop().await?;
    env.delete::<KvCluster>("prod").await?;
    remove_owners::<ConfigMap>(&env).await?;
    remove_owners::<NetworkPolicy>(&env).await?;
    remove_owners::<PodDisruptionBudget>(&env).await?;
    remove_owners::<Secret>(&env).await?;
    remove_owners::<Service>(&env).await?;
    remove_owners::<ServiceAccount>(&env).await?;
    remove_owners::<StatefulSet>(&env).await?;
    let operator = env.start_operator();
    let second = env.create_forming_cluster(spec).await?;
    assert_eq!(second.status.as_ref().unwrap().cluster_id, first.uid());
    let set = env.api::<StatefulSet>().get("prod-s0").await?;
    assert_eq!(set.owner_references().first().map(|owner| owner.uid.clone()), second.uid());
    operator.stop().await
}

async fn remove_owners<K: Object>(env: &TestEnv) -> Result<()> {
    for object in env.api::<K>().list(&ListParams::default()).await? {
        let orphaned = json!({ "metadata": { "ownerReferences": null } });
        env.edit::<K>(&object.name_any(), orphaned).await?;
    }
    Ok(())
}
