//! A real API server and controller manager, with the chart's CRDs, RBAC objects and admission policies, three Nodes and a StorageClass.

use std::{
    path::PathBuf,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use kube::config::{KubeConfigOptions, Kubeconfig};
use serde::Deserialize;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::objects::{JsonExt, RestClient, SERVICE_ACCOUNT};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
pub const NAMESPACE: &str = "kvfleet-system";
pub const NODE_COUNT: u64 = 3;
/// The name of the Helm release and of the operator's ServiceAccount.
pub const RELEASE: &str = "kvfleet";

pub struct ControlPlane {
    pub rest: RestClient,
    dir: WorkDir,
}

struct WorkDir(TempDir);

impl WorkDir {
    fn script(&self, action: &str) -> Result<String> {
        output(
            Command::new(format!("{ROOT}/dev/cluster/api-server"))
                .arg(action)
                .arg(self.0.path()),
        )
    }
}

impl Drop for WorkDir {
    fn drop(&mut self) {
        if let Err(error) = self.script("down") {
            eprintln!("the control plane may still be running: {error:#}");
        }
    }
}

impl ControlPlane {
    pub async fn start() -> Result<Self> {
        let dir = WorkDir(TempDir::new()?);
        dir.script("up")?;
        let rest = RestClient(client(dir.0.path().join("kubeconfig")).await?);
        for crd in kvfleet_crds::definition::all() {
            rest.create(&crd).await?;
        }
        install_chart(&rest).await?;
        create_nodes_and_storage_class(&rest).await?;
        let start = Instant::now();
        for plural in ["kvclusters", "tenants"] {
            while let Err(error) = rest
                .call("GET", &format!("/apis/kvfleet.dev/v1alpha1/{plural}"), &Value::Null)
                .await
            {
                ensure!(start.elapsed() < Duration::from_secs(60), "{plural} are not served: {error}");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        dir.script("control")?;
        Ok(ControlPlane { rest, dir })
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.dir.0.path().join(name)
    }

    /// Writes a kubeconfig for the operator's ServiceAccount that points to `proxy`, or else to the API server.
    pub async fn kubeconfig(&self, proxy: Option<&str>) -> Result<PathBuf> {
        let mut config: Value = serde_yaml::from_str(&std::fs::read_to_string(self.file("kubeconfig"))?)?;
        let path = format!("{}/token", SERVICE_ACCOUNT.path(NAMESPACE, RELEASE));
        let token = self
            .rest
            .call("POST", &path, &json!({ "spec": { "expirationSeconds": 86_400 } }))
            .await?;
        config["users"][0]["user"]["token"] = token["status"]["token"].clone();
        if let Some(proxy) = proxy {
            config["clusters"][0]["cluster"]["server"] = json!(proxy);
        }
        let file = self.file(if proxy.is_some() { "proxied.json" } else { "direct.json" });
        std::fs::write(&file, config.to_string())?;
        Ok(file)
    }

    /// Returns the operator's writes in the audit log at or after `since` (RFC 3339), except those to its Lease.
    pub fn writes_since(&self, since: &str) -> Result<Vec<String>> {
        let user = format!("system:serviceaccount:{NAMESPACE}:{RELEASE}");
        let log = std::fs::read_to_string(self.file("audit.log"))?;
        let operator_lines = log.lines().rev().filter(|line| line.contains(&user) && !line.contains("/leases"));
        let entries = operator_lines.filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let recent = entries.take_while(|entry| entry.text("/stageTimestamp") >= since);
        Ok(recent
            .map(|entry| format!("{} {}", entry.text("/verb"), entry.text("/requestURI")))
            .collect())
    }
}

/// Creates a client without automatic retries, because the proxy must pass a rejected eviction on to the operator.
pub async fn client(kubeconfig: PathBuf) -> Result<kube::Client> {
    let mut config = kube::Config::from_custom_kubeconfig(Kubeconfig::read_from(kubeconfig)?, &KubeConfigOptions::default()).await?;
    config.default_retry = false;
    Ok(config.try_into()?)
}

async fn install_chart(rest: &RestClient) -> Result<()> {
    rest.create(&json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": NAMESPACE } }))
        .await?;
    let mut helm = Command::new("helm");
    helm.args(["template", RELEASE, &format!("{ROOT}/charts/kvfleet"), "--no-hooks"]);
    let rendered = output(helm.args(["--namespace", NAMESPACE, "--set", "crds.install=false"]))?;
    let objects: Vec<_> = serde_yaml::Deserializer::from_str(&rendered)
        .map(Value::deserialize)
        .collect::<Result<_, _>>()?;
    for object in objects {
        if ["Role", "AdmissionPolicy", "ServiceAccount"]
            .iter()
            .any(|kind| object.text("/kind").contains(kind))
        {
            rest.create(&object)
                .await
                .with_context(|| format!("{} {}", object["kind"], object.name()))?;
        }
    }
    Ok(())
}

async fn create_nodes_and_storage_class(rest: &RestClient) -> Result<()> {
    for number in 0..NODE_COUNT {
        let node = json!({
            "apiVersion": "v1", "kind": "Node", "metadata": { "name": format!("node-{number}") },
            "status": { "conditions": [{ "type": "Ready", "status": "True" }] },
        });
        rest.create(&node).await?;
        // Admission taints a new Node as not ready.
        rest.merge(&format!("/api/v1/nodes/{}", node.name()), &json!({ "spec": { "taints": null } }))
            .await?;
    }
    let class = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "example.org/simulated", "allowVolumeExpansion": true,
        "metadata": { "name": "simulated", "annotations": { "storageclass.kubernetes.io/is-default-class": "true" } },
    });
    rest.create(&class).await?;
    Ok(())
}

fn output(command: &mut Command) -> Result<String> {
    let output = command
        .output()
        .with_context(|| format!("{command:?} cannot be started: run `make integration`"))?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}
