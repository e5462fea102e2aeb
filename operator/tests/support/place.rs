//! A namespace of a real API server without a kubelet, and the operator in this process, working in it alone.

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
use tokio::{sync::oneshot, task::JoinHandle};

const MANAGER: &str = "kvfleet-tests";
pub const PATIENCE: Duration = Duration::from_secs(30);

pub struct Place {
    pub kubernetes: kube::Config,
    pub client: Client,
    pub namespace: String,
    /// How long a test waits for one thing.
    pub patience: Duration,
}

impl Place {
    pub async fn new(prefix: &str) -> Result<Self> {
        let path =
            std::env::var("KVFLEET_TEST_KUBECONFIG").context("KVFLEET_TEST_KUBECONFIG names no kubeconfig: run `make integration`")?;
        let kubernetes = kube::Config::from_custom_kubeconfig(Kubeconfig::read_from(path)?, &KubeConfigOptions::default()).await?;
        let client = Client::try_from(kubernetes.clone())?;
        let definitions: Api<CustomResourceDefinition> = Api::all(client.clone());
        for definition in kvfleet_crds::definition::all() {
            let name = definition.pointer("/metadata/name").and_then(Value::as_str).unwrap().to_owned();
            let parameters = PatchParams::apply(MANAGER).force();
            definitions.patch(&name, &parameters, &Patch::Apply(&definition)).await?;
            let established = await_condition(definitions.clone(), &name, conditions::is_crd_established());
            tokio::time::timeout(PATIENCE, established).await??;
        }
        let namespace: Namespace = serde_json::from_value(json!({ "metadata": { "generateName": format!("{prefix}-") } }))?;
        let created = Api::all(client.clone()).create(&PostParams::default(), &namespace).await?;
        Ok(Place {
            kubernetes,
            client,
            namespace: created.metadata.name.unwrap(),
            patience: PATIENCE,
        })
    }

    pub fn api<K: Object>(&self) -> Api<K> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// The operator, as it is configured here but for a test's own wishes.
    pub fn config(&self) -> Config {
        Config {
            node_image_repository: "example.org/kvnode".to_owned(),
            node_image_tag: "1.0.0".to_owned(),
            node_image_pull_policy: "IfNotPresent".to_owned(),
            node_image_pull_secrets: Vec::new(),
            node_image_architectures: Vec::new(),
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
        }
    }

    /// An operator of this configuration, with the rights of the account that `kubernetes` names.
    pub fn operate_as(&self, kubernetes: kube::Config, config: Config) -> Operator {
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(run(config, kubernetes, async move {
            // Also when the sender is gone: the test is over.
            let _ = stopped.await;
        }));
        Operator { stop, task }
    }

    pub fn operate(&self) -> Operator {
        self.operate_with(self.config())
    }

    pub fn operate_with(&self, config: Config) -> Operator {
        self.operate_as(self.kubernetes.clone(), config)
    }

    pub async fn create<K: Object>(&self, object: Value) -> Result<K> {
        Ok(self.api().create(&PostParams::default(), &serde_json::from_value(object)?).await?)
    }

    /// The KvCluster `prod`, as small as it can be but for what is said of it.
    pub async fn create_cluster(&self, mut spec: Value) -> Result<KvCluster> {
        spec["storage"]["size"] = json!("1Gi");
        self.create(json!({ "metadata": { "name": "prod" }, "spec": spec })).await
    }

    /// The same, once an operator has made what its members need, and waits for them.
    pub async fn forming_cluster(&self, spec: Value) -> Result<KvCluster> {
        self.create_cluster(spec).await?;
        self.until_cluster(ConditionType::PROGRESSING, "Forming", &[]).await
    }

    /// A Tenant of `prod`.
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

    pub async fn edit_status<K: Object>(&self, name: &str, status: Value) -> Result<K> {
        let change = Patch::Merge(json!({ "status": status }));
        Ok(self.api().patch_status(name, &PatchParams::default(), &change).await?)
    }

    pub async fn delete<K: Object>(&self, name: &str) -> Result<()> {
        self.api::<K>().delete(name, &DeleteParams::default()).await?;
        Ok(())
    }

    /// The object, once this holds of it.
    pub async fn until<K>(&self, name: &str, what: &str, holds: impl Fn(Option<&K>) -> bool + Send + Sync) -> Result<Option<K>>
    where
        K: Object + Send + Sync + 'static,
    {
        let reached = Box::pin(await_condition(self.api::<K>(), name, holds));
        match tokio::time::timeout(self.patience, reached).await {
            Ok(found) => Ok(found?),
            Err(_) => {
                let now = self.api::<KvCluster>().get_opt("prod").await?.and_then(|cluster| cluster.status);
                bail!("{name}: not {what}; the KvCluster says {now:#?}")
            }
        }
    }

    /// The object, once its condition has the reason, and its message all the words.
    async fn until_told<K>(&self, name: &str, type_: ConditionType, reason: &str, words: &[&str]) -> Result<K>
    where
        K: Object + Send + Sync + 'static,
    {
        let told = |object: Option<&K>| {
            let object = object.and_then(|object| serde_json::to_value(object).ok()).unwrap_or_default();
            let conditions = object.pointer("/status/conditions").cloned().unwrap_or_default();
            let conditions: Vec<_> = serde_json::from_value(conditions).unwrap_or_default();
            let condition = find(&conditions, type_).filter(|condition| condition.reason == reason);
            condition.is_some_and(|condition| words.iter().all(|word| condition.message.contains(word)))
        };
        let found = self.until(name, &format!("{type_} {reason} {words:?}"), told).await?;
        found.context("it is gone")
    }

    pub async fn until_cluster(&self, type_: ConditionType, reason: &str, words: &[&str]) -> Result<KvCluster> {
        self.until_told("prod", type_, reason, words).await
    }

    pub async fn until_tenant(&self, type_: ConditionType, reason: &str, words: &[&str]) -> Result<Tenant> {
        self.until_told("acme", type_, reason, words).await
    }
}

/// The labels of pods that a StatefulSet makes for `prod`.
pub fn member_labels() -> Value {
    json!({
        "app.kubernetes.io/name": "kvnode", "app.kubernetes.io/instance": "prod", "app.kubernetes.io/managed-by": "kvfleet-operator",
        "kvfleet.dev/shard": "0",
    })
}

/// The labels of their volume claims, which say whose data they hold.
pub fn claim_labels(cluster_id: &str) -> Value {
    let mut labels = member_labels();
    labels["kvfleet.dev/cluster-id"] = json!(cluster_id);
    labels
}

pub struct Operator {
    stop: oneshot::Sender<()>,
    pub task: JoinHandle<Result<(), RunError>>,
}

impl Operator {
    pub async fn stop(self) -> Result<()> {
        drop(self.stop);
        Ok(tokio::time::timeout(PATIENCE, self.task).await???)
    }
}
