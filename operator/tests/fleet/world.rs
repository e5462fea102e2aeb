//! What is played: scheduler, kubelet, storage and members. It follows the API server directly, never through the proxy.

mod admin;
mod admin_port;
pub mod certificates;
pub mod group;
mod kubelet;
mod release_0_1;
pub mod site;
mod storage;
pub mod truth;

use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, Mutex},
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
use serde_json::Value;

use self::site::{Shared, Site};
use crate::{
    objects::{CLAIM, Json, KINDS, Kind, POD, Rest, plural},
    rig::crash_points::CrashPoints,
};

/// The label of objects that the world does not look at.
pub const FOREIGN: &str = "foreign";

pub struct World {
    rest: Rest,
    crash_points: Arc<CrashPoints>,
    sites: Mutex<HashMap<String, Shared>>,
}

impl World {
    pub fn start(rest: Rest, crash_points: Arc<CrashPoints>) -> Arc<Self> {
        let world = Arc::new(World {
            rest,
            crash_points,
            sites: Mutex::default(),
        });
        for kind in KINDS {
            tokio::spawn(world.clone().follow(kind));
        }
        world
    }

    pub fn site(&self, namespace: &str) -> Shared {
        let mut sites = self.sites.lock().unwrap();
        sites
            .entry(namespace.to_owned())
            .or_insert_with(|| Shared::new(Site::default()))
            .clone()
    }

    async fn follow(self: Arc<Self>, kind: Kind) {
        let (group, version) = kind.version.split_once('/').unwrap_or(("", kind.version));
        let resource = ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk(group, version, kind.name), &plural(kind.name));
        let api: Api<DynamicObject> = Api::all_with(self.rest.0.clone(), &resource);
        let config = watcher::Config::default().labels(&format!("!{FOREIGN}"));
        let mut events = watcher::watcher(api, config).default_backoff().boxed();
        let mut listed = HashSet::new();
        while let Some(event) = events.next().await {
            match event {
                Ok(Event::Apply(object)) => self.there(kind, plain(object)),
                Ok(Event::Delete(object)) => self.gone(kind, &plain(object)),
                Ok(Event::Init) => listed.clear(),
                Ok(Event::InitApply(object)) => {
                    listed.extend(object.metadata.uid.clone());
                    self.there(kind, plain(object));
                }
                Ok(Event::InitDone) => {
                    let sites: Vec<Shared> = self.sites.lock().unwrap().values().cloned().collect();
                    for site in sites {
                        let missed: Vec<Value> = site.borrow().all(kind).filter(|old| !listed.contains(old.uid())).cloned().collect();
                        missed.iter().for_each(|object| self.gone(kind, object));
                    }
                }
                // The watcher tries again.
                Err(_) => {}
            }
        }
    }

    fn there(&self, kind: Kind, object: Value) {
        let shared = self.site(object.text("/metadata/namespace"));
        shared.send_modify(|site| {
            let before = site.get(kind, object.name()).filter(|before| before.uid() == object.uid());
            let (is_new, was_ready) = (before.is_none(), before.is_some_and(Json::is_ready));
            if is_new && kind == POD {
                tokio::spawn(kubelet::run(
                    self.rest.clone(),
                    shared.clone(),
                    self.crash_points.clone(),
                    object.clone(),
                ));
            } else if is_new && kind == CLAIM {
                tokio::spawn(storage::provide(self.rest.clone(), shared.clone(), object.clone()));
            }
            if object.is_deleted() {
                site.deleted(kind, &object);
            } else if object.is_ready() && !was_ready {
                truth::judge_ready(site, kind, &object);
            }
            site.objects.entry(kind).or_default().insert(object.name().to_owned(), object);
        });
    }

    fn gone(&self, kind: Kind, object: &Value) {
        self.site(object.text("/metadata/namespace")).send_modify(|site| {
            site.deleted(kind, object);
            site.objects.entry(kind).or_default().remove(object.name());
        });
    }
}

fn plain(mut object: DynamicObject) -> Value {
    object.metadata.managed_fields = None;
    object.data["metadata"] = serde_json::to_value(object.metadata).unwrap();
    object.data
}
