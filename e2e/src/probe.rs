//! A client pod from which tests send requests to the cluster, as an application would.

use std::{
    collections::BTreeMap,
    io::{BufRead, BufReader, Read},
    process::{Child, Stdio},
    time::Duration,
};

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{
    kubectl, load, manifest,
    namespace::{Namespace, TIMEOUT},
    wait,
};

/// A running `kvprobe` pod. It is deleted with its namespace.
#[derive(Debug)]
pub struct Probe<'a> {
    namespace: &'a Namespace,
}

/// Deploys a KvCluster and its Tenant `acme` ([`manifest::store`]) and waits until both are Ready. Returns a probe and the tenant's
/// credentials.
pub fn deploy<'a>(namespace: &'a Namespace, name: &str, replicas: u32, extra: &str) -> Result<(Probe<'a>, Credentials)> {
    let probe = Probe::start(namespace)?;
    namespace.apply(&manifest::store(name, replicas, extra))?;
    namespace.ready(&format!("kvcluster/{name}"))?;
    namespace.ready("tenant/acme")?;
    Ok((probe, Credentials::of(namespace, "acme")?))
}

#[derive(Clone, Debug, Deserialize)]
pub struct HttpResponse {
    pub status: u16,
    /// Header names are in lower case.
    pub headers: BTreeMap<String, String>,
    pub body: String,
}

impl HttpResponse {
    /// The `code` of a problem document.
    pub fn code(&self) -> Option<String> {
        let problem: Value = serde_json::from_str(&self.body).ok()?;
        Some(problem.get("code")?.as_str()?.to_owned())
    }

    /// Asserts that the response has this status and error code.
    #[track_caller]
    pub fn assert_rejected(&self, status: u16, code: &str) {
        assert_eq!((self.status, self.code().as_deref()), (status, Some(code)), "{self:?}");
    }

    pub fn json(&self) -> Result<Value> {
        serde_json::from_str(&self.body).with_context(|| format!("not JSON: {}", self.body))
    }
}

/// The contents of a tenant's credentials Secret.
#[derive(Clone, Debug)]
pub struct Credentials {
    /// The tenant's URL.
    pub endpoint: String,
    pub token: String,
}

impl Credentials {
    /// Reads the Secret `<tenant>-kv-credentials`.
    pub fn of(namespace: &Namespace, tenant: &str) -> Result<Self> {
        let secret = namespace.secret(&format!("{tenant}-kv-credentials"))?;
        let entry = |name: &str| {
            secret
                .get(name)
                .cloned()
                .with_context(|| format!("the credentials of {tenant} have no `{name}`"))
        };
        Ok(Credentials {
            endpoint: entry("endpoint")?,
            token: entry("token")?,
        })
    }

    /// Points the endpoint at another host, such as a pod's address or a forwarded port.
    pub fn with_host(&self, host_and_port: &str) -> Self {
        let path = self
            .endpoint
            .find("/api/")
            .map_or("", |index| self.endpoint.get(index..).unwrap_or(""));
        Credentials {
            endpoint: format!("http://{host_and_port}{path}"),
            token: self.token.clone(),
        }
    }

    /// Points the endpoint at the data port of one pod.
    pub fn at_pod(&self, namespace: &Namespace, pod: &str) -> Result<Self> {
        Ok(self.with_host(&format!("{}:8080", namespace.pod_field(pod, ".status.podIP")?)))
    }
}

/// Value of `seconds` that keeps the load running until [`RunningLoad::end`].
pub const UNTIL_ENDED: u64 = 0;

/// A load run in progress in the probe pod.
#[derive(Debug)]
pub struct RunningLoad {
    child: Child,
    output: BufReader<std::process::ChildStdout>,
}

impl RunningLoad {
    /// Ends a run that was started with [`UNTIL_ENDED`].
    pub fn end(&mut self) {
        self.child.stdin = None;
    }

    /// Waits until the run has ended and all keys are read back.
    pub fn report(mut self) -> Result<load::LoadReport> {
        let mut text = String::new();
        self.output.read_to_string(&mut text)?;
        let status = self.child.wait()?;
        anyhow::ensure!(status.success(), "the load run failed");
        serde_json::from_str(text.trim()).with_context(|| format!("the load run printed no report: {text}"))
    }
}

/// A load run in its own pod. Unlike a [`RunningLoad`], it continues while the API server is down.
#[derive(Debug)]
pub struct DetachedLoad<'a> {
    namespace: &'a Namespace,
}

impl<'a> DetachedLoad<'a> {
    /// Starts the run and returns once writes are being acknowledged.
    pub fn start(namespace: &'a Namespace, Credentials { endpoint, token }: &Credentials, duration: Duration) -> Result<Self> {
        let seconds = format!("--seconds={}", duration.as_secs());
        start_pod(
            namespace,
            "load",
            &["load", "--workers=4", "--endpoint", endpoint, "--token", token, &seconds],
        )?;
        wait::until_true("the load starts", TIMEOUT, || {
            Ok(namespace.kubectl(&["logs", "load"])?.contains("started"))
        })?;
        Ok(DetachedLoad { namespace })
    }

    /// Waits until the run has ended and all keys are read back.
    pub fn report(self) -> Result<load::LoadReport> {
        let text = self.namespace.kubectl(&["logs", "--follow", "load"])?;
        serde_json::from_str(text.lines().last().unwrap_or_default()).with_context(|| format!("the load run printed no report: {text}"))
    }
}

fn start_pod(namespace: &Namespace, name: &str, arguments: &[&str]) -> Result<()> {
    let container = json!({
        "name": "probe", "image": "localhost/kvfleet-probe:dev", "imagePullPolicy": "Never", "args": arguments,
        "securityContext": { "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": { "drop": ["ALL"] } },
    });
    let spec = json!({
        "automountServiceAccountToken": false, "terminationGracePeriodSeconds": 1, "restartPolicy": "Never", "containers": [container],
        "securityContext": { "runAsNonRoot": true, "runAsUser": 65532, "seccompProfile": { "type": "RuntimeDefault" } },
    });
    namespace.apply(&json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name }, "spec": spec }).to_string())?;
    namespace
        .kubectl(&["wait", "pod", name, "--for=condition=Ready", "--timeout=120s"])
        .map(drop)
}

impl<'a> Probe<'a> {
    /// Starts the pod and waits until it is ready.
    pub fn start(namespace: &'a Namespace) -> Result<Self> {
        start_pod(namespace, "probe", &["idle"])?;
        Ok(Probe { namespace })
    }

    /// Sends a request. `extra` holds additional arguments of `kvprobe http`.
    pub fn http(&self, method: &str, url: &str, extra: &[&str]) -> Result<HttpResponse> {
        let mut arguments = vec!["exec", "probe", "--", "/usr/local/bin/kvprobe", "http", method, url];
        arguments.extend(extra);
        serde_json::from_str(&self.namespace.kubectl(&arguments)?).context("kvprobe printed no response")
    }

    /// Sends an authenticated request for a key.
    pub fn key(&self, credentials: &Credentials, method: &str, key: &str, extra: &[&str]) -> Result<HttpResponse> {
        self.tenant(credentials, method, &format!("keys/{key}"), extra)
    }

    /// Sends an authenticated request for a path under the tenant's URL.
    pub fn tenant(&self, credentials: &Credentials, method: &str, path: &str, extra: &[&str]) -> Result<HttpResponse> {
        let authorization = format!("Authorization: Bearer {}", credentials.token);
        let mut all = vec!["-H", authorization.as_str()];
        all.extend(extra);
        self.http(method, &format!("{}/{path}", credentials.endpoint), &all)
    }

    /// Starts a load run and returns once writes are being acknowledged.
    pub fn load(&self, credentials: &Credentials, prefix: &str, workers: u32, seconds: u64) -> Result<RunningLoad> {
        let input = format!("--stdin={}", seconds == UNTIL_ENDED);
        let (workers, seconds) = (workers.to_string(), seconds.to_string());
        let mut command = kubectl::command(&["--namespace", &self.namespace.name, "exec", &input, "probe", "--"])?;
        command
            .args(["/usr/local/bin/kvprobe", "load", "--prefix", prefix])
            .args(["--endpoint", &credentials.endpoint, "--token", &credentials.token])
            .args(["--workers", &workers, "--seconds", &seconds]);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let mut output = BufReader::new(child.stdout.take().context("kubectl has no standard output")?);
        let mut line = String::new();
        output.read_line(&mut line)?;
        anyhow::ensure!(line.trim() == "started", "the load run did not start: {line}");
        Ok(RunningLoad { child, output })
    }
}
