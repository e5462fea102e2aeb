//! A namespace per test: made at the start, deleted at the end, printed when the test fails.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU32, Ordering},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::Value;

use crate::{kubectl, process::PodProcess, wait};

/// Long enough for pods to be scheduled, started and formed on a busy two-core machine; the tests that promise a time check it themselves.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// A namespace that lives as long as this value.
#[derive(Debug)]
pub struct Namespace {
    /// Its name.
    pub name: String,
}

/// What an object's status says under a condition; nothing where it does not have it.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Condition {
    /// `True`, `False` or `Unknown`.
    pub status: String,
    /// In a word.
    pub reason: String,
    /// In a sentence.
    pub message: String,
    observed_generation: u64,
}

impl Condition {
    fn of(object: &Value, name: &str) -> Condition {
        let mut all = object.pointer("/status/conditions").and_then(Value::as_array).into_iter().flatten();
        let found = all.find(|condition| condition.get("type").is_some_and(|found| *found == name));
        found.and_then(|found| Condition::deserialize(found).ok()).unwrap_or_default()
    }
}

impl Namespace {
    /// Makes a namespace whose name begins with `purpose` and occurs nowhere else. It enforces Pod Security "restricted".
    ///
    /// # Errors
    /// When the cluster refuses it.
    pub fn new(prefix: &str) -> Result<Self> {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis();
        let name = format!("e2e-{prefix}-{:x}-{}", now % 0xFFF_FFFF, COUNT.fetch_add(1, Ordering::Relaxed));
        kubectl::run(&["create", "namespace", &name])?;
        let namespace = Namespace { name };
        let restricted = "pod-security.kubernetes.io/enforce=restricted";
        kubectl::run(&["label", "namespace", &namespace.name, restricted])?;
        Ok(namespace)
    }

    /// `kubectl -n <this namespace> …`
    ///
    /// # Errors
    /// When it fails.
    pub fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        kubectl::run(&self.arguments(arguments))
    }

    /// `kubectl -n <this namespace> … -o json`
    ///
    /// # Errors
    /// When it fails.
    pub fn json(&self, arguments: &[&str]) -> Result<Value> {
        kubectl::json(&self.arguments(arguments))
    }

    /// Applies a manifest.
    ///
    /// # Errors
    /// When the API server refuses it: with its message.
    pub fn apply(&self, manifest: &str) -> Result<()> {
        kubectl::run_with_input(&self.arguments(&["apply", "-f", "-"]), manifest).map(drop)
    }

    /// Whether the condition of an object has the status, for the object's present generation.
    ///
    /// # Errors
    /// When the object cannot be read.
    pub fn condition(&self, object: &str, condition: &str, status: &str) -> Result<bool> {
        let object = self.json(&["get", object])?;
        let found = Condition::of(&object, condition);
        let generation = object.pointer("/metadata/generation").and_then(Value::as_u64);
        Ok(found.status == status && Some(found.observed_generation) == generation)
    }

    /// Awaits `Ready=True` for the present generation; says how long it took.
    ///
    /// # Errors
    /// When it takes longer than [`TIMEOUT`].
    pub fn ready(&self, object: &str) -> Result<Duration> {
        self.await_condition(object, "Ready", "True")
    }

    /// Awaits a condition for the present generation; says how long it took.
    ///
    /// # Errors
    /// When it takes longer than [`TIMEOUT`].
    pub fn await_condition(&self, object: &str, condition: &str, status: &str) -> Result<Duration> {
        let description = format!("{object} {condition}={status}");
        wait::until_true(&description, TIMEOUT, || self.condition(object, condition, status))
    }

    /// Awaits what follows Ready by a look of the operator: the count of tenants, and the feature level, which rises in a new group.
    ///
    /// # Errors
    /// When it takes longer than [`TIMEOUT`].
    pub fn await_settled(&self, cluster: &str, tenants: u32) -> Result<Duration> {
        wait::until_true("the level and the tenants in status", TIMEOUT, || {
            let object = self.json(&["get", "kvcluster", cluster])?;
            Ok(object.pointer("/status/shards/0/level") == Some(&4.into()) && object.pointer("/status/tenants") == Some(&tenants.into()))
        })
    }

    /// Sets a Tenant's requests a second, and waits until that is in force.
    ///
    /// # Errors
    /// When it is refused, or takes longer than [`TIMEOUT`].
    pub fn set_rate(&self, tenant: &str, requests: u32) -> Result<()> {
        let tenant = format!("tenant/{tenant}");
        let change = serde_json::json!({ "spec": { "rateLimit": { "requestsPerSecond": requests } } });
        self.patch(&tenant, &change.to_string())?;
        self.ready(&tenant).map(drop)
    }

    /// The members of a KvCluster's first shard that vote: the id of each, by pod.
    ///
    /// # Errors
    /// When the object cannot be read, or names no members.
    pub fn voters(&self, cluster: &str) -> Result<BTreeMap<String, String>> {
        let object = self.json(&["get", "kvcluster", cluster])?;
        let members = object
            .pointer("/status/shards/0/members")
            .and_then(Value::as_array)
            .context("no members")?;
        let text = |member: &Value, field: &str| member.get(field).and_then(Value::as_str).unwrap_or_default().to_owned();
        let voters = members
            .iter()
            .filter(|member| member.get("voter").and_then(Value::as_bool) == Some(true));
        Ok(voters.map(|member| (text(member, "pod"), text(member, "id"))).collect())
    }

    /// The reason of an object's condition, empty where it has none.
    ///
    /// # Errors
    /// When the object cannot be read.
    pub fn reason(&self, object: &str, condition: &str) -> Result<String> {
        Ok(Condition::of(&self.json(&["get", object])?, condition).reason)
    }

    /// Awaits a reason of a condition, of whichever generation, and gives the condition. `limit` is a benchmark limit.
    ///
    /// # Errors
    /// As [`wait::measured`].
    pub fn await_reason(&self, object: &str, condition: &str, reason: &str, limit: Duration) -> Result<Condition> {
        let description = format!("{object} {condition} {reason}");
        let matched = wait::measured(&description, limit, || {
            let found = Condition::of(&self.json(&["get", object])?, condition);
            Ok(Some(found).filter(|found| found.reason == reason))
        })?;
        println!("{description}: {}", matched.message);
        Ok(matched)
    }

    /// Merges a change into an object.
    ///
    /// # Errors
    /// When the API server refuses it: with its message.
    pub fn patch(&self, object: &str, change: &str) -> Result<()> {
        self.kubectl(&["patch", object, "--type=merge", "-p", change]).map(drop)
    }

    /// A field of an object: `.metadata.uid`.
    ///
    /// # Errors
    /// When the object is not there.
    pub fn field(&self, object: &str, field: &str) -> Result<String> {
        self.kubectl(&["get", object, "-o", &format!("jsonpath={{{field}}}")])
    }

    /// A field of all pods with a label, with a space between them.
    ///
    /// # Errors
    /// When they cannot be listed.
    pub fn field_of_pods(&self, label: &str, field: &str) -> Result<String> {
        self.kubectl(&["get", "pods", "-l", label, "-o", &format!("jsonpath={{.items[*]{field}}}")])
    }

    /// The data of a Secret, decoded.
    ///
    /// # Errors
    /// When it is not there or a value is no text.
    pub fn secret(&self, name: &str) -> Result<BTreeMap<String, String>> {
        let template = "go-template={{range $name, $value := .data}}{{$name}}{{\"\\t\"}}{{base64decode $value}}{{\"\\x00\"}}{{end}}";
        let text = self.kubectl(&["get", "secret", name, "-o", template])?;
        text.split('\0')
            .filter(|entry| !entry.is_empty())
            .map(|entry| {
                let (name, value) = entry.split_once('\t').context("a Secret's entry has no value")?;
                Ok((name.to_owned(), value.to_owned()))
            })
            .collect()
    }

    /// The pod that status names as the first shard's primary.
    ///
    /// # Errors
    /// When there is none.
    pub fn primary(&self, cluster: &str) -> Result<String> {
        let primary = self.field(&format!("kvcluster/{cluster}"), ".status.shards[0].primary")?;
        anyhow::ensure!(!primary.is_empty(), "status of {cluster} names no primary");
        Ok(primary)
    }

    /// A field of a pod.
    ///
    /// # Errors
    /// When the pod is not there.
    pub fn pod_field(&self, pod: &str, field: &str) -> Result<String> {
        self.field(&format!("pod/{pod}"), field)
    }

    /// SIGKILL for the process of a pod.
    ///
    /// # Errors
    /// When there is not exactly one such process, or `KVFLEET_E2E_ENGINE` does not say what runs the nodes.
    pub fn kill(&self, pod: &str) -> Result<()> {
        PodProcess::find(&self.name, pod, "kvnode")?.signal("KILL")
    }

    fn arguments<'a>(&'a self, arguments: &[&'a str]) -> Vec<&'a str> {
        let mut all = vec!["--namespace", self.name.as_str()];
        all.extend(arguments);
        all
    }

    /// Prints what a person needs to see why a test failed.
    fn dump(&self) {
        eprintln!("\n===== namespace {} =====", self.name);
        let kinds = "kvclusters,tenants,statefulsets,pods,services,persistentvolumeclaims,configmaps,poddisruptionbudgets";
        let members = "--selector=app.kubernetes.io/name=kvnode";
        for arguments in [
            &["get", kinds, "-o", "wide"][..],
            &["get", "kvclusters,tenants", "-o", "yaml"],
            &["get", "events", "--sort-by=.lastTimestamp"],
            &["logs", members, "--tail=60", "--prefix", "--all-containers"],
            // The last namespace that is named counts.
            &[
                "--namespace",
                "kvfleet-system",
                "logs",
                "deployment/kvfleet",
                "--all-pods",
                "--tail=80",
            ],
        ] {
            match self.kubectl(arguments) {
                Ok(text) => eprintln!("----- kubectl {}\n{text}", arguments.join(" ")),
                Err(error) => eprintln!("----- {error:#}"),
            }
        }
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.dump();
        }
        // A namespace deletes its pods first, and for a minute their controllers would try to make them again. It takes what is refused here.
        let _ = self.kubectl(&["delete", "kvclusters", "--all", "--wait=false"]);
        // The test is over: the namespace may take its time.
        if let Err(error) = kubectl::run(&["delete", "namespace", &self.name, "--wait=false", "--ignore-not-found"]) {
            eprintln!("namespace {} is left over: {error:#}", self.name);
        }
    }
}
