//! A temporary namespace per test, with accessors for its objects. Its contents are printed if the test fails.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU32, Ordering},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::Value;

use crate::{kubectl, process::PodProcess, wait};

/// Default wait timeout: enough to schedule, start and form a cluster on a busy two-core machine. Tests check tighter limits themselves.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// A namespace that is deleted on drop.
#[derive(Debug)]
pub struct Namespace {
    pub name: String,
}

/// A status condition. All fields are empty if the object does not have it.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Condition {
    /// `True`, `False` or `Unknown`.
    pub status: String,
    pub reason: String,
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
    /// Creates a namespace with a unique name that contains `prefix`. It enforces the Pod Security level "restricted".
    pub fn new(prefix: &str) -> Result<Self> {
        let namespace = Self::reserve(prefix)?;
        namespace.create()?;
        Ok(namespace)
    }

    /// Chooses a unique name for a namespace that the test creates itself.
    pub fn reserve(prefix: &str) -> Result<Self> {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis();
        let name = format!("e2e-{prefix}-{:x}-{}", now % 0xFFF_FFFF, COUNT.fetch_add(1, Ordering::Relaxed));
        Ok(Namespace { name })
    }

    /// Creates the namespace, if it is reserved or its Kubernetes cluster was replaced.
    pub fn create(&self) -> Result<()> {
        kubectl::run(&["create", "namespace", &self.name])?;
        let restricted = "pod-security.kubernetes.io/enforce=restricted";
        kubectl::run(&["label", "namespace", &self.name, restricted]).map(drop)
    }

    /// Runs `steps`, and returns their result.
    ///
    /// # Panics
    /// Panics on an error, because a namespace prints its contents only during a panic.
    pub fn check<T>(&self, steps: impl FnOnce() -> Result<T>) -> T {
        match steps() {
            Ok(value) => value,
            Err(error) => panic!("in namespace {}: {error:#}", self.name),
        }
    }

    /// Runs `kubectl` in this namespace.
    pub fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        kubectl::run(&self.arguments(arguments))
    }

    /// Runs `kubectl … -o json` in this namespace.
    pub fn json(&self, arguments: &[&str]) -> Result<Value> {
        kubectl::json(&self.arguments(arguments))
    }

    pub fn apply(&self, manifest: &str) -> Result<()> {
        kubectl::run_with_input(&self.arguments(&["apply", "-f", "-"]), manifest).map(drop)
    }

    /// Returns whether the condition has `status` for the object's current generation.
    pub fn condition(&self, object: &str, condition: &str, status: &str) -> Result<bool> {
        let object = self.json(&["get", object])?;
        let found = Condition::of(&object, condition);
        let generation = object.pointer("/metadata/generation").and_then(Value::as_u64);
        Ok(found.status == status && Some(found.observed_generation) == generation)
    }

    /// Waits for `Ready=True` for the current generation, and returns the elapsed time.
    pub fn ready(&self, object: &str) -> Result<Duration> {
        self.await_condition(object, "Ready", "True")
    }

    /// Waits until the KvCluster and its Tenant `acme` are Ready.
    pub fn store_ready(&self, cluster: &str) -> Result<()> {
        self.ready(&format!("kvcluster/{cluster}"))?;
        self.ready("tenant/acme").map(drop)
    }

    /// Waits up to [`TIMEOUT`] for a condition for the current generation, and returns the elapsed time.
    pub fn await_condition(&self, object: &str, condition: &str, status: &str) -> Result<Duration> {
        let description = format!("{object} {condition}={status}");
        wait::until_true(&description, TIMEOUT, || self.condition(object, condition, status))
    }

    /// Waits for the tenant count in status, which changes one reconcile after a Tenant is Ready.
    pub fn await_settled(&self, cluster: &str, tenants: u32) -> Result<Duration> {
        self.await_field(&format!("kvcluster/{cluster}"), ".status.tenants", &tenants.to_string())
    }

    /// Waits until every shard has the highest feature level that its members support. Status then omits `supportedLevel`.
    pub fn await_highest_level(&self, cluster: &str) -> Result<()> {
        wait::until_true("the highest feature level", TIMEOUT, || {
            let object = self.json(&["get", "kvcluster", cluster])?;
            let shards = object.pointer("/status/shards").and_then(Value::as_array).context("no shards")?;
            Ok(shards
                .iter()
                .all(|shard| shard.get("level").is_some() && shard.get("supportedLevel").is_none()))
        })
        .map(drop)
    }

    /// Sets a Tenant's requests per second, and waits until the limit is enforced.
    pub fn set_rate(&self, tenant: &str, requests: u32) -> Result<()> {
        let tenant = format!("tenant/{tenant}");
        let change = serde_json::json!({ "spec": { "rateLimit": { "requestsPerSecond": requests } } });
        self.patch(&tenant, &change.to_string())?;
        self.ready(&tenant).map(drop)
    }

    /// Returns the member ids of the first shard's voters, by pod name.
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

    /// Returns the reason of a condition, or an empty string if the object does not have it.
    pub fn reason(&self, object: &str, condition: &str) -> Result<String> {
        Ok(Condition::of(&self.json(&["get", object])?, condition).reason)
    }

    /// Waits until a condition has `reason`, for any generation, and returns the condition. `limit` is passed to [`wait::measured`].
    pub fn await_reason(&self, object: &str, condition: &str, reason: &str, limit: Duration) -> Result<Condition> {
        let description = format!("{object} {condition} {reason}");
        let matched = wait::measured(&description, limit, || {
            let found = Condition::of(&self.json(&["get", object])?, condition);
            Ok(Some(found).filter(|found| found.reason == reason))
        })?;
        println!("{description}: {}", matched.message);
        Ok(matched)
    }

    /// Applies a JSON merge patch.
    pub fn patch(&self, object: &str, change: &str) -> Result<()> {
        self.kubectl(&["patch", object, "--type=merge", "-p", change]).map(drop)
    }

    /// Returns a field of an object by its JSONPath, such as `.metadata.uid`.
    pub fn field(&self, object: &str, field: &str) -> Result<String> {
        self.kubectl(&["get", object, "-o", &format!("jsonpath={{{field}}}")])
    }

    /// Returns a field of all pods that match `label`, separated by spaces.
    pub fn field_of_pods(&self, label: &str, field: &str) -> Result<String> {
        self.kubectl(&["get", "pods", "-l", label, "-o", &format!("jsonpath={{.items[*]{field}}}")])
    }

    /// Returns the decoded data of a Secret.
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

    /// Returns the pod name of the first shard's primary, according to status.
    pub fn primary(&self, cluster: &str) -> Result<String> {
        let primary = self.field(&format!("kvcluster/{cluster}"), ".status.shards[0].primary")?;
        anyhow::ensure!(!primary.is_empty(), "status of {cluster} names no primary");
        Ok(primary)
    }

    /// Waits until a field of an object has `value`, and returns the elapsed time.
    pub fn await_field(&self, object: &str, field: &str, value: &str) -> Result<Duration> {
        wait::until_true(&format!("{object} {field} is {value}"), TIMEOUT, || {
            Ok(self.field(object, field)? == value)
        })
    }

    pub fn pod_field(&self, pod: &str, field: &str) -> Result<String> {
        self.field(&format!("pod/{pod}"), field)
    }

    /// Sends SIGKILL to the `kvnode` process of a pod. Requires `KVFLEET_E2E_ENGINE`.
    pub fn kill(&self, pod: &str) -> Result<()> {
        PodProcess::find(&self.name, pod, "kvnode")?.signal("KILL")
    }

    fn arguments<'a>(&'a self, arguments: &[&'a str]) -> Vec<&'a str> {
        let mut all = vec!["--namespace", self.name.as_str()];
        all.extend(arguments);
        all
    }

    /// Prints objects, events and logs for diagnosing a failed test.
    fn dump(&self) {
        eprintln!("\n===== namespace {} =====", self.name);
        let kinds = "kvclusters,tenants,statefulsets,deployments,jobs,pods,services,persistentvolumeclaims,configmaps,poddisruptionbudgets";
        let members = "--selector=app.kubernetes.io/name=kvnode";
        let backups = "--selector=app.kubernetes.io/name in (kvbackup,versitygw)";
        for arguments in [
            &["get", kinds, "-o", "wide"][..],
            &["get", "kvclusters,tenants", "-o", "yaml"],
            &["get", "kvbackups,kvrestores", "-o", "yaml"],
            &["get", "events", "--sort-by=.lastTimestamp"],
            &["logs", members, "--tail=60", "--prefix", "--all-containers"],
            &["logs", members, "--tail=10", "--prefix", "--previous", "--ignore-errors"],
            &["describe", "pods", backups],
            &["logs", backups, "--tail=60", "--prefix", "--all-containers", "--ignore-errors"],
            // The last `--namespace` flag wins.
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
        // Namespace deletion removes the pods first, and their controllers would try to recreate them for a minute. An error is harmless,
        // because the namespace deletion removes the clusters too.
        let _ = self.kubectl(&["delete", "kvclusters", "--all", "--wait=false"]);
        // The test is over, so there is no need to wait.
        if let Err(error) = kubectl::run(&["delete", "namespace", &self.name, "--wait=false", "--ignore-not-found"]) {
            eprintln!("cannot delete namespace {}: {error:#}", self.name);
        }
    }
}
