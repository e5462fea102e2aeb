//! Deletes a namespace and restores it on its old volumes, as Velero would: without uids, owners and status.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::{kubectl, namespace::Namespace};

/// Velero's default order: its priority list up to `services`, and then the alphabet.
const RESOURCES: &str = "persistentvolumeclaims,serviceaccounts,secrets,configmaps,pods,replicasets,services,controllerrevisions,\
                         deployments,jobs,kvbackups,kvclusters,kvrestores,networkpolicies,poddisruptionbudgets,rolebindings,\
                         statefulsets,tenants";
const JOB_UID_LABELS: &[&str] = &["controller-uid", "batch.kubernetes.io/controller-uid"];

/// The objects of a namespace, as a restore creates them.
#[derive(Debug)]
pub struct NamespaceBackup<'a> {
    namespace: &'a Namespace,
    objects: Vec<Value>,
}

impl<'a> NamespaceBackup<'a> {
    /// Reads the objects. Omits pods that have ended and Jobs that have succeeded, but not Jobs that have failed.
    pub fn take(namespace: &'a Namespace) -> Result<Self> {
        let list = namespace.json(&["get", RESOURCES])?;
        let items = list.get("items").and_then(Value::as_array).context("kubectl printed no list")?;
        let objects = items.iter().filter(|object| !has_ended(object)).cloned().map(as_restored);
        let objects = objects.collect::<Result<_>>()?;
        Ok(NamespaceBackup { namespace, objects })
    }

    /// Returns an object, which the caller may edit before the restore.
    pub fn object(&mut self, kind: &str, name: &str) -> Result<&mut Value> {
        let is_wanted = |object: &&mut Value| text(object, "/kind") == kind && text(object, "/metadata/name") == name;
        self.objects
            .iter_mut()
            .find(is_wanted)
            .with_context(|| format!("the backup has no {kind} {name}"))
    }

    /// Deletes the namespace, and creates it again with the objects. The operator keeps running.
    pub fn restore(&self) -> Result<()> {
        let namespace = self.namespace;
        self.patch_volumes(&json!({ "persistentVolumeReclaimPolicy": "Retain" }))?;
        kubectl::run(&["delete", "namespace", &namespace.name, "--timeout=300s"])?;
        // Each volume stays reserved for the name of its claim.
        self.patch_volumes(&json!({ "claimRef": { "uid": null, "resourceVersion": null } }))?;
        namespace.create()?;

        let list = json!({ "apiVersion": "v1", "kind": "List", "items": self.objects });
        let output = kubectl::try_run(&["create", "-f", "-"], &list.to_string())?;
        let errors = String::from_utf8_lossy(&output.stderr);
        // Controllers create some objects before the restore reaches them.
        let is_harmless = |line: &str| line.contains("(AlreadyExists)") || line.starts_with("Warning:");
        ensure!(errors.lines().all(is_harmless), "the namespace cannot be restored: {errors}");

        for volume in self.volumes() {
            namespace.await_field(&volume, ".status.phase", "Bound")?;
        }
        self.patch_volumes(&json!({ "persistentVolumeReclaimPolicy": "Delete" }))
    }

    fn volumes(&self) -> impl Iterator<Item = String> {
        let names = self
            .objects
            .iter()
            .filter_map(|object| object.pointer("/spec/volumeName")?.as_str());
        names.map(|name| format!("persistentvolume/{name}"))
    }

    fn patch_volumes(&self, spec: &Value) -> Result<()> {
        let change = json!({ "spec": spec }).to_string();
        self.volumes().try_for_each(|volume| self.namespace.patch(&volume, &change))
    }
}

fn has_ended(object: &Value) -> bool {
    let is_complete = match text(object, "/kind") {
        "Pod" => matches!(text(object, "/status/phase"), "Succeeded" | "Failed"),
        "Job" => object.pointer("/status/completionTime").is_some(),
        _ => false,
    };
    is_complete || object.pointer("/metadata/deletionTimestamp").is_some()
}

/// Removes the fields that Kubernetes has assigned, and adds Velero's label.
fn as_restored(mut object: Value) -> Result<Value> {
    remove(&mut object, "", &["status"]);
    match text(&object, "/kind") {
        "PersistentVolumeClaim" => {
            let binding = ["pv.kubernetes.io/bind-completed", "pv.kubernetes.io/bound-by-controller"];
            remove(&mut object, "/metadata/annotations", &binding);
        }
        "Pod" => remove(&mut object, "/spec", &["nodeName", "priority"]),
        "Service" if text(&object, "/spec/clusterIP") != "None" => remove(&mut object, "/spec", &["clusterIP", "clusterIPs"]),
        "Job" => {
            for labels in ["/metadata/labels", "/spec/selector/matchLabels", "/spec/template/metadata/labels"] {
                remove(&mut object, labels, JOB_UID_LABELS);
            }
        }
        _ => {}
    }
    let metadata = object.get_mut("metadata").and_then(Value::as_object_mut).context("no metadata")?;
    metadata.retain(|field, _| ["name", "namespace", "labels", "annotations", "finalizers"].contains(&field.as_str()));
    let labels = metadata.entry("labels").or_insert_with(|| json!({}));
    let labels = labels.as_object_mut().context("invalid labels")?;
    labels.insert("velero.io/restore-name".to_owned(), json!("e2e"));
    Ok(object)
}

fn text<'a>(object: &'a Value, pointer: &str) -> &'a str {
    object.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

fn remove(object: &mut Value, pointer: &str, fields: &[&str]) {
    if let Some(parent) = object.pointer_mut(pointer).and_then(Value::as_object_mut) {
        parent.retain(|field, _| !fields.contains(&field.as_str()));
    }
}
