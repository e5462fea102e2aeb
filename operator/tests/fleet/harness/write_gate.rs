//! Stops the operator's writes to one namespace and its members, so that a test can back it up between two steps.
//!
//! A step is a successful write that changes what a backup holds. So a write of status, of an event or of owners is none. Each step counts
//! once per workflow, because the operator repeats some writes after every restore.

use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, Mutex},
};

use anyhow::{Result, ensure};
use serde_json::Value;
use tokio::sync::{RwLock, RwLockReadGuard, watch};

use crate::fixed_point::without_hashes;

/// Fields that a restore drops or changes.
const VOLATILE_FIELDS: [&str; 12] = [
    "clusterGeneration",
    "credentialGeneration",
    "epoch",
    "generation",
    "kvfleet.dev/admitted",
    "kvfleet.dev/applied-hash",
    "kvfleet.dev/role",
    "kvfleet.dev/tls-refresh",
    "managedFields",
    "ownerReferences",
    "resourceVersion",
    "uid",
];

#[derive(Default)]
pub struct WriteGates(Mutex<HashMap<String, Arc<WriteGate>>>);

impl WriteGates {
    pub fn of(&self, namespace: &str) -> Arc<WriteGate> {
        self.0.lock().unwrap().entry(namespace.to_owned()).or_default().clone()
    }
}

#[derive(Default)]
pub struct WriteGate {
    /// The step after which the gate has closed, or `None` while it is open.
    closed_after: watch::Sender<Option<String>>,
    in_flight: RwLock<()>,
    /// The content of the last server-side apply, by target.
    applied: Mutex<HashMap<String, String>>,
    armed: Mutex<Option<Armed>>,
    /// The uids of the objects that restores have replaced.
    replaced: Mutex<HashSet<String>>,
}

struct Armed {
    rng: fastrand::Rng,
    one_in: u64,
    seen: HashSet<String>,
}

impl WriteGate {
    /// Starts a workflow, in which the gate closes after one in `one_in` steps.
    pub fn arm(&self, rng: fastrand::Rng, one_in: u64) {
        let seen = HashSet::new();
        *self.armed.lock().unwrap() = Some(Armed { rng, one_in, seen });
    }

    pub fn is_armed(&self) -> bool {
        self.armed.lock().unwrap().is_some()
    }

    pub fn disarm(&self) {
        *self.armed.lock().unwrap() = None;
    }

    /// Admits a write of the operator. Hold the guard until the write has ended.
    pub async fn enter(&self) -> Result<RwLockReadGuard<'_, ()>> {
        let guard = self.in_flight.read().await;
        ensure!(self.is_open(), "the namespace is being deleted");
        Ok(guard)
    }

    pub fn mark_replaced(&self, uids: impl IntoIterator<Item = String>) {
        self.replaced.lock().unwrap().extend(uids);
    }

    /// Fails a write of a reconcile that began before the restore. In another cluster, that reconcile would not exist.
    pub fn check_owner(&self, body: &[u8]) -> Result<()> {
        let object: Value = serde_json::from_slice(body).unwrap_or_default();
        let owner = object["metadata"]["ownerReferences"][0]["uid"].as_str().unwrap_or_default();
        ensure!(!self.replaced.lock().unwrap().contains(owner), "the owner was replaced");
        Ok(())
    }

    /// Records a successful write, and closes the gate if it is a chosen step.
    pub fn record(&self, target: &str, body: &[u8]) {
        let mut content: Value = serde_json::from_slice(body).unwrap_or_default();
        let has_content = strip_volatile_fields(&mut content);
        let is_patch = target.starts_with("PATCH");
        // A restore itself causes these: the StatefulSet has another field manager, and a RoleBinding precedes its Tenants.
        let is_repair = content["spec"]["$patch"].is_string() || (target.starts_with("DELETE") && target.contains("/rolebindings/"));
        if is_repair || target.ends_with("/status") || target.contains("/events") || (is_patch && !has_content) {
            return;
        }
        // Each restore replaces this certificate, so its content would never repeat.
        if target.ends_with("-transfer-tls") {
            content = Value::Null;
        }
        let step = without_hashes(&format!("{target} {content}"));
        let is_apply = is_patch && content["kind"].is_string();
        if is_apply && self.applied.lock().unwrap().insert(target.to_owned(), step.clone()).as_ref() == Some(&step) {
            return;
        }
        if let Some(armed) = self.armed.lock().unwrap().as_mut()
            && armed.seen.insert(step)
            && armed.rng.u64(..armed.one_in) == 0
        {
            self.closed_after.send_replace(Some(target.to_owned()));
        }
    }

    /// Waits until the gate is closed, and returns the step that closed it.
    pub async fn closed(&self) -> String {
        let mut changes = self.closed_after.subscribe();
        changes.wait_for(Option::is_some).await.unwrap().clone().unwrap()
    }

    /// Closes the gate, and waits for the writes that have passed it.
    pub async fn close(&self) {
        self.closed_after.send_modify(|step| _ = step.get_or_insert_default());
        drop(self.in_flight.write().await);
    }

    pub fn open(&self) {
        self.closed_after.send_replace(None);
    }

    pub fn is_open(&self) -> bool {
        self.closed_after.borrow().is_none()
    }
}

/// Returns whether a value is left.
fn strip_volatile_fields(value: &mut Value) -> bool {
    let Value::Object(fields) = value else { return true };
    fields.retain(|key, field| !VOLATILE_FIELDS.contains(&key.as_str()) && strip_volatile_fields(field));
    !fields.is_empty()
}
