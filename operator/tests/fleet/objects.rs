//! Kubernetes objects as JSON, and calls of the API server. Not the operator's types: a mistake in those must not hide itself.

use hyper::Request;
use serde_json::Value;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Kind {
    pub name: &'static str,
    pub version: &'static str,
}

pub const CLUSTER: Kind = Kind::new("kvfleet.dev/v1alpha1", "KvCluster");
pub const TENANT: Kind = Kind::new("kvfleet.dev/v1alpha1", "Tenant");
pub const POD: Kind = Kind::new("v1", "Pod");
pub const CLAIM: Kind = Kind::new("v1", "PersistentVolumeClaim");
pub const SECRET: Kind = Kind::new("v1", "Secret");
pub const CONFIG_MAP: Kind = Kind::new("v1", "ConfigMap");
pub const SERVICE: Kind = Kind::new("v1", "Service");
pub const ACCOUNT: Kind = Kind::new("v1", "ServiceAccount");
pub const SET: Kind = Kind::new("apps/v1", "StatefulSet");
pub const BUDGET: Kind = Kind::new("policy/v1", "PodDisruptionBudget");
pub const POLICY: Kind = Kind::new("networking.k8s.io/v1", "NetworkPolicy");
pub const BINDING: Kind = Kind::new("rbac.authorization.k8s.io/v1", "RoleBinding");
pub const KINDS: [Kind; 12] = [
    CLUSTER, TENANT, POD, CLAIM, SECRET, CONFIG_MAP, SERVICE, ACCOUNT, SET, BUDGET, POLICY, BINDING,
];

impl Kind {
    const fn new(version: &'static str, name: &'static str) -> Self {
        Kind { name, version }
    }

    pub fn path(self, namespace: &str, name: &str) -> String {
        format!("{}/{name}", collection(self.version, self.name, namespace))
    }
}

pub fn plural(kind: &str) -> String {
    format!("{}s", kind.to_lowercase())
        .replace("policys", "policies")
        .replace("classs", "classes")
}

fn collection(version: &str, kind: &str, namespace: &str) -> String {
    let root = if version == "v1" { "api" } else { "apis" };
    match namespace {
        "" => format!("/{root}/{version}/{}", plural(kind)),
        _ => format!("/{root}/{version}/namespaces/{namespace}/{}", plural(kind)),
    }
}

/// Reads by JSON pointer. What is missing is null, empty or 0.
pub trait Json {
    fn at(&self, pointer: &str) -> &Value;

    fn text(&self, pointer: &str) -> &str {
        self.at(pointer).as_str().unwrap_or_default()
    }

    /// Also one in a string, as ids and labels have it.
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

    /// As `kubectl wait` reads it: a condition of an earlier generation does not count.
    fn is_ready(&self) -> bool {
        self.items("/status/conditions").any(|condition| {
            condition["type"] == "Ready" && condition["status"] == "True" && condition["observedGeneration"] == self.generation()
        })
    }
}

impl Json for Value {
    fn at(&self, pointer: &str) -> &Value {
        self.pointer(pointer).unwrap_or(&Value::Null)
    }
}

#[derive(Clone)]
pub struct Rest(pub kube::Client);

impl Rest {
    pub async fn call(&self, method: &str, path: &str, body: &Value) -> kube::Result<Value> {
        let media = if method == "PATCH" {
            "application/merge-patch+json"
        } else {
            "application/json"
        };
        self.send(method, path, media, body).await
    }

    /// A server-side apply under the operator's field manager.
    pub async fn apply_as_operator(&self, path: &str, object: &Value) -> kube::Result<Value> {
        let path = format!("{path}?fieldManager=kvfleet-operator&force=true");
        self.send("PATCH", &path, "application/apply-patch+yaml", object).await
    }

    async fn send(&self, method: &str, path: &str, media: &str, body: &Value) -> kube::Result<Value> {
        let request = Request::builder().method(method).uri(path).header("content-type", media);
        let body = if body.is_null() {
            Vec::new()
        } else {
            body.to_string().into_bytes()
        };
        Box::pin(self.0.request(request.body(body).unwrap())).await
    }

    pub async fn create(&self, object: &Value) -> kube::Result<Value> {
        let path = collection(object.text("/apiVersion"), object.text("/kind"), object.text("/metadata/namespace"));
        self.call("POST", &format!("{path}?fieldValidation=Strict"), object).await
    }

    pub async fn merge(&self, path: &str, change: &Value) -> kube::Result<Value> {
        self.call("PATCH", &format!("{path}?fieldValidation=Strict"), change).await
    }
}
