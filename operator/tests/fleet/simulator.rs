//! Simulates the scheduler, kubelet, storage and members. It watches the API server directly, never through the proxy.

pub mod access;
mod admin;
mod admin_port;
pub mod certificates;
pub mod group;
mod kubelet;
mod levels;
mod moves;
pub mod readiness;
pub mod state;

use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::StreamExt;
use kube::{
    Api,
    api::{ApiResource, DynamicObject},
    core::GroupVersionKind,
    runtime::{
        WatchStreamExt,
        watcher::{self, Event},
    },
};
use serde_json::{Value, json};

use self::state::{SharedState, SimState};
use crate::{
    harness::crash_points::CrashPoints,
    objects::{JsonExt, KINDS, ObjectKind, POD, PVC, RestClient, SECRET, TENANT, plural},
};

/// Label of objects that the simulator ignores.
pub const FOREIGN: &str = "foreign";

const REQUESTED_SIZE: &str = "/spec/resources/requests/storage";

pub struct Simulator {
    rest: RestClient,
    crash_points: Arc<CrashPoints>,
    namespaces: Mutex<HashMap<String, SharedState>>,
}

impl Simulator {
    pub fn start(rest: RestClient, crash_points: Arc<CrashPoints>) -> Arc<Self> {
        let simulator = Arc::new(Simulator {
            rest,
            crash_points,
            namespaces: Mutex::default(),
        });
        for kind in KINDS {
            tokio::spawn(simulator.clone().watch_kind(kind));
        }
        simulator
    }

    pub fn namespace_state(&self, namespace: &str) -> SharedState {
        let mut namespaces = self.namespaces.lock().unwrap();
        namespaces
            .entry(namespace.to_owned())
            .or_insert_with(|| SharedState::new(SimState::default()))
            .clone()
    }

    async fn watch_kind(self: Arc<Self>, kind: ObjectKind) {
        let (group, version) = kind.version.split_once('/').unwrap_or(("", kind.version));
        let resource = ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk(group, version, kind.name), &plural(kind.name));
        let api: Api<DynamicObject> = Api::all_with(self.rest.0.clone(), &resource);
        let config = watcher::Config::default().labels(&format!("!{FOREIGN}"));
        let mut events = watcher::watcher(api, config).default_backoff().boxed();
        let mut listed = HashSet::new();
        while let Some(event) = events.next().await {
            match event {
                Ok(Event::Apply(object)) => self.on_applied(kind, to_json(object)),
                Ok(Event::Delete(object)) => self.on_deleted(kind, &to_json(object)),
                Ok(Event::Init) => listed.clear(),
                Ok(Event::InitApply(object)) => {
                    listed.extend(object.metadata.uid.clone());
                    self.on_applied(kind, to_json(object));
                }
                Ok(Event::InitDone) => {
                    let namespaces: Vec<SharedState> = self.namespaces.lock().unwrap().values().cloned().collect();
                    for state in namespaces {
                        let missed: Vec<Value> = state
                            .borrow()
                            .all(kind)
                            .filter(|old| !listed.contains(old.uid()))
                            .cloned()
                            .collect();
                        missed.iter().for_each(|object| self.on_deleted(kind, object));
                    }
                }
                // The watcher retries.
                Err(_) => {}
            }
        }
    }

    fn on_applied(&self, kind: ObjectKind, object: Value) {
        let shared = self.namespace_state(object.text("/metadata/namespace"));
        shared.send_modify(|state| {
            let before = state.get(kind, object.name()).filter(|before| before.uid() == object.uid());
            let is_new = before.is_none();
            let was_ready = before.is_some_and(JsonExt::is_ready);
            if kind == TENANT && before.is_some_and(|before| before.has_reason("Ready")) && !object.has_reason("Ready") {
                state.lost_readiness.insert(object.name().to_owned());
            }
            state.observed.insert(object.uid().to_owned());
            if is_new && kind == POD {
                tokio::spawn(kubelet::run(
                    self.rest.clone(),
                    shared.clone(),
                    self.crash_points.clone(),
                    object.clone(),
                ));
            } else if is_new && kind == PVC {
                tokio::spawn(provision(self.rest.clone(), shared.clone(), object.clone()));
            }
            if object.is_deleted() {
                state.on_deleted(kind, &object);
            } else if object.is_ready() && !was_ready && !state.is_terminating {
                readiness::check_ready(state, kind, &object);
            }
            state.objects.entry(kind).or_default().insert(object.name().to_owned(), object);
            if kind == SECRET {
                access::check_tokens(state);
                access::check_clients(state);
            }
        });
    }

    fn on_deleted(&self, kind: ObjectKind, object: &Value) {
        self.namespace_state(object.text("/metadata/namespace")).send_modify(|state| {
            state.on_deleted(kind, object);
            state.objects.entry(kind).or_default().remove(object.name());
        });
    }
}

fn to_json(mut object: DynamicObject) -> Value {
    object.metadata.managed_fields = None;
    object.data["metadata"] = serde_json::to_value(object.metadata).unwrap();
    object.data
}

/// Simulated provisioner and resizer: binds a PVC and gives it the requested size. An expansion to a size in `Ti` never completes, and the
/// StorageClass `broken` provides no volume.
async fn provision(rest: RestClient, shared: SharedState, claim: Value) {
    if claim.text("/spec/storageClassName") == "broken" {
        return;
    }
    let path = format!("{}/status", PVC.path(claim.text("/metadata/namespace"), claim.name()));
    let requested = |state: &SimState| state.current(PVC, &claim).map(|claim| claim.at(REQUESTED_SIZE).clone());
    let mut changes = shared.subscribe();
    let mut handled = Value::Null;
    loop {
        let size = requested(&changes.wait_for(|state| requested(state).as_ref() != Some(&handled)).await.unwrap());
        let Some(size) = size else { return };
        if size.text("").ends_with("Ti") {
            handled = size;
            continue;
        }
        let bound = json!({ "metadata": { "uid": claim.uid() }, "status": { "phase": "Bound", "capacity": { "storage": size } } });
        match rest.merge(&path, &bound).await {
            Ok(_) => handled = size,
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}
