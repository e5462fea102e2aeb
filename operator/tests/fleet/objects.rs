//! Kubernetes objects as plain JSON, and a minimal API client. The operator's types are avoided so that a bug in them cannot hide itself.

use hyper::Request;
use serde_json::Value;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectKind {
    pub name: &'static str,
    pub version: &'static str,
}

pub const CLUSTER: ObjectKind = ObjectKind::new("kvfleet.dev/v1alpha1", "KvCluster");
pub const TENANT: ObjectKind = ObjectKind::new("kvfleet.dev/v1alpha1", "Tenant");
pub const RESTORE: ObjectKind = ObjectKind::new("kvfleet.dev/v1alpha1", "KvRestore");
pub const BACKUP: ObjectKind = ObjectKind::new("kvfleet.dev/v1alpha1", "KvBackup");
pub const DEPLOYMENT: ObjectKind = ObjectKind::new("apps/v1", "Deployment");
pub const JOB: ObjectKind = ObjectKind::new("batch/v1", "Job");
pub const POD: ObjectKind = ObjectKind::new("v1", "Pod");
pub const PVC: ObjectKind = ObjectKind::new("v1", "PersistentVolumeClaim");
pub const SECRET: ObjectKind = ObjectKind::new("v1", "Secret");
pub const CONFIG_MAP: ObjectKind = ObjectKind::new("v1", "ConfigMap");
pub const SERVICE: ObjectKind = ObjectKind::new("v1", "Service");
pub const SERVICE_ACCOUNT: ObjectKind = ObjectKind::new("v1", "ServiceAccount");
pub const STS: ObjectKind = ObjectKind::new("apps/v1", "StatefulSet");
pub const PDB: ObjectKind = ObjectKind::new("policy/v1", "PodDisruptionBudget");
pub const NETWORK_POLICY: ObjectKind = ObjectKind::new("networking.k8s.io/v1", "NetworkPolicy");
pub const ROLE_BINDING: ObjectKind = ObjectKind::new("rbac.authorization.k8s.io/v1", "RoleBinding");
pub const KINDS: [ObjectKind; 14] = [
    CLUSTER,
    TENANT,
    RESTORE,
    JOB,
    POD,
    PVC,
    SECRET,
    CONFIG_MAP,
    SERVICE,
    SERVICE_ACCOUNT,
    STS,
    PDB,
    NETWORK_POLICY,
    ROLE_BINDING,
];

impl ObjectKind {
    const fn new(version: &'static str, name: &'static str) -> Self {
        ObjectKind { name, version }
    }

    pub fn path(self, namespace: &str, name: &str) -> String {
        format!("{}/{name}", collection_path(self.version, self.name, namespace))
    }
}

pub fn plural(kind: &str) -> String {
    format!("{}s", kind.to_lowercase())
        .replace("policys", "policies")
        .replace("classs", "classes")
}

fn collection_path(version: &str, kind: &str, namespace: &str) -> String {
    let root = if version == "v1" { "api" } else { "apis" };
    match namespace {
        "" => format!("/{root}/{version}/{}", plural(kind)),
        _ => format!("/{root}/{version}/namespaces/{namespace}/{}", plural(kind)),
    }
}

/// Accessors by JSON pointer. A missing value reads as null, empty or 0.
pub trait JsonExt {
    fn at(&self, pointer: &str) -> &Value;

    fn text(&self, pointer: &str) -> &str {
        self.at(pointer).as_str().unwrap_or_default()
    }

    /// Also parses a number in a string, as in ids and labels.
    fn number(&self, pointer: &str) -> u64 {
        self.at(pointer)
            .as_u64()
            .or_else(|| self.text(pointer).parse().ok())
            .unwrap_or_default()
    }

    fn items(&self, pointer: &str) -> std::slice::Iter<'_, Value> {
        self.at(pointer).as_array().map_or(&[][..], Vec::as_slice).iter()
    }

    fn name(&self) -> &str {
        self.text("/metadata/name")
    }

    fn uid(&self) -> &str {
        self.text("/metadata/uid")
    }

    fn generation(&self) -> u64 {
        self.number("/metadata/generation")
    }

    fn is_deleted(&self) -> bool {
        !self.at("/metadata/deletionTimestamp").is_null()
    }

    fn has_reason(&self, reason: &str) -> bool {
        self.items("/status/conditions").any(|condition| condition["reason"] == reason)
    }

    /// Checks `Ready` as `kubectl wait` does: a condition of an earlier generation does not count.
    fn is_ready(&self) -> bool {
        self.items("/status/conditions").any(|condition| {
            condition["type"] == "Ready" && condition["status"] == "True" && condition["observedGeneration"] == self.generation()
        })
    }
}

impl JsonExt for Value {
    fn at(&self, pointer: &str) -> &Value {
        self.pointer(pointer).unwrap_or(&Value::Null)
    }
}

#[derive(Clone)]
pub struct RestClient(pub kube::Client);

impl RestClient {
    pub async fn call(&self, method: &str, path: &str, body: &Value) -> kube::Result<Value> {
        let content_type = if method == "PATCH" {
            "application/merge-patch+json"
        } else {
            "application/json"
        };
        self.send(method, path, content_type, body).await
    }

    async fn send(&self, method: &str, path: &str, content_type: &str, body: &Value) -> kube::Result<Value> {
        let request = Request::builder().method(method).uri(path).header("content-type", content_type);
        let body = if body.is_null() {
            Vec::new()
        } else {
            body.to_string().into_bytes()
        };
        Box::pin(self.0.request(request.body(body).unwrap())).await
    }

    pub async fn create(&self, object: &Value) -> kube::Result<Value> {
        let path = collection_path(object.text("/apiVersion"), object.text("/kind"), object.text("/metadata/namespace"));
        self.call("POST", &format!("{path}?fieldValidation=Strict"), object).await
    }

    pub async fn merge(&self, path: &str, change: &Value) -> kube::Result<Value> {
        self.call("PATCH", &format!("{path}?fieldValidation=Strict"), change).await
    }
}
