//! Restores a namespace as Velero does: the volumes keep their data, and all objects return without status, uids and owners.

use anyhow::{Context, Result};
use futures::future::try_join_all;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::TestRun;
use crate::{
    objects::{
        BACKUP, CLUSTER, CONFIG_MAP, DEPLOYMENT, JOB, JsonExt, KINDS, NETWORK_POLICY, ObjectKind, PDB, POD, PVC, RESTORE, ROLE_BINDING,
        SECRET, SERVICE, SERVICE_ACCOUNT, STS, TENANT,
    },
    params::wait_timeout,
    simulator::{FOREIGN, state::SimState},
};

const VELERO_ORDER: [ObjectKind; 16] = [
    PVC,
    SERVICE_ACCOUNT,
    SECRET,
    CONFIG_MAP,
    POD,
    DEPLOYMENT,
    JOB,
    BACKUP,
    CLUSTER,
    RESTORE,
    NETWORK_POLICY,
    PDB,
    ROLE_BINDING,
    SERVICE,
    STS,
    TENANT,
];

pub struct SavedObject {
    pub kind: ObjectKind,
    pub object: Value,
}

impl TestRun<'_> {
    /// Deletes every object, and creates it again in Velero's order. Ended pods, completed Jobs and objects that were being deleted do not
    /// return. The operator cannot react to the deletion. It runs during the restore, unless the test has killed it.
    pub async fn restore_namespace(&self) -> Result<()> {
        self.restore_namespace_with(|_| {}).await
    }

    /// Like [`Self::restore_namespace`], but `edit` may first change, drop or reorder the saved objects.
    pub async fn restore_namespace_with(&self, edit: impl FnOnce(&mut Vec<SavedObject>)) -> Result<()> {
        let _turn = self.turn.lock().await;
        let steps = async {
            self.gate.close().await;
            self.state.send_modify(|state| {
                state.is_restoring = true;
                state.is_terminating = true;
                state.are_clients_down = true;
                state.processes.clear();
                state.advance();
            });
            let mut backup = self.list_all().await?;
            self.gate.mark_replaced(backup.iter().map(|saved| saved.object.uid().to_owned()));
            backup.retain(|saved| is_restored(&saved.object));
            edit(&mut backup);
            self.delete_all().await?;
            // A new operator takes over, as in another cluster. A restart at every step would starve the concurrent workflows.
            if self.fleet.operator.pid().is_some() && !self.gate.is_armed() {
                self.fleet.operator.restart();
            }
            self.gate.open();
            let restore = async |saved: &SavedObject| {
                let restored = self.restore_object(saved).await;
                restored.with_context(|| format!("restore {} {}", saved.kind.name, saved.object.name()))
            };
            for objects in backup.chunk_by(|one, other| one.kind == other.kind) {
                try_join_all(objects.iter().map(restore)).await?;
            }
            self.state.send_modify(|state| state.is_restoring = false);
            Ok(())
        };
        let result = timeout(wait_timeout(), Box::pin(steps)).await;
        result.with_context(|| format!("timed out restoring the namespace\n{}", self.diagnostics()))?
    }

    async fn list_all(&self) -> Result<Vec<SavedObject>> {
        let list = async |kind: ObjectKind| {
            let path = kind.path(&self.namespace, "");
            let listed = self.rest.call("GET", path.trim_end_matches('/'), &Value::Null).await?;
            let saved = listed.items("/items").cloned().map(|object| SavedObject { kind, object });
            anyhow::Ok(saved.collect::<Vec<_>>())
        };
        Ok(try_join_all(VELERO_ORDER.map(list)).await?.into_iter().flatten().collect())
    }

    /// Repeats until nothing is left, because the StatefulSet controller may create a pod after its StatefulSet is gone.
    async fn delete_all(&self) -> Result<()> {
        let is_empty = |state: &SimState| KINDS.into_iter().all(|kind| state.all(kind).count() == 0);
        loop {
            let left = self.list_all().await?;
            if left.is_empty() && is_empty(&self.state.borrow()) {
                break;
            }
            let delete = async |SavedObject { kind, object }: &SavedObject| {
                let path = kind.path(&self.namespace, object.name());
                let options = json!({ "gracePeriodSeconds": 0, "propagationPolicy": "Background" });
                ignore_not_found(self.rest.call("DELETE", &path, &options).await)?;
                if object.items("/metadata/finalizers").count() > 0 {
                    ignore_not_found(self.rest.merge(&path, &json!({ "metadata": { "finalizers": null } })).await)?;
                }
                anyhow::Ok(())
            };
            // Controllers go first, so that they stop acting on the rest.
            let (first, rest): (Vec<_>, Vec<_>) = left
                .iter()
                .partition(|saved| [CLUSTER, TENANT, BACKUP, RESTORE, STS].contains(&saved.kind));
            for objects in [first, rest] {
                try_join_all(objects.into_iter().map(delete)).await?;
            }
        }
        self.state.send_modify(|state| {
            state.is_terminating = false;
            // A tenant may be released until its new Tenant has adopted it.
            let tenants = state.groups.values().flat_map(|group| group.tenants.values());
            state.deletable.extend(tenants.map(|stored| stored.text("/config/uid").to_owned()));
        });
        Ok(())
    }

    async fn restore_object(&self, saved: &SavedObject) -> Result<()> {
        let kind = saved.kind;
        let old = &saved.object;
        let may_be_rejected = [ROLE_BINDING, STS].contains(&kind) && old.at("/metadata/labels/kvfleet.dev~1admitted").is_null();
        let created = match self.rest.create(&manifest(saved)).await {
            // The operator has created it already, or will (docs/operations/adoption.md).
            Err(kube::Error::Api(status)) if status.code == 409 && kind != PVC => return Ok(()),
            Err(kube::Error::Api(status)) if may_be_rejected && status.message.contains("ValidatingAdmissionPolicy") => return Ok(()),
            result => result?,
        };
        // Velero restores the field managers of every object. Only these need that: the operator could not remove a key or a port otherwise.
        if [SECRET, CONFIG_MAP, SERVICE].contains(&kind) {
            let managers = json!({ "metadata": { "managedFields": old["metadata"]["managedFields"] } });
            ignore_not_found(self.rest.merge(&kind.path(&self.namespace, old.name()), &managers).await)?;
        }
        self.state.send_modify(|state| {
            if let Some(member) = state.volumes.remove(old.uid()) {
                state.volumes.insert(created.uid().to_owned(), member);
            }
            if kind != TENANT && state.deletable.contains(old.uid()) {
                state.deletable.insert(created.uid().to_owned());
            }
        });
        if KINDS.contains(&kind) && created["metadata"]["labels"][FOREIGN].is_null() {
            let mut changes = self.state.subscribe();
            changes.wait_for(|state| state.observed.contains(created.uid())).await?;
        }
        Ok(())
    }
}

fn is_restored(object: &Value) -> bool {
    let is_ended_pod = object["spec"]["containers"].is_array() && matches!(object.text("/status/phase"), "Succeeded" | "Failed");
    let is_completed_job = object["spec"]["template"].is_object() && object.at("/status/completionTime").is_string();
    !object.is_deleted() && !is_ended_pod && !is_completed_job
}

/// Returns the object with only the fields that a backup tool keeps.
fn manifest(SavedObject { kind, object }: &SavedObject) -> Value {
    let mut object = object.clone();
    object["apiVersion"] = json!(kind.version);
    object["kind"] = json!(kind.name);
    let headless = object["spec"]["clusterIP"] == "None";
    let mut retain = |pointer: &str, is_kept: &dyn Fn(&str) -> bool| {
        if let Some(Value::Object(fields)) = object.pointer_mut(pointer) {
            fields.retain(|field, _| is_kept(field));
        }
    };
    retain("", &|field| field != "status");
    retain("/metadata", &|field| {
        ["name", "namespace", "labels", "annotations", "finalizers"].contains(&field)
    });
    match *kind {
        POD => retain("/spec", &|field| field != "nodeName"),
        SERVICE if !headless => retain("/spec", &|field| !field.starts_with("clusterIP")),
        JOB => {
            retain("/spec", &|field| field != "selector");
            retain("/spec/template/metadata/labels", &|label| !label.ends_with("controller-uid"));
        }
        _ => {}
    }
    // Velero labels every object. Only these need that to be admitted before their owner, and no fixed point has one.
    if [JOB, DEPLOYMENT].contains(kind) {
        object["metadata"]["labels"]["velero.io/restore-name"] = json!("test");
    }
    object
}

fn ignore_not_found(result: kube::Result<Value>) -> kube::Result<()> {
    match result {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
        other => other.map(drop),
    }
}
