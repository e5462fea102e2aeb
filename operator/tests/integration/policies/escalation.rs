//! Tests that the admission policies block privilege escalation with a stolen operator token.

use anyhow::{Context, Result};
use k8s_openapi::api::{
    apps::v1::{Deployment, StatefulSet},
    batch::v1::Job,
    core::v1::{ConfigMap, Pod, Secret, Service},
    networking::v1::NetworkPolicy,
    policy::v1::PodDisruptionBudget,
};
use kube::{
    Api, Client,
    api::{DeleteParams, EvictParams, Patch, PatchParams, PostParams},
};
use kvfleet_crds::KvCluster;
use kvfleet_operator::runtime::apply::Object;
use serde_json::{Value, json};

use super::{Instant, TIMEOUT, TestEnv, assert_rejected, from_json, install_release, owned, pod_spec, statefulset_spec};

const DRY_RUN: PostParams = PostParams {
    dry_run: true,
    field_manager: None,
};

/// Installs a release, and returns a client of its ServiceAccount once its RBAC permissions have taken effect.
async fn install_account(env: &TestEnv) -> Result<Client> {
    let (_, mut kube_config) = install_release(env).await?;
    kube_config.default_namespace.clone_from(&env.namespace);
    let account = Client::try_from(kube_config)?;
    let start = Instant::now();
    let secrets: Api<Secret> = Api::default_namespaced(account.clone());
    let jobs: Api<Job> = Api::default_namespaced(account.clone());
    while let Err(error) = secrets.get_opt("any").await.and(jobs.get_opt("any").await) {
        anyhow::ensure!(start.elapsed() < TIMEOUT, "the RBAC permissions did not take effect: {error}");
    }
    Ok(account)
}

/// Checks that the object is rejected with any one of `fields` set, and admitted without them, which shows that the field causes the
/// rejection.
async fn assert_fields_rejected<K: Object>(account: &Client, object: Value, fields: &[(&str, Value)]) -> Result<()> {
    let api: Api<K> = Api::default_namespaced(account.clone());
    for (path, value) in fields {
        let mut changed = object.clone();
        let (parent, field) = path.rsplit_once('/').unwrap();
        changed.pointer_mut(parent).unwrap()[field] = value.clone();
        let changed: K = from_json(changed);
        let dry = DRY_RUN;
        assert_rejected(&format!("{path}: {value}"), || api.create(&dry, &changed)).await?;
    }
    api.create(&DRY_RUN, &from_json(object))
        .await
        .context("the unmodified object")
        .map(drop)
}

#[tokio::test]
async fn operator_token_cannot_reach_accounts_nodes_or_traffic() -> Result<()> {
    let env = TestEnv::new("escalation").await?;
    let cluster = env.create_cluster(json!({})).await?;
    let account = install_account(&env).await?;
    let secrets: Api<Secret> = Api::default_namespaced(account.clone());
    env.create::<Secret>(json!({ "metadata": { "name": "theirs" } })).await?;
    let owned_with = |spec| owned("own-0123456789abcdef", &cluster, spec);

    let patch = PatchParams::default().dry_run();
    let delete = DeleteParams::default().dry_run();
    let adoption = Patch::Merge(json!({ "metadata": owned("theirs", &cluster, Value::Null)["metadata"] }));
    assert_rejected("adopting a foreign Secret", || secrets.patch("theirs", &patch, &adoption)).await?;
    assert_rejected("deleting a foreign Secret", || secrets.delete("theirs", &delete)).await?;
    let mut token = owned_with(Value::Null);
    token["metadata"]["annotations"] = json!({ "kubernetes.io/service-account.name": "admin" });
    assert_fields_rejected::<Secret>(&account, token, &[("/type", json!("kubernetes.io/service-account-token"))]).await?;
    assert_fields_rejected::<ConfigMap>(&account, owned_with(Value::Null), &[("/metadata/name", json!("aws-auth"))]).await?;

    let members = json!({ "app.kubernetes.io/name": "kvnode" });
    let service = owned_with(json!({ "selector": members, "ports": [{ "port": 443 }] }));
    let traffic = [
        ("/spec/externalIPs", json!(["192.0.2.1"])),
        ("/spec/selector", json!({ "app": "theirs" })),
    ];
    assert_fields_rejected::<Service>(&account, service, &traffic).await?;
    let policy = owned_with(json!({ "podSelector": { "matchLabels": members } }));
    assert_fields_rejected::<NetworkPolicy>(&account, policy, &[("/spec/podSelector", json!({}))]).await?;
    let budget = owned_with(json!({ "selector": { "matchLabels": members } }));
    assert_fields_rejected::<PodDisruptionBudget>(&account, budget, &[("/spec/selector", json!({}))]).await?;

    let token = json!([{ "name": "v", "projected": { "sources": [{ "serviceAccountToken": { "path": "token" } }] } }]);
    let labels_with = |key: &str| json!({ "app.kubernetes.io/managed-by": "kvfleet-operator", key: "true" });
    let escalations = [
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
    assert_fields_rejected::<StatefulSet>(&account, owned_with(statefulset_spec(&pod_spec())), &escalations).await?;
    let sets: Api<StatefulSet> = Api::default_namespaced(account.clone());
    for (field, added, cause) in [
        ("initContainers", json!([{ "name": "added", "image": "i" }]), "init container"),
        ("volumes", json!([{ "name": "added", "csi": { "driver": "example.org" } }]), "CSI"),
    ] {
        let mut mutated = owned_with(statefulset_spec(&pod_spec()));
        mutated["spec"]["template"]["spec"][field] = added;
        let error = sets.create(&DRY_RUN, &from_json(mutated)).await.unwrap_err().to_string();
        assert!(error.contains(cause) && error.contains("mutate Pods instead"), "{error}");
    }

    let pods: Api<Pod> = Api::default_namespaced(account);
    env.create::<Pod>(json!({ "metadata": { "name": "theirs" }, "spec": pod_spec() }))
        .await?;
    env.create::<Pod>(owned("prod-s0-0", &cluster, pod_spec())).await?;
    let evict = EvictParams {
        post_options: DRY_RUN,
        ..EvictParams::default()
    };
    assert_rejected("evicting a foreign pod", || pods.evict("theirs", &evict)).await?;
    pods.evict("prod-s0-0", &evict).await.context("evicting a member").map(drop)
}

#[tokio::test]
async fn operator_token_deletes_an_owned_pod_only_if_it_is_an_ended_agent() -> Result<()> {
    let env = TestEnv::new("ended").await?;
    let pods: Api<Pod> = Api::default_namespaced(install_account(&env).await?);
    let delete = DeleteParams::default().dry_run();
    let create = async |name: &str, application: &str, component: &str, phase: &str| {
        let labels = json!({
            "app.kubernetes.io/managed-by": "kvfleet-operator", "app.kubernetes.io/name": application,
            "app.kubernetes.io/component": component,
        });
        let owner = json!({ "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "owner", "uid": "1", "controller": true });
        let metadata = json!({ "name": name, "labels": labels, "ownerReferences": [owner] });
        env.create::<Pod>(json!({ "metadata": metadata, "spec": pod_spec() })).await?;
        env.edit_status::<Pod>(name, json!({ "phase": phase })).await
    };

    for (name, application, component, phase) in [
        ("running", "kvbackup", "backup", "Running"),
        ("drill", "kvbackup", "drill", "Failed"),
        ("theirs", "other", "backup", "Failed"),
    ] {
        create(name, application, component, phase).await?;
        assert_rejected(name, || pods.delete(name, &delete)).await?;
    }

    create("evicted", "kvbackup", "backup", "Failed").await?;
    pods.delete("evicted", &delete).await.context("an ended agent").map(drop)
}

#[tokio::test]
async fn operator_token_runs_only_unprivileged_backup_workloads() -> Result<()> {
    let env = TestEnv::new("workloads").await?;
    let cluster = env.create_cluster(json!({})).await?;
    let account = install_account(&env).await?;
    let deployments = Api::<Deployment>::default_namespaced(account.clone());
    let jobs = Api::<Job>::default_namespaced(account.clone());

    let labels = json!({ "app.kubernetes.io/name": "kvbackup", "a": "b" });
    let mut template = json!({ "metadata": { "labels": labels }, "spec": pod_spec() });
    template["spec"]["volumes"] = json!([{ "name": "v", "persistentVolumeClaim": { "claimName": "backups" } }]);
    let of_backup = |spec| {
        let mut object = owned("own", &cluster, spec);
        object["metadata"]["ownerReferences"][0]["kind"] = json!("KvBackup");
        object
    };
    let deployment = of_backup(json!({ "selector": { "matchLabels": labels }, "template": template }));
    template["spec"]["restartPolicy"] = json!("Never");
    template["spec"]["initContainers"] =
        json!([{ "name": "init", "image": "i", "securityContext": { "allowPrivilegeEscalation": false } }]);
    let job = of_backup(json!({ "template": template }));

    let foreign = |object: &Value| json!({ "metadata": { "name": "theirs", "labels": { "a": "b" } }, "spec": object["spec"] });
    env.create::<Deployment>(foreign(&deployment)).await?;
    env.create::<Job>(foreign(&job)).await?;
    let patch = PatchParams::default().dry_run();
    let delete = DeleteParams::default().dry_run();
    let adoption =
        Patch::Merge(json!({ "metadata": { "labels": job["metadata"]["labels"], "ownerReferences": job["metadata"]["ownerReferences"] } }));
    assert_rejected("adopting a foreign Deployment", || deployments.patch("theirs", &patch, &adoption)).await?;
    assert_rejected("deleting a foreign Deployment", || deployments.delete("theirs", &delete)).await?;
    assert_rejected("adopting a foreign Job", || jobs.patch("theirs", &patch, &adoption)).await?;
    assert_rejected("deleting a foreign Job", || jobs.delete("theirs", &delete)).await?;

    let token = json!([{ "name": "v", "projected": { "sources": [{ "serviceAccountToken": { "path": "token" } }] } }]);
    let privileged = json!({ "allowPrivilegeEscalation": true });
    let shared = [
        ("/metadata/ownerReferences", json!([])),
        ("/spec/template/spec/hostNetwork", json!(true)),
        ("/spec/template/spec/automountServiceAccountToken", json!(true)),
        ("/spec/template/spec/volumes", json!([{ "name": "v", "hostPath": { "path": "/" } }])),
        ("/spec/template/spec/volumes", token),
        ("/spec/template/spec/securityContext", json!({})),
        ("/spec/template/spec/containers/0/securityContext", privileged.clone()),
    ];
    let of_deployment = [("/spec/selector/matchLabels", json!({ "a": "b" }))];
    assert_fields_rejected::<Deployment>(&account, deployment, &[&shared[..], &of_deployment].concat()).await?;
    let of_job = [
        ("/spec/template/spec/initContainers/0/securityContext", privileged),
        ("/spec/template/metadata/labels", json!({ "app.kubernetes.io/name": "kvnode" })),
    ];
    assert_fields_rejected::<Job>(&account, job.clone(), &[&shared[..], &of_job].concat()).await?;
    let mut selecting = job.clone();
    selecting["spec"]["manualSelector"] = json!(true);
    selecting["spec"]["selector"] = json!({ "matchLabels": { "a": "b" } });
    let selecting: Job = from_json(selecting);
    let job: Job = from_json(job);
    let dry = DRY_RUN;
    assert_rejected("a Job with its own selector", || jobs.create(&dry, &selecting)).await?;

    // The Job is admitted above, so only the missing KvCluster rejects it here.
    env.delete::<KvCluster>("prod").await?;
    assert_rejected("a Job in a namespace without a KvCluster", || jobs.create(&dry, &job)).await
}
