//! Tests the Helm chart with the real `helm` and a real API server: its values and the lifecycle of the CRDs.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test may panic")]

#[path = "support/env.rs"]
mod env;
#[path = "chart/releases.rs"]
mod releases;

use std::{process::Command, time::Duration};

use anyhow::{Context, Result, ensure};
use clap::{CommandFactory, Parser};
use env::{TIMEOUT, TestEnv};
use kube::{
    Api, ResourceExt,
    api::{ApiResource, DynamicObject, Patch, PatchParams},
    core::GroupVersionKind,
};
use kvfleet_crds::{KvCluster, cluster::Spread};
use kvfleet_operator::{
    check,
    config::{Arguments, Config},
};
use serde::Deserialize;
use serde_json::{Value, json};

const CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/kvfleet");
const ALL_VALUES: &str = concat!("--values=", env!("CARGO_MANIFEST_DIR"), "/tests/chart/everything.yaml");
/// Serializes the tests: every [`TestEnv`] applies the CRDs, and one test rolls them back to an older version.
static CRD_LOCK: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

fn helm(namespace: &str, arguments: &[&str]) -> Result<String> {
    let kubeconfig = std::env::var("KVFLEET_TEST_KUBECONFIG").context("run `make integration`")?;
    let output = Command::new("helm")
        .args(["--kubeconfig", &kubeconfig, "--namespace", namespace])
        .args(arguments)
        .output();
    let output = output.context("helm is not on PATH: run `make integration`")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

fn render(values: &[&str]) -> Result<Vec<DynamicObject>> {
    objects(&helm("release", &[&["template", "rendered", CHART], values].concat())?)
}

fn objects(manifest: &str) -> Result<Vec<DynamicObject>> {
    let documents = serde_yaml::Deserializer::from_str(manifest).map(Option::<DynamicObject>::deserialize);
    Ok(documents.filter_map(Result::transpose).collect::<Result<_, _>>()?)
}

fn kind(object: &DynamicObject) -> &str {
    &object.types.as_ref().unwrap().kind
}

/// Validates a rendered object against the API server. Skips Prometheus Operator objects, whose CRDs are not installed.
async fn dry_run(env: &TestEnv, object: &DynamicObject) -> Result<()> {
    let resource = ApiResource::from_gvk(&GroupVersionKind::try_from(object.types.as_ref().unwrap())?);
    if resource.group == "monitoring.coreos.com" {
        return Ok(());
    }
    let api: Api<DynamicObject> = match object.namespace() {
        Some(namespace) => Api::namespaced_with(env.client.clone(), &namespace, &resource),
        None => Api::all_with(env.client.clone(), &resource),
    };
    let mut parameters = PatchParams::apply("kvfleet-tests").force().validation_strict();
    // A pod is admitted only if its ServiceAccount and its PriorityClass exist.
    parameters.dry_run = !["ServiceAccount", "PriorityClass"].contains(&kind(object));
    api.patch(&object.name_any(), &parameters, &Patch::Apply(object)).await?;
    Ok(())
}

#[tokio::test]
async fn api_server_accepts_rendered_objects() -> Result<()> {
    let _guard = CRD_LOCK.lock().await;
    let env = TestEnv::new("chart").await?;
    let namespace_override = format!("--set=namespaceOverride={}", env.namespace);
    let watch_namespace = format!("--set=watchNamespaces={{{}}},podMonitor.enabled=true", env.namespace);
    for values in ["--set=replicas=2", ALL_VALUES, &watch_namespace] {
        for object in render(&[&namespace_override, values])? {
            let description = format!("{} {} with {values}", kind(&object), object.name_any());
            let has_common = object.labels().contains_key("team") && object.annotations().contains_key("owner");
            ensure!(
                has_common == (values == ALL_VALUES),
                "common labels and annotations of {description}"
            );
            dry_run(&env, &object).await.context(description)?;
        }
    }
    Ok(())
}

#[test]
fn operator_parses_rendered_environment() -> Result<()> {
    let objects = render(&[ALL_VALUES, "--set=watchNamespaces={a,b}"])?;
    let pod = &objects.iter().find(|object| kind(object) == "Deployment").unwrap().data["spec"]["template"]["spec"];
    let command = Arguments::command();
    let flags = pod["containers"][0]["env"].as_array().unwrap().iter().map(|variable| {
        let name = variable["name"].as_str().unwrap();
        let flag = command
            .get_arguments()
            .find(|flag| flag.get_env().is_some_and(|env_name| env_name == name));
        format!(
            "--{}={}",
            flag.expect(name).get_long().unwrap(),
            variable["value"].as_str().unwrap_or("of-the-pod")
        )
    });
    let arguments = Arguments::try_parse_from(["kvfleet-operator".to_owned()].into_iter().chain(flags))?;
    let config = Config::new(arguments.common, arguments.run)?;
    assert_eq!(config.node_image_repository, "example.org:5000/team/kvnode");
    assert_eq!(config.node_image_pull_secrets, ["one", "two"]);
    assert_eq!(config.backup_image.as_deref(), Some("example.org:5000/team/kvbackup:3.0"));
    assert_eq!(config.watch_namespaces, ["a", "b"]);
    assert_eq!(
        (config.tenant_metrics, config.metrics_listen.port(), config.lease_duration.as_secs()),
        (false, 9080, 20)
    );
    let image = pod["containers"][0]["image"].as_str().unwrap();
    assert!(image.starts_with("example.org:5000/kvfleet-operator:1.0@sha256:"), "{image}");
    let nodes = &pod["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]["nodeSelectorTerms"];
    assert_eq!(nodes[0]["matchExpressions"][1]["values"], json!(config.node_image_architectures));
    Ok(())
}

#[test]
fn disabled_objects_are_not_rendered() -> Result<()> {
    for (values, absent) in [
        ("watchNamespaces={a}", "ClusterRole"),
        ("rbac.create=false", "Role"),
        ("admissionPolicies.enabled=false", "AdmissionPolicy"),
        ("replicas=1", "PodDisruptionBudget"),
    ] {
        assert!(
            !render(&["--set", values])?.iter().any(|object| kind(object).contains(absent)),
            "{values}"
        );
    }
    for object in render(&["--set=watchNamespaces={a},createGlobalResources=false,admissionPolicies.enabled=false"])? {
        assert!(object.namespace().is_some(), "{} {}", kind(&object), object.name_any());
    }
    let has_keep_policy = |object: &DynamicObject| object.annotations().contains_key("helm.sh/resource-policy");
    let objects = render(&["--set=crds.keep=false"])?;
    let kept: Vec<&str> = objects.iter().filter(|object| has_keep_policy(object)).map(kind).collect();
    assert_eq!(kept, ["PriorityClass"]);
    Ok(())
}

#[test]
fn priority_class_is_named_only_where_it_exists() -> Result<()> {
    for (values, created, used) in [
        ("replicas=2", Some("rendered-kvfleet"), Some("rendered-kvfleet")),
        ("priorityClass.create=false", None, None),
        ("watchNamespaces={a}", None, None),
        ("watchNamespaces={a},priorityClass.name=shared", None, Some("shared")),
        (
            "watchNamespaces={a},priorityClass.create=true,priorityClass.name=own",
            Some("own"),
            Some("own"),
        ),
    ] {
        let objects = render(&["--set", values])?;
        let class = objects.iter().find(|object| kind(object) == "PriorityClass");
        assert_eq!(class.map(ResourceExt::name_any).as_deref(), created, "{values}");
        assert!(class.is_none_or(|class| class.data["preemptionPolicy"] == "Never"));

        let pod = &operator_pod(&objects)["spec"];
        let mut variables = pod["containers"][0]["env"].as_array().unwrap().iter();
        let of_members = variables.find(|variable| variable["name"] == "KVFLEET_NODE_PRIORITY_CLASS");
        assert_eq!(of_members.and_then(|variable| variable["value"].as_str()), used, "{values}");
        assert_eq!(pod["priorityClassName"].as_str(), used, "{values}");
    }
    Ok(())
}

#[test]
fn monitor_and_alerts_are_installed_where_their_kinds_exist() -> Result<()> {
    let kinds = ["PodMonitor", "PrometheusRule", "ServiceMonitor"];
    let installed = format!(
        "--api-versions={}",
        kinds.map(|kind| format!("monitoring.coreos.com/v1/{kind}")).join(",")
    );
    let monitoring = |values: &[&str]| -> Result<Vec<&str>> {
        let objects = render(values)?;
        let is_rendered = |wanted: &&str| objects.iter().any(|object| kind(object) == *wanted);
        Ok(kinds.into_iter().filter(is_rendered).collect())
    };
    assert!(monitoring(&[])?.is_empty());
    for (values, expected) in [
        ("replicas=2", &["PodMonitor", "PrometheusRule"][..]),
        ("serviceMonitor.enabled=true", &["PrometheusRule", "ServiceMonitor"]),
        ("prometheusRule.enabled=false", &["PodMonitor"]),
        ("podMonitor.enabled=false", &[]),
        ("watchNamespaces={shop}", &[]),
    ] {
        assert_eq!(monitoring(&[&installed, "--set", values])?, expected, "{values}");
    }
    Ok(())
}

#[test]
fn durations_accept_fractions_and_days() -> Result<()> {
    for (interval, for_prometheus) in [("1.5m", "90000ms"), ("1d", "1d"), ("30s", "30s")] {
        let values = format!("--set=podMonitor.enabled=True,podMonitor.interval={interval},leaderElection.leaseDuration=1.5m");
        let monitor = render(&[&values])?.into_iter().find(|object| kind(object) == "PodMonitor").unwrap();
        assert_eq!(
            monitor.data.pointer("/spec/podMetricsEndpoints/0/interval").unwrap(),
            for_prometheus
        );
    }
    Ok(())
}

#[test]
fn invalid_value_is_named_in_error() {
    for (values, expected) in [
        ("replica=2", "replica"),
        ("metrics.tenant=false", "tenant"),
        ("image.digest=abc", "digest"),
        ("createGlobalResources=false", "watchNamespaces"),
        ("serviceAccount.create=false", "serviceAccount.name"),
        ("leaderElection.leaseDuration=1d", "leaseDuration"),
        ("leaderElection.leaseDuration=2.5s", "leaseDuration"),
        ("metrics.port=8081", "health.port"),
        ("podMonitor.enabled=true,serviceMonitor.enabled=true", "choose one"),
        ("image.repository=kvfleet-operator:dev", "a tag goes into image.tag"),
        ("node.image.repository=kvfleet-node:dev", "a tag goes into node.image.tag"),
        ("node.image.repository=example.org/Team/kvnode", "lower case"),
        ("backup.image.repository=kvfleet-backup:dev", "a tag goes into backup.image.tag"),
        ("backup.image.pullPolicy=Never", "pullPolicy"),
        ("image.tag=kvfleet:1", "the tag alone"),
        ("global.imageRegistry=https://example.org", "without a scheme"),
        ("resources.limits.memory=256m", "256Mi"),
        ("resources.limits.memory=256", "256Mi"),
        ("resources.limits.memory=1GB", "1Gi"),
        ("resources.requests.cpu=500M", "500m"),
    ] {
        let error = render(&["--set", values]).unwrap_err().to_string();
        assert!(error.contains(expected), "{values}: {error}");
    }
}

fn operator_pod(objects: &[DynamicObject]) -> &Value {
    &objects.iter().find(|object| kind(object) == "Deployment").unwrap().data["spec"]["template"]
}

#[test]
fn every_pod_has_the_platform_settings_and_a_network_policy() -> Result<()> {
    let objects = render(&[ALL_VALUES, "--set=runtimeClassName=sandbox,schedulerName=packer"])?;
    let pods = objects.iter().filter_map(|object| match kind(object) {
        "Pod" => Some(json!(object)),
        _ => object.data.pointer("/spec/template").cloned(),
    });
    assert_eq!(pods.clone().count(), 3);
    for pod in pods {
        let metadata = &pod["metadata"];
        let spec = &pod["spec"];
        assert!(
            metadata["labels"]["tier"] == "control" && metadata["annotations"]["note"] == "pod",
            "{metadata}"
        );
        assert!(spec["runtimeClassName"] == "sandbox" && spec["schedulerName"] == "packer", "{spec}");
        let application = metadata["labels"]["app.kubernetes.io/name"].to_string();
        assert!(
            objects
                .iter()
                .any(|object| object.data["spec"]["podSelector"].to_string().contains(&application)),
            "{application}"
        );
    }
    Ok(())
}

#[test]
fn numbers_and_booleans_are_rendered_as_strings() -> Result<()> {
    let set = "--set=image.tag=20261225,podLabels.build=20261225,podAnnotations.scrape=true,extraEnv[0].name=N,extraEnv[0].value=0";
    let file = tempfile::NamedTempFile::new()?;
    let values = format!("--values={}", file.path().display());
    let yaml = "{image: {tag: 20261225}, podLabels: {build: 20261225}, podAnnotations: {scrape: true}, extraEnv: [{name: 'N', value: 0}]}";
    std::fs::write(&file, yaml)?;
    for argument in [set, &values] {
        let objects = render(&[argument])?;
        let pod = operator_pod(&objects);
        let container = &operator_pod(&objects)["spec"]["containers"][0];
        assert_eq!(container["image"], "localhost/kvfleet-operator:20261225");
        assert_eq!(container["env"].as_array().unwrap().last().unwrap()["value"], "0");
        assert_eq!(pod["metadata"]["labels"]["build"], "20261225");
        assert_eq!(pod["metadata"]["annotations"]["scrape"], "true");
    }
    std::fs::write(&file, "image: {tag: 1.10}")?;
    assert!(render(&[&values]).unwrap_err().to_string().contains("put it in quotes"));
    Ok(())
}

#[test]
fn parent_chart_can_enable_and_disable_subchart() -> Result<()> {
    let parent = tempfile::tempdir()?;
    let manifest =
        "{apiVersion: v2, name: parent, version: 1.0.0, dependencies: [{name: kvfleet, version: '*', condition: kvfleet.enabled}]}";
    std::fs::write(parent.path().join("Chart.yaml"), manifest)?;
    std::fs::create_dir(parent.path().join("charts"))?;
    std::os::unix::fs::symlink(CHART, parent.path().join("charts/kvfleet"))?;
    for enabled in [true, false] {
        let switch = format!("--set=kvfleet.enabled={enabled}");
        let text = helm("release", &["template", "rendered", parent.path().to_str().unwrap(), &switch])?;
        assert_eq!(text.contains("kind: Deployment"), enabled);
    }
    Ok(())
}

/// Fails if a write permission is added without an admission policy. `policies.rs` tests what each policy admits.
#[test]
fn every_write_permission_is_covered_by_a_policy() -> Result<()> {
    // These need no policy: the status and finalizers of the operator's own kinds, the Lease in its own namespace, and events, which
    // nothing acts on.
    let exempt = [
        "kvclusters/status",
        "kvclusters/finalizers",
        "tenants/status",
        "tenants/finalizers",
        "kvbackups/status",
        "kvbackups/finalizers",
        "kvrestores/status",
        "kvrestores/finalizers",
        "leases",
        "events",
    ];
    let objects = render(&["--no-hooks", "--set=rbac.aggregateClusterRoles=false,serviceAccount.name=bounded"])?;
    let items = |list: &Value| list.as_array().cloned().unwrap_or_default();
    let specs = objects.iter().map(|object| &object.data["spec"]);
    let policies = specs.filter(|spec| {
        spec["matchConditions"]
            .to_string()
            .contains("system:serviceaccount:release:bounded")
    });
    let policy_rules: Vec<Value> = policies
        .flat_map(|spec| items(&spec["matchConstraints"]["resourceRules"]))
        .collect();
    let mut checked = 0;
    for rule in objects.iter().flat_map(|object| items(&object.data["rules"])) {
        for verb in items(&rule["verbs"]) {
            let operation = match verb.as_str().unwrap() {
                "get" | "list" | "watch" | "bind" => continue,
                "patch" => json!("UPDATE"),
                verb => json!(verb.to_uppercase()),
            };
            for resource in items(&rule["resources"]) {
                let covers = |policy_rule: &Value| {
                    items(&policy_rule["resources"]).contains(&resource) && items(&policy_rule["operations"]).contains(&operation)
                };
                assert!(
                    exempt.contains(&resource.as_str().unwrap()) || policy_rules.iter().any(covers),
                    "{verb} {resource}"
                );
                checked += 1;
            }
        }
    }
    assert!(checked > 30, "only {checked} permissions were checked");
    Ok(())
}

#[tokio::test]
async fn helm_test_passes_only_with_active_operator() -> Result<()> {
    let _guard = CRD_LOCK.lock().await;
    let env = TestEnv::new("check").await?;
    let operator = env.start_operator();
    check::installation(&env.client, &env.config(), TIMEOUT).await?;
    operator.stop().await?;
    let short_lease = Config {
        lease_duration: Duration::from_secs(2),
        ..env.config()
    };
    let error = check::installation(&env.client, &short_lease, Duration::ZERO).await.unwrap_err();
    ensure!(error.to_string().contains("no operator renews"), "{error}");
    Ok(())
}

/// Follows the steps of docs/operations/upgrades.md.
#[tokio::test]
#[ignore = "slow"]
async fn crds_survive_upgrade_rollback_and_takeover() -> Result<()> {
    let _guard = CRD_LOCK.lock().await;
    let env = TestEnv::new("definitions").await?;
    *env::ARE_CRDS_CURRENT.lock().await = false;
    // The CRDs of this release lack `spread`.
    let source = releases::source("0.1.0")?;
    let old_chart = format!("{}/charts/kvfleet", source.path().display());
    let watch_namespace = format!("--set=watchNamespaces={{{}}}", env.namespace);
    // There is no kubelet to run the hook.
    let helm = |arguments: &[&str]| helm(&env.namespace, &[arguments, &["--no-hooks"]].concat());
    let assert_crds_outdated = async || {
        let first_error = async {
            loop {
                if let Err(error) = check::crds(&env.client, Duration::ZERO).await {
                    return error.to_string();
                }
            }
        };
        let error = tokio::time::timeout(TIMEOUT, first_error)
            .await
            .context("the outdated CRDs passed the check")?;
        ensure!(error.contains("older than this operator"), "{error}");
        Ok(())
    };
    let assert_spread_kept = async || {
        check::crds(&env.client, TIMEOUT).await?;
        ensure!(env.api::<KvCluster>().get("prod").await?.spec.spread == Spread::Required);
        Ok(())
    };

    // Take over CRDs that were applied without Helm.
    helm(&[
        "install",
        "first",
        &old_chart,
        &watch_namespace,
        "--take-ownership",
        "--force-conflicts",
    ])?;
    assert_crds_outdated().await?;
    env.create_cluster(json!({})).await?;
    // The older chart did not take over the CRDs of the kinds that it lacks.
    helm(&["upgrade", "first", CHART, "--reuse-values", "--take-ownership", "--force-conflicts"])?;
    check::crds(&env.client, TIMEOUT).await?;
    env.edit::<KvCluster>("prod", json!({ "spec": { "spread": "Required" } })).await?;

    // A rollback hides the newer fields. They remain stored until the object is next written.
    helm(&["rollback", "first"])?;
    assert_crds_outdated().await?;
    helm(&["upgrade", "first", CHART, "--reset-then-reuse-values"])?;
    assert_spread_kept().await?;

    // A downgrade that leaves the CRDs alone keeps the newer fields.
    helm(&["upgrade", "first", &old_chart, &watch_namespace, "--set=crds.install=false"])?;
    env.edit::<KvCluster>("prod", json!({ "spec": { "replicas": 5 } })).await?;
    assert_spread_kept().await?;

    helm(&["uninstall", "first"])?;
    let error = helm(&["install", "second", CHART, &watch_namespace]).unwrap_err().to_string();
    ensure!(error.contains("invalid ownership metadata"), "{error}");
    helm(&["install", "second", CHART, &watch_namespace, "--take-ownership"])?;
    helm(&["uninstall", "second"])?;
    assert_spread_kept().await
}
