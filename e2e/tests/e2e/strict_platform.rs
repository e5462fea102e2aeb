//! Runs every kind of pod under a quota, a LimitRange, a pod policy, Pod Security "restricted", a default-deny NetworkPolicy and a webhook
//! that injects a sidecar. The sidecar is the first container, never exits, and is the only route to the bucket.

use std::{
    collections::BTreeSet,
    process::Command,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context, Result, ensure};
use base64::{Engine, prelude::BASE64_STANDARD};
use kvfleet_e2e::{
    bucket::Bucket,
    chart,
    injector::{PROXY_ADDRESS, WEBHOOK_PORT},
    kubectl, manifest,
    namespace::{Namespace, TIMEOUT},
    probe::{self, Credentials, Probe},
    time_limit, wait,
};
use serde_json::{Value, json};

const CLUSTER: &str = "kvcluster/prod";
const BACKUP: &str = "kvbackup/prod";
const END_LIMIT: Duration = Duration::from_secs(30);

/// The cluster-wide rules, which are deleted on drop.
struct Platform {
    /// Runs the webhook, and is exempt from the rules. The cluster-wide objects have its name.
    home: Namespace,
    manifest: String,
}

impl Platform {
    fn start(bucket: &Bucket) -> Result<Self> {
        let home = Namespace::new("platform")?;
        let host = format!("injector.{}.svc", home.name);
        let pem = run(&format!(
            "openssl req -x509 -newkey rsa:2048 -nodes -keyout - -subj /CN=injector -addext subjectAltName=DNS:{host}"
        ))?;
        let sidecar = json!({
            "name": "injected", "image": probe::IMAGE, "imagePullPolicy": "Never",
            "args": ["proxy", bucket.endpoint().replace("http://", "")],
            "resources": { "requests": { "cpu": "1m" }, "limits": { "cpu": "200m", "memory": "80Mi" } },
            "securityContext": { "runAsUser": 1337, "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } },
        });
        let patch = json!([{ "op": "add", "path": "/spec/containers/0", "value": sidecar }]);
        home.kubectl(&["wait", "--for=create", "serviceaccount/default", "--timeout=120s"])?;
        probe::start_pod(&home, "injector", &["webhook", &format!("--pem={pem}"), &patch.to_string()], None)?;
        home.kubectl(&["label", "pod/injector", "app=injector"])?;
        home.kubectl(&["expose", "pod/injector", "--port=443", &format!("--target-port={WEBHOOK_PORT}")])?;
        let certificate = &pem[pem.find("-----BEGIN CERTIFICATE").context("no certificate")?..];
        let manifest = include_str!("../../fixtures/strict-platform.yaml").replace("NAME", &home.name);
        let manifest = manifest.replace("CA_BUNDLE", &BASE64_STANDARD.encode(certificate));
        let platform = Platform { home, manifest };
        platform.home.apply(&platform.manifest)?;
        Ok(platform)
    }

    fn namespace(&self, prefix: &str) -> Result<Namespace> {
        let namespace = Namespace::new(prefix)?;
        kubectl::run(&["label", "namespace", &namespace.name, &format!("platform={}", self.home.name)])?;
        wait::until_true("the policy rejects an ordinary pod", TIMEOUT, || {
            match probe::start_pod(&namespace, "ordinary", &["idle"], None) {
                Ok(()) => namespace.kubectl(&["delete", "pod/ordinary"]).map(|_| false),
                Err(error) if error.to_string().contains("ValidatingAdmissionPolicy") => Ok(true),
                Err(error) => Err(error),
            }
        })?;
        namespace.apply(include_str!("../../fixtures/strict-namespace.yaml"))?;
        Ok(namespace)
    }

    /// Adds what the platform demands to a KvCluster's spec or to the chart's values, which name these fields alike.
    fn with_settings(&self, mut object: Value) -> Value {
        let preference = json!({ "weight": 1, "preference": { "matchExpressions": [{ "key": "pool", "operator": "Exists" }] } });
        let settings = json!({
            "podLabels": { "team": "storage" }, "podAnnotations": { "owner": "storage" }, "terminationGracePeriodSeconds": 15,
            "priorityClassName": self.home.name, "runtimeClassName": self.home.name,
            "tolerations": [{ "key": "pool", "operator": "Exists" }],
            "affinity": { "nodeAffinity": { "preferredDuringSchedulingIgnoredDuringExecution": [preference] } },
            "resources": { "requests": { "cpu": "20m", "memory": "128Mi" }, "limits": { "cpu": "1", "memory": "512Mi" } },
        });
        object.as_object_mut().unwrap().extend(settings.as_object().unwrap().clone());
        object
    }
}

impl Drop for Platform {
    fn drop(&mut self) {
        if let Err(error) = kubectl::run_with_input(&["delete", "--ignore-not-found", "-f", "-"], &self.manifest) {
            eprintln!("cannot delete the platform's rules: {error:#}");
        }
    }
}

fn run(command: &str) -> Result<String> {
    let (program, arguments) = command.split_once(' ').unwrap();
    let output = Command::new(program).args(arguments.split(' ')).output();
    let output = output.with_context(|| format!("{program} cannot be started"))?;
    ensure!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// Waits until the result of a Job is reported and its pod is gone, and prints how long after the end of the work each happened.
fn await_end(namespace: &Namespace, component: &str, is_reported: impl Fn() -> Result<bool>) -> Result<()> {
    let selector = format!("app.kubernetes.io/component={component}");
    let read_end = || match component {
        // The mover waits for more work after its commit.
        "move" => {
            let log = namespace.kubectl(&["logs", "-l", &selector, "--container=kvbackup", "--timestamps"])?;
            Ok(log.lines().filter(|line| line.contains("commit")).collect())
        }
        _ => namespace.field_of_pods(
            &selector,
            ".status.containerStatuses[?(@.name==\"kvbackup\")].state.terminated.finishedAt",
        ),
    };
    let (time, _) = wait::until(&format!("the {component} has done its work"), TIMEOUT * 2, || {
        Ok(read_end()?.split_whitespace().next().map(str::to_owned))
    })?;
    let end = UNIX_EPOCH + Duration::from_millis(run(&format!("date --date={time} +%s%3N"))?.trim().parse()?);
    wait::until_true(&format!("the {component} is reported"), TIMEOUT, is_reported)?;
    let reported = SystemTime::now().duration_since(end)?;
    await_no_pods(namespace, &selector)?;
    let gone = SystemTime::now().duration_since(end)?;
    println!("{component}: reported {reported:.1?} after its work, pod gone after {gone:.1?}");
    time_limit::check(&format!("the end of the {component}"), gone, END_LIMIT);
    Ok(())
}

fn await_no_pods(namespace: &Namespace, selector: &str) -> Result<()> {
    let is_gone = || Ok(namespace.field_of_pods(selector, ".metadata.name")?.is_empty());
    wait::until_true(&format!("no pod has {selector}"), TIMEOUT, is_gone).map(drop)
}

/// Checks that the pods whose sidecar has started are exactly those with these name prefixes.
fn assert_injected(namespace: &Namespace, prefixes: &[&str]) -> Result<()> {
    let selector = "--field-selector=reason=Started,involvedObject.fieldPath=spec.containers{injected}";
    let names = namespace.kubectl(&["get", "events", selector, "-o", "jsonpath={.items[*].involvedObject.name}"])?;
    println!("pods with the sidecar: {names}");
    let kinds = names
        .split(' ')
        .filter(|name| *name != "ordinary")
        .map(|name| prefixes.iter().find(|prefix| name.starts_with(**prefix)));
    assert_eq!(kinds.collect::<BTreeSet<_>>(), prefixes.iter().map(Some).collect(), "{names}");
    Ok(())
}

fn run_operator_pods(platform: &Platform, namespace: &Namespace, bucket: &Bucket) -> Result<()> {
    let pin = |shard: u32| json!({ "placement": [{ "tenant": "acme", "shard": shard }] });
    let spec = platform.with_settings(json!({
        "replicas": 1, "shards": 2, "storage": { "size": "256Mi" }, "tenancy": pin(0),
        "networkPolicy": { "dataFrom": [{ "namespaceSelector": {} }] },
    }));
    namespace.apply(&manifest::resource("KvCluster", "prod", &spec))?;
    namespace.apply(&manifest::tenant("acme", "prod", ""))?;
    namespace.store_ready("prod")?;
    let probe = Probe::start(&platform.home)?;
    let acme = Credentials::of(namespace, "acme")?;
    assert_eq!(probe.key(&acme, "PUT", "k", &["--body", "kept"])?.status, 201);

    let mut spec = json!({ "clusterRef": { "name": "prod" }, "interval": "1s", "repository": bucket.repository(namespace)? });
    spec["repository"]["s3"]["endpoint"] = json!(format!("http://{PROXY_ADDRESS}"));
    namespace.apply(&manifest::resource("KvBackup", "prod", &spec))?;
    await_end(namespace, "drill", || namespace.condition(BACKUP, "Verified", "True"))?;
    assert_eq!(namespace.field(BACKUP, ".status.lastDrill.records")?, "1");
    let endpoints = namespace.kubectl(&["get", "endpointslices", "-o", "jsonpath={..targetRef.name}"])?;
    assert!(endpoints.split(' ').all(|pod| pod.starts_with("prod-s")), "{endpoints}");

    let mut spec = json!({ "clusterRef": { "name": "prod" }, "from": { "backupRef": "prod" } });
    namespace.apply(&manifest::resource("KvRestore", "refused", &spec))?;
    await_end(namespace, "restore", || {
        Ok(namespace.reason("kvrestore/refused", "Stalled")? == "TenantNotEmpty")
    })?;

    namespace.patch(CLUSTER, r#"{"spec":{"maintenance":{"hibernated":true}}}"#)?;
    namespace.await_reason(BACKUP, "Ready", "Suspended", TIMEOUT)?;
    spec["acknowledgeDataLoss"] = json!(namespace.field(CLUSTER, ".status.clusterId")?);
    namespace.apply(&manifest::resource("KvRestore", "undo", &spec))?;
    assert!(
        namespace
            .await_reason("kvrestore/undo", "Ready", "Waiting", TIMEOUT)?
            .message
            .contains("hibernated")
    );
    await_no_pods(namespace, "team")?;
    namespace.patch(CLUSTER, r#"{"spec":{"maintenance":{"hibernated":false}}}"#)?;
    await_end(namespace, "restore", || namespace.condition("kvrestore/undo", "Ready", "True"))?;
    assert_eq!(namespace.field("kvrestore/undo", ".status.records")?, "1");
    namespace.ready(BACKUP)?;

    namespace.patch(CLUSTER, &json!({ "spec": { "tenancy": pin(1) } }).to_string())?;
    await_end(namespace, "move", || {
        Ok(namespace.field(CLUSTER, ".status.moves[0].phase")? == "Finishing")
    })?;
    namespace.ready(CLUSTER)?;
    assert_eq!(namespace.field("tenant/acme", ".status.shard")?, "1");
    assert_eq!(probe.key(&acme, "GET", "k", &[])?.body, "kept");
    assert_injected(
        namespace,
        &[
            "prod-s",
            "prod-backup",
            "prod-drill",
            "refused-restore",
            "undo-restore",
            "prod-move",
        ],
    )
}

/// Installs a second release, which watches only its own empty namespace.
fn run_chart_pods(platform: &Platform, namespace: &Namespace) -> Result<()> {
    let helm = |arguments: &[&str]| chart::helm(&[arguments, &["--namespace", &namespace.name, "--timeout=120s"]].concat());
    let values = platform.with_settings(json!({
        "replicas": 1, "watchNamespaces": [namespace.name], "createGlobalResources": false, "admissionPolicies": { "enabled": false },
        "networkPolicy": { "enabled": true },
    }));
    let chart = concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/kvfleet");
    helm(&["install", "kvfleet", chart, "--wait", &format!("--set-json={values}")])?;
    let log = helm(&["test", "kvfleet", "--logs"])?;
    assert!(log.contains("an operator is active"), "{log}");
    namespace.kubectl(&["delete", "pod/kvfleet-test"])?;

    // Unlike the test, the uninstall hook also ends if it cannot opt out of the sidecar.
    let everywhere = r#"--patch=[{"op": "remove", "path": "/webhooks/0/objectSelector"}]"#;
    kubectl::run(&[
        "patch",
        "mutatingwebhookconfiguration",
        &platform.home.name,
        "--type=json",
        everywhere,
    ])?;
    helm(&["uninstall", "kvfleet", "--wait"])?;
    await_no_pods(namespace, "team")?;
    assert_injected(namespace, &["kvfleet-lift-finalizers", "kvfleet-"])
}

#[test]
fn every_pod_is_admitted_and_ends_with_its_work() -> Result<()> {
    let bucket = Bucket::start()?;
    let platform = Platform::start(&bucket)?;
    let store = platform.namespace("strict")?;
    let release = platform.namespace("release")?;
    std::thread::scope(|scope| {
        scope.spawn(|| release.check(|| run_chart_pods(&platform, &release)));
        store.check(|| run_operator_pods(&platform, &store, &bucket));
    });
    Ok(())
}
