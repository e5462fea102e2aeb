//! A bucket for backups, served by versitygw in a namespace of its own, so that it outlives the namespace of the test.

use std::{
    fs::File,
    path::Path,
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::{
    kubectl, manifest,
    namespace::{Namespace, TIMEOUT},
    process::PodProcess,
    wait,
};

/// Selects the pod of a backup agent.
pub const AGENT: &str = "app.kubernetes.io/name=kvbackup,app.kubernetes.io/component=backup";
pub const NAME: &str = "backups";
pub const REGION: &str = "us-east-1";
pub const ACCESS_KEY: &str = "e2e";
pub const SECRET_KEY: &str = "e2e-secret-key";
const IMAGE: &str = "localhost/kvfleet-s3:dev";
const PORT: u16 = 7070;
/// versitygw serves each directory in its root as a bucket, and keeps lock files in the root itself.
const ROOT: &str = "/data";

#[derive(Debug)]
pub struct Bucket {
    namespace: Namespace,
}

impl Bucket {
    /// Starts the server with an empty bucket, and waits until it is ready.
    pub fn start() -> Result<Self> {
        let namespace = Namespace::new("bucket")?;
        namespace.check(|| {
            // Without metadata, the files are the whole bucket, and the file system needs no extended attributes.
            let arguments = format!("--port=:{PORT} --health=/health --keep-alive posix --nometa {ROOT}");
            let container = json!({
                "name": "s3", "image": IMAGE, "imagePullPolicy": "Never", "args": Vec::from_iter(arguments.split(' ')),
                "env": [{ "name": "ROOT_ACCESS_KEY_ID", "value": ACCESS_KEY }, { "name": "ROOT_SECRET_ACCESS_KEY", "value": SECRET_KEY }],
                "startupProbe": { "httpGet": { "path": "/health", "port": PORT }, "periodSeconds": 1, "failureThreshold": 120 },
                "volumeMounts": [{ "name": "root", "mountPath": ROOT }, { "name": "bucket", "mountPath": format!("{ROOT}/{NAME}") }],
                "securityContext": { "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } },
            });
            let pod = json!({
                "automountServiceAccountToken": false, "enableServiceLinks": false, "terminationGracePeriodSeconds": 1,
                "containers": [container], "volumes": [{ "name": "root", "emptyDir": {} }, { "name": "bucket", "emptyDir": {} }],
                "securityContext": { "runAsNonRoot": true, "runAsUser": 65532, "seccompProfile": { "type": "RuntimeDefault" } },
            });
            let labels = json!({ "app.kubernetes.io/name": "versitygw" });
            let service = json!({ "selector": labels, "ports": [{ "port": PORT }] });
            let object =
                |kind, spec| json!({ "apiVersion": "v1", "kind": kind, "metadata": { "name": "s3", "labels": labels }, "spec": spec });
            namespace.apply(&object("Service", service).to_string())?;
            // The pod is rejected until the namespace has its default ServiceAccount.
            namespace.kubectl(&["wait", "--for=create", "serviceaccount/default", "--timeout=120s"])?;
            namespace.apply(&object("Pod", pod).to_string())?;
            namespace.kubectl(&["wait", "pod/s3", "--for=condition=Ready", "--timeout=120s"])
        });
        Ok(Bucket { namespace })
    }

    pub fn endpoint(&self) -> String {
        format!("http://s3.{}.svc:{PORT}", self.namespace.name)
    }

    /// Creates the Secret `s3` in `namespace`, and returns the `repository` of a KvBackup that uses it.
    pub fn repository(&self, namespace: &Namespace) -> Result<Value> {
        let keys = json!({ "AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY });
        namespace.apply(&json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "s3" }, "stringData": keys }).to_string())?;
        Ok(json!({ "s3": { "endpoint": self.endpoint(), "bucket": NAME, "credentialsSecret": "s3" } }))
    }

    /// Creates a KvBackup without drills that has the cluster's name, and waits until it is current.
    pub fn back_up(&self, namespace: &Namespace, cluster: &str) -> Result<()> {
        // In a shared repository, a restore could not tell two clusters with the same tenants from a cluster and its replacement.
        let mut repository = self.repository(namespace)?;
        let s3 = repository
            .get_mut("s3")
            .and_then(Value::as_object_mut)
            .context("no S3 repository")?;
        s3.insert("path".to_owned(), json!(namespace.name));
        let spec = json!({ "clusterRef": { "name": cluster }, "interval": "1s", "repository": repository, "drill": { "every": "0s" } });
        namespace.apply(&manifest::resource("KvBackup", cluster, &spec))?;
        namespace
            .await_condition(&format!("kvbackup/{cluster}"), "Current", "True")
            .map(drop)
    }

    pub fn server(&self) -> Result<PodProcess> {
        PodProcess::find(&self.namespace.name, "s3", "versitygw")
    }

    /// Copies the bucket's files into a tar archive. Nothing may write to the bucket meanwhile.
    pub fn save(&self, archive: &Path) -> Result<()> {
        let status = self.tar(&["-cf", "-", "."])?.stdout(File::create(archive)?).status()?;
        ensure!(status.success(), "the bucket's files cannot be saved");
        Ok(())
    }

    /// Copies the files of an archive of [`Bucket::save`] into the bucket.
    pub fn load(&self, archive: &Path) -> Result<()> {
        let status = self
            .tar(&["-xf", "-", "--strip-components=1"])?
            .stdin(File::open(archive)?)
            .status()?;
        ensure!(status.success(), "the bucket's files cannot be loaded");
        Ok(())
    }

    fn tar(&self, arguments: &[&str]) -> Result<Command> {
        let mut command = kubectl::command(&["--namespace", &self.namespace.name, "exec", "--stdin", "s3", "--", "/bin/tar"])?;
        command
            .arg(format!("--directory={ROOT}/{NAME}"))
            .args(arguments)
            .stdin(Stdio::null());
        Ok(command)
    }
}

/// Waits until the namespace's agent reports a recovery point for every tenant that is later than this call.
pub fn await_recovery_point(namespace: &Namespace) -> Result<()> {
    let start = Instant::now();
    wait::until_true("a recovery point after the last write", TIMEOUT, || {
        // A change of the shards replaces the pod.
        let pod = namespace.field_of_pods(AGENT, ".metadata.name")?;
        let path = format!("/api/v1/namespaces/{}/pods/{pod}:8081/proxy/status", namespace.name);
        let elapsed = start.elapsed().as_millis();
        let status: Value = serde_json::from_str(&kubectl::run(&["get", "--raw", &path])?)?;
        let lag = status.get("lagMs").and_then(Value::as_u64);
        ensure!(lag.is_some_and(|lag| u128::from(lag) < elapsed), "{status}");
        Ok(true)
    })
    .map(drop)
}

/// Returns a time for a KvRestore at which the backup has all earlier writes, and none that follow this call.
pub fn await_recovery_time(namespace: &Namespace) -> Result<String> {
    // The lag of a tenant without a point counts from the time at which the agent first saw it, which may be during the first wait.
    await_recovery_point(namespace)?;
    await_recovery_point(namespace)?;
    // The time has whole seconds, and must lie between the recovery point and the next write.
    thread::sleep(Duration::from_secs(2));
    let time = manifest::now()?;
    thread::sleep(Duration::from_secs(1));
    Ok(time)
}
