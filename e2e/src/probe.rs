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

/// The image of the probe. Besides `kvprobe` it has curl and a shell.
pub const IMAGE: &str = "localhost/kvfleet-probe:dev";
/// The directory in which [`Probe::start_with_account`] mounts the Secret, and the ServiceAccount token as `account-token`.
const MOUNT: &str = "/var/run/kvfleet";
/// Without a request, a pod gets almost no CPU on a busy node.
const CPU_REQUEST: &str = "20m";

/// The credential of a request that [`Probe::curl`] sends.
#[derive(Clone, Copy, Debug)]
pub enum Bearer<'a> {
    /// The pod's projected token.
    ServiceAccount,
    Token(&'a str),
}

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
    namespace.store_ready(name)?;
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

    /// Fails if the run has ended by itself.
    pub fn ensure_running(&mut self) -> Result<()> {
        anyhow::ensure!(self.child.try_wait()?.is_none(), "the load run failed: see its error above");
        Ok(())
    }

    /// Ends the run, prints its report, and asserts that it is consistent.
    pub fn verify(mut self) -> Result<load::LoadReport> {
        self.end();
        let report = self.report()?;
        println!("{report:?}");
        report.assert_consistent();
        Ok(report)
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
            None,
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

/// With `projected`, the pod has the ServiceAccount `web` and a volume with these sources.
pub fn start_pod(namespace: &Namespace, name: &str, arguments: &[&str], projected: Option<Value>) -> Result<()> {
    start_pod_with_cpu(namespace, name, arguments, projected, CPU_REQUEST)
}

fn start_pod_with_cpu(namespace: &Namespace, name: &str, arguments: &[&str], projected: Option<Value>, cpu: &str) -> Result<()> {
    let account = projected.as_ref().map(|_| "web");
    let mounts = projected.as_ref().map(|_| json!([{ "name": "kvfleet", "mountPath": MOUNT }]));
    let volumes = projected.map(|sources| json!([{ "name": "kvfleet", "projected": { "sources": sources } }]));
    let container = json!({
        "name": "probe", "image": IMAGE, "imagePullPolicy": "Never", "args": arguments, "volumeMounts": mounts,
        "resources": { "requests": { "cpu": cpu } },
        "securityContext": { "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": { "drop": ["ALL"] } },
    });
    let spec = json!({
        "automountServiceAccountToken": false, "terminationGracePeriodSeconds": 1, "restartPolicy": "Never", "containers": [container],
        "serviceAccountName": account, "volumes": volumes,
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
        Self::start_with_cpu(namespace, CPU_REQUEST)
    }

    /// Like [`Probe::start`], with another CPU request.
    pub fn start_with_cpu(namespace: &'a Namespace, cpu: &str) -> Result<Self> {
        start_pod_with_cpu(namespace, "probe", &["idle"], None, cpu)?;
        Ok(Probe { namespace })
    }

    /// Starts the pod with the ServiceAccount `web`, a projected token for the KvCluster, and the Secret of the Tenant `acme`.
    pub fn start_with_account(namespace: &'a Namespace, cluster: &str) -> Result<Self> {
        namespace.kubectl(&["create", "serviceaccount", "web"])?;
        let token = json!({ "path": "account-token", "audience": format!("kvfleet/{}/{cluster}", namespace.name) });
        let sources = json!([{ "serviceAccountToken": token }, { "secret": { "name": "acme-kv-credentials" } }]);
        start_pod(namespace, "probe", &["idle"], Some(sources))?;
        Ok(Probe { namespace })
    }

    /// Sends a request with curl, which trusts only the mounted CA. The response has no headers. Needs [`Probe::start_with_account`].
    pub fn curl(&self, bearer: Bearer<'_>, method: &str, url: &str, body: &str) -> Result<HttpResponse> {
        let token = match bearer {
            Bearer::ServiceAccount => format!("$(cat {MOUNT}/account-token)"),
            Bearer::Token(token) => token.to_owned(),
        };
        // Only connection errors are retried, because a new Service takes a second or two to reach kube-proxy.
        let script = format!(
            "for _ in 1 2 3 4 5 6 7 8 9 10; do \
             curl -sS --connect-timeout 2 -w '\\n%{{http_code}}' -H \"Authorization: Bearer {token}\" \"$@\" && exit; \
             case $? in 7 | 28) sleep 1 ;; *) break ;; esac; done; exit 1"
        );
        let ca = format!("{MOUNT}/ca.crt");
        let mut arguments = vec!["exec", "probe", "--", "sh", "-c", &script, "sh", "-X", method, url];
        if url.starts_with("https://") {
            arguments.extend(["--cacert", &ca]);
        }
        if !body.is_empty() {
            arguments.extend(["-H", "Content-Type: application/json", "--data-raw", body]);
        }
        let output = self.namespace.kubectl(&arguments)?;
        let (body, status) = output.rsplit_once('\n').context("curl printed no status")?;
        Ok(HttpResponse {
            status: status.parse()?,
            headers: BTreeMap::new(),
            // Each failed attempt has printed the status 000.
            body: body.trim_start_matches("\n000").to_owned(),
        })
    }

    /// Sends a request. `extra` holds additional arguments of `kvprobe http`.
    pub fn http(&self, method: &str, url: &str, extra: &[&str]) -> Result<HttpResponse> {
        let mut arguments = vec!["exec", "probe", "--", "/usr/local/bin/kvprobe", "http", method, url];
        arguments.extend(extra);
        serde_json::from_str(&self.namespace.kubectl(&arguments)?).context("kvprobe printed no response")
    }

    /// Sends a Redis command, and returns its reply in RESP2. Fails if the password is rejected.
    pub fn redis(&self, url: &str, command: &[&str]) -> Result<String> {
        let arguments = [&["exec", "probe", "--", "/usr/local/bin/kvprobe", "redis", url], command].concat();
        let replies = self.namespace.kubectl(&arguments)?;
        let reply = replies.strip_prefix("+OK\r\n").and_then(|rest| rest.strip_suffix("\r\n+OK\r\n"));
        Ok(reply.with_context(|| format!("unexpected replies: {replies:?}"))?.to_owned())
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
        let workers = format!("--workers={workers}");
        let seconds = format!("--seconds={seconds}");
        let Credentials { endpoint, token } = credentials;
        self.start_load(
            &input,
            &[
                "load",
                "--prefix",
                prefix,
                "--endpoint",
                endpoint,
                "--token",
                token,
                &workers,
                &seconds,
            ],
        )
    }

    /// Starts a load run of at most 100 writes per second until [`RunningLoad::end`]. Its keys can be read back even after many minutes.
    pub fn paced_load(&self, Credentials { endpoint, token }: &Credentials) -> Result<RunningLoad> {
        let pace = ["load", "--workers=2", "--delay-ms=20", "--seconds=0"];
        self.start_load(
            "--stdin",
            &[pace, ["--endpoint", endpoint.as_str(), "--token", token.as_str()]].concat(),
        )
    }

    /// Starts REST and Redis load on an empty tenant until [`RunningLoad::end`].
    pub fn mixed_load(&self, tenant: &str, seed: u64) -> Result<RunningLoad> {
        let secret = self.namespace.secret(&format!("{tenant}-kv-credentials"))?;
        let urls = secret.get("endpoint").zip(secret.get("redisUrl"));
        let (endpoint, url) = urls.context("the Secret has no `redisUrl`: set spec.redis.enabled")?;
        self.start_load("--stdin", &["mixed", endpoint, url, &seed.to_string()])
    }

    /// Starts a load run that follows the mounted Secret until [`RunningLoad::end`]. Needs [`Probe::start_with_account`].
    pub fn load_following_secret(&self, prefix: &str) -> Result<RunningLoad> {
        self.start_load("--stdin", &["follow", MOUNT, "--prefix", prefix])
    }

    /// Like [`Probe::load_following_secret`], with the pod's ServiceAccount token.
    pub fn load_as_account(&self, prefix: &str) -> Result<RunningLoad> {
        let token = format!("--token-file={MOUNT}/account-token");
        self.start_load("--stdin", &["follow", MOUNT, "--prefix", prefix, &token])
    }

    fn start_load(&self, input: &str, arguments: &[&str]) -> Result<RunningLoad> {
        let mut command = kubectl::command(&["--namespace", &self.namespace.name, "exec", input, "probe", "--"])?;
        command.arg("/usr/local/bin/kvprobe").args(arguments);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let mut output = BufReader::new(child.stdout.take().context("kubectl has no standard output")?);
        let mut line = String::new();
        output.read_line(&mut line)?;
        anyhow::ensure!(line.trim() == "started", "the load run did not start: {line}");
        Ok(RunningLoad { child, output })
    }
}
