//! Test environment: a fresh namespace on a real API server without a kubelet, and an in-process operator that watches only that namespace.

#![allow(dead_code, reason = "each test program uses a part of it")]

use std::time::Duration;

use anyhow::{Context, Result, bail};
use k8s_openapi::{
    api::core::v1::{Namespace, PersistentVolumeClaim},
    apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition,
};
use kube::{
    Api, Client,
    api::{DeleteParams, Patch, PatchParams, PostParams},
    config::{KubeConfigOptions, Kubeconfig},
    runtime::wait::{await_condition, conditions},
};
use kvfleet_crds::{
    KvCluster, Tenant,
    conditions::{ConditionType, find},
};
use kvfleet_operator::{RunError, config::Config, run, runtime::apply::Object};
use serde_json::{Value, json};
use tokio::{
    sync::{Mutex, oneshot},
    task::JoinHandle,
};

const FIELD_MANAGER: &str = "kvfleet-tests";
pub const TIMEOUT: Duration = Duration::from_secs(30);

pub struct TestEnv {
    pub kube_config: kube::Config,
    pub client: Client,
    pub namespace: String,
    /// Timeout of each wait.
    pub timeout: Duration,
}

/// Applying the CRDs takes the API server seconds of CPU, so a process does it once. A test that changes them resets this.
pub static ARE_CRDS_CURRENT: Mutex<bool> = Mutex::const_new(false);

async fn apply_crds(client: &Client) -> Result<()> {
    let mut are_current = ARE_CRDS_CURRENT.lock().await;
    if *are_current {
        return Ok(());
    }
    let crds: Api<CustomResourceDefinition> = Api::all(client.clone());
    for crd in kvfleet_crds::definition::all() {
        let name = crd.pointer("/metadata/name").and_then(Value::as_str).unwrap().to_owned();
        let parameters = PatchParams::apply(FIELD_MANAGER).force();
        crds.patch(&name, &parameters, &Patch::Apply(&crd)).await?;
        let established = await_condition(crds.clone(), &name, conditions::is_crd_established());
        tokio::time::timeout(TIMEOUT, established).await??;
    }
    *are_current = true;
    Ok(())
}

impl TestEnv {
    pub async fn new(prefix: &str) -> Result<Self> {
        let path = std::env::var("KVFLEET_TEST_KUBECONFIG").context("KVFLEET_TEST_KUBECONFIG is not set: run `make integration`")?;
        let kube_config = kube::Config::from_custom_kubeconfig(Kubeconfig::read_from(path)?, &KubeConfigOptions::default()).await?;
        let client = Client::try_from(kube_config.clone())?;
        apply_crds(&client).await?;
        let namespace: Namespace = serde_json::from_value(json!({ "metadata": { "generateName": format!("{prefix}-") } }))?;
        let created = Api::all(client.clone()).create(&PostParams::default(), &namespace).await?;
        Ok(TestEnv {
            kube_config,
            client,
            namespace: created.metadata.name.unwrap(),
            timeout: TIMEOUT,
        })
    }

    pub async fn with_operator(prefix: &str) -> Result<(Self, OperatorHandle)> {
        let env = TestEnv::new(prefix).await?;
        let operator = env.start_operator();
        Ok((env, operator))
    }

    pub fn api<K: Object>(&self) -> Api<K> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// Returns the default operator configuration for this namespace.
    pub fn config(&self) -> Config {
        Config {
            node_image_repository: "example.org/kvnode".to_owned(),
            node_image_tag: "1.0.0".to_owned(),
            node_image_pull_policy: "IfNotPresent".to_owned(),
            node_image_pull_secrets: Vec::new(),
            node_image_architectures: Vec::new(),
            node_priority_class: None,
            backup_image: Some("example.org/kvbackup:1.0.0".to_owned()),
            namespace: self.namespace.clone(),
            service_account: "kvfleet".to_owned(),
            pod_name: "one".to_owned(),
            lease_name: "kvfleet".to_owned(),
            watch_namespaces: vec![self.namespace.clone()],
            health_listen: ([127, 0, 0, 1], 0).into(),
            metrics_listen: ([127, 0, 0, 1], 0).into(),
            tenant_metrics: true,
            lease_duration: Duration::from_secs(12),
            max_concurrent_reconciles: 64,
            oidc_allowed_hosts: Vec::new(),
        }
    }

    /// Starts an operator that authenticates with `kube_config`.
    pub fn start_operator_as(&self, kube_config: kube::Config, config: Config) -> OperatorHandle {
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(run(config, kube_config, async move {
            // Dropping the sender also stops the operator, so it ends with the test.
            let _ = stopped.await;
        }));
        OperatorHandle { stop, task }
    }

    pub fn start_operator(&self) -> OperatorHandle {
        self.start_operator_with(self.config())
    }

    pub fn start_operator_with(&self, config: Config) -> OperatorHandle {
        self.start_operator_as(self.kube_config.clone(), config)
    }

    pub async fn create<K: Object>(&self, object: Value) -> Result<K> {
        Ok(self.api().create(&PostParams::default(), &serde_json::from_value(object)?).await?)
    }

    /// Creates the KvCluster `prod` from `spec`, with 1Gi of storage.
    pub async fn create_cluster(&self, mut spec: Value) -> Result<KvCluster> {
        spec["storage"]["size"] = json!("1Gi");
        self.create(json!({ "metadata": { "name": "prod" }, "spec": spec })).await
    }

    /// Creates the KvCluster `prod`, and waits until the operator has created its objects and reports `Forming`.
    pub async fn create_forming_cluster(&self, spec: Value) -> Result<KvCluster> {
        self.create_cluster(spec).await?;
        self.wait_for_cluster(ConditionType::PROGRESSING, "Forming", &[]).await
    }

    /// Creates a Tenant of the KvCluster `prod`.
    pub async fn create_tenant(&self, name: &str, finalizers: &[&str], mut spec: Value) -> Result<Tenant> {
        spec["clusterRef"] = json!({ "name": "prod" });
        let metadata = json!({ "name": name, "finalizers": finalizers });
        self.create(json!({ "metadata": metadata, "spec": spec })).await
    }

    pub async fn create_claim(&self, name: &str, labels: Value) -> Result<PersistentVolumeClaim> {
        let spec = json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } });
        self.create(json!({ "metadata": { "name": name, "labels": labels }, "spec": spec }))
            .await
    }

    pub async fn edit<K: Object>(&self, name: &str, change: Value) -> Result<K> {
        Ok(self.api().patch(name, &PatchParams::default(), &Patch::Merge(change)).await?)
    }

    pub async fn edit_cluster(&self, spec: Value) -> Result<KvCluster> {
        self.edit("prod", json!({ "spec": spec })).await
    }

    pub async fn edit_status<K: Object>(&self, name: &str, status: Value) -> Result<K> {
        let change = Patch::Merge(json!({ "status": status }));
        Ok(self.api().patch_status(name, &PatchParams::default(), &change).await?)
    }

    pub async fn delete<K: Object>(&self, name: &str) -> Result<()> {
        self.api::<K>().delete(name, &DeleteParams::default()).await?;
        Ok(())
    }

    /// Waits until the object satisfies `predicate`, and returns it.
    pub async fn wait_for<K>(
        &self,
        name: &str,
        description: &str,
        predicate: impl Fn(Option<&K>) -> bool + Send + Sync,
    ) -> Result<Option<K>>
    where
        K: Object + Send + Sync + 'static,
    {
        let wait = Box::pin(await_condition(self.api::<K>(), name, predicate));
        match tokio::time::timeout(self.timeout, wait).await {
            Ok(object) => Ok(object?),
            Err(_) => {
                let status = self.api::<KvCluster>().get_opt("prod").await?.and_then(|cluster| cluster.status);
                bail!("timed out waiting for {name} ({description}); KvCluster status: {status:#?}")
            }
        }
    }

    pub async fn wait_for_deletion<K: Object + Send + Sync + 'static>(&self, name: &str) -> Result<()> {
        self.wait_for::<K>(name, "deleted", |object| object.is_none()).await.map(drop)
    }

    /// Waits until the condition has `reason` and its message contains all `fragments`. Returns the object.
    pub async fn wait_for_condition<K>(&self, name: &str, type_: ConditionType, reason: &str, fragments: &[&str]) -> Result<K>
    where
        K: Object + Send + Sync + 'static,
    {
        let has_condition = |object: Option<&K>| {
            let object = object.and_then(|object| serde_json::to_value(object).ok()).unwrap_or_default();
            let conditions = object.pointer("/status/conditions").cloned().unwrap_or_default();
            let conditions: Vec<_> = serde_json::from_value(conditions).unwrap_or_default();
            let condition = find(&conditions, type_).filter(|condition| condition.reason == reason);
            condition.is_some_and(|condition| fragments.iter().all(|word| condition.message.contains(word)))
        };
        let matched = self
            .wait_for(name, &format!("{type_} {reason} {fragments:?}"), has_condition)
            .await?;
        matched.context("the object was deleted")
    }

    pub async fn wait_for_cluster(&self, type_: ConditionType, reason: &str, fragments: &[&str]) -> Result<KvCluster> {
        self.wait_for_condition("prod", type_, reason, fragments).await
    }

    pub async fn wait_for_tenant(&self, type_: ConditionType, reason: &str, fragments: &[&str]) -> Result<Tenant> {
        self.wait_for_condition("acme", type_, reason, fragments).await
    }
}

/// Returns the labels that the StatefulSet gives the pods of `prod`.
pub fn member_labels() -> Value {
    json!({
        "app.kubernetes.io/name": "kvnode", "app.kubernetes.io/instance": "prod", "app.kubernetes.io/managed-by": "kvfleet-operator",
        "kvfleet.dev/shard": "0",
    })
}

/// Returns the labels of the PVCs of `prod`. The cluster id identifies the data on the volume.
pub fn claim_labels(cluster_id: &str) -> Value {
    let mut labels = member_labels();
    labels["kvfleet.dev/cluster-id"] = json!(cluster_id);
    labels
}

pub struct OperatorHandle {
    stop: oneshot::Sender<()>,
    pub task: JoinHandle<Result<(), RunError>>,
}

impl OperatorHandle {
    pub async fn stop(self) -> Result<()> {
        drop(self.stop);
        Ok(tokio::time::timeout(TIMEOUT, self.task).await???)
    }
}
