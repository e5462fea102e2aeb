//! Handles custom resources that this operator cannot deserialize, such as one with a value that only a newer version knows.
//!
//! An unreadable object is left out of the cache, and its status reports `InvalidSpec`. Other objects are unaffected. The operator does not
//! act on it or on the objects that it owns. Namespace consent needs no spec, so `tenant::cleanup::orphan` still enforces it.

use std::{borrow::Cow, collections::HashMap, fmt::Debug, sync::Arc, time::Duration};

use futures::{FutureExt, TryStreamExt};
use k8s_openapi::{
    apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta, Time},
    jiff::Timestamp,
};
use kube::{
    Api, Client, Resource,
    api::{Patch, PatchParams},
    core::{NamespaceResourceScope, Request},
    runtime::watcher::{self, Event},
};
use kvfleet_crds::{
    conditions::{ConditionType, Observation, Reason, transition},
    names::MANAGER,
};
use serde::{Deserialize, Deserializer, de::DeserializeOwned};
use serde_json::{Value, json};

use super::{
    store::Storable,
    typed::{Presence, TypedCache, WatchItem, WatchTask, from_events},
    watch,
};
use crate::{
    error::chain,
    runtime::{
        key::{Key, key},
        locked::Locked,
    },
};

/// Interval between status writes. A patch stays pending until the watch shows its result.
const PATCH_INTERVAL: Duration = Duration::from_secs(2);
/// A serde error quotes the value, which can be of any length.
const MAX_PROBLEM_CHARS: usize = 300;

/// An object, or the reason why it cannot be deserialized. Unlike kube's `DeserializeGuard`, it names the field and preserves the status,
/// which records how the group was formed.
#[derive(Clone, Debug)]
struct Parsed<K>(Result<K, Box<Unreadable>>);

#[derive(Clone, Debug)]
struct Unreadable {
    metadata: ObjectMeta,
    /// The status patch, or `None` if the status already reports the error.
    patch: Option<Value>,
}

/// Like [`super::typed::open_cache`], but skips and reports unreadable objects.
pub fn open_tolerant<K>(
    api: Api<K>,
    config: watcher::Config,
    trim: fn(&mut K),
    watches: &mut Vec<WatchTask>,
    notify: impl Fn(&K, Presence) + Send + 'static,
) -> TypedCache<K>
where
    K: Storable<Scope = NamespaceResourceScope>,
{
    let client = api.clone().into_client();
    let api: Api<Parsed<K>> = match api.namespace() {
        Some(namespace) => Api::namespaced(client.clone(), namespace),
        None => Api::all(client.clone()),
    };
    let pending = Arc::new(PendingPatches::default());
    watches.push(write_statuses(client, K::url_path, pending.clone()).boxed());
    let events = watch::events(api, config).map_ok(move |event| classify(event, &mut pending.lock()));
    from_events(events, trim, watches, notify)
}

type PendingPatches = Locked<HashMap<Key, Value>>;

fn classify<K: Resource<DynamicType = ()>>(event: Event<Parsed<K>>, pending: &mut HashMap<Key, Value>) -> WatchItem<K> {
    let exists = !matches!(event, Event::Delete(_));
    let (parsed, event): (_, fn(K) -> Event<K>) = match event {
        Event::Init => {
            pending.clear();
            return WatchItem::Event(Event::Init);
        }
        Event::InitDone => return WatchItem::Event(Event::InitDone),
        Event::InitApply(parsed) => (parsed, Event::InitApply),
        Event::Apply(parsed) => (parsed, Event::Apply),
        Event::Delete(parsed) => (parsed, Event::Delete),
    };
    let key = key(&parsed);
    pending.remove(&key);
    match parsed.0 {
        Ok(object) => WatchItem::Event(event(object)),
        Err(unreadable) => {
            if exists {
                pending.extend(unreadable.patch.map(|patch| (key.clone(), patch)));
            }
            WatchItem::Unreadable(key)
        }
    }
}

async fn write_statuses(client: Client, path: fn(&(), Option<&str>) -> String, pending: Arc<PendingPatches>) {
    let parameters = PatchParams::apply(MANAGER).force();
    loop {
        tokio::time::sleep(PATCH_INTERVAL).await;
        let due = pending.lock().clone();
        for ((namespace, name), patch) in due {
            let path = path(&(), Some(&namespace));
            let written = match Request::new(&path).patch_subresource("status", &name, &parameters, &Patch::Apply(patch)) {
                Ok(request) => client.request_text(request).await,
                Err(error) => Err(kube::Error::BuildRequest(error)),
            };
            let error = written.err().map(|error| chain(&error));
            tracing::warn!(path, name, error, "cannot read an object, so it is not reconciled: see its status");
        }
    }
}

impl<'de, K: DeserializeOwned> Deserialize<'de> for Parsed<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let object = Value::deserialize(deserializer)?;
        // Parse from text: the binary already contains that parser for `K`, and the line number of an error identifies the field.
        let text = serde_json::to_string_pretty(&object).map_err(serde::de::Error::custom)?;
        match serde_json::from_str(&text) {
            Ok(read) => Ok(Parsed(Ok(read))),
            Err(error) => match Unreadable::new(&object, &describe_error(&text, &error)) {
                Ok(unreadable) => Ok(Parsed(Err(Box::new(unreadable)))),
                Err(error) => Err(serde::de::Error::custom(error)),
            },
        }
    }
}

/// Formats the error with the path of the field at its line in the indented JSON.
fn describe_error(text: &str, error: &serde_json::Error) -> String {
    let mut path = Vec::new();
    for line in text.lines().take(error.line()) {
        let content = line.trim_start();
        let depth = line.len() - content.len();
        path.retain(|(outer, _)| *outer <= depth);
        if let Some((name, _)) = content.strip_prefix('"').and_then(|rest| rest.split_once("\": ")) {
            path.retain(|(outer, _)| *outer < depth);
            path.push((depth, name));
        }
    }
    let path: Vec<&str> = path.into_iter().map(|(_, name)| name).collect();
    // Drop the line number, which changes with each status write.
    let error = error.to_string();
    let detail = error.rsplit_once(" at line ").map_or(error.as_str(), |(detail, _)| detail);
    format!("{}: {detail}", path.join(".")).chars().take(MAX_PROBLEM_CHARS).collect()
}

impl Unreadable {
    fn new(object: &Value, problem: &str) -> Result<Self, serde_json::Error> {
        let part = |pointer| object.pointer(pointer).unwrap_or(&Value::Null);
        let metadata = ObjectMeta::deserialize(part("/metadata"))?;
        let before = Vec::<Condition>::deserialize(part("/status/conditions")).unwrap_or_default();
        let message =
            format!("{problem}; this operator cannot read the object and does not reconcile it: change the field, or upgrade the operator");
        // Drop the other conditions, because nothing keeps them up to date.
        let ready = Observation::new(ConditionType::READY, false, Reason::INVALID_SPEC, message);
        let conditions = transition(&before, vec![ready], metadata.generation, &Time(Timestamp::now()));
        let mut status = part("/status").as_object().cloned().unwrap_or_default();
        status.insert("conditions".to_owned(), json!(conditions));
        status.insert("observedGeneration".to_owned(), json!(metadata.generation));
        let patch = json!({
            "apiVersion": part("/apiVersion"),
            "kind": part("/kind"),
            "metadata": { "name": metadata.name, "resourceVersion": metadata.resource_version },
            "status": status,
        });
        let is_reported = conditions.iter().all(|condition| before.contains(condition));
        Ok(Unreadable {
            metadata,
            patch: (!is_reported).then_some(patch),
        })
    }
}

impl<K: Resource<DynamicType = ()>> Resource for Parsed<K> {
    type DynamicType = ();
    type Scope = K::Scope;

    fn kind((): &()) -> Cow<'_, str> {
        K::kind(&())
    }

    fn group((): &()) -> Cow<'_, str> {
        K::group(&())
    }

    fn version((): &()) -> Cow<'_, str> {
        K::version(&())
    }

    fn plural((): &()) -> Cow<'_, str> {
        K::plural(&())
    }

    fn meta(&self) -> &ObjectMeta {
        self.0.as_ref().map_or_else(|unreadable| &unreadable.metadata, K::meta)
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        self.0.as_mut().map_or_else(|unreadable| &mut unreadable.metadata, K::meta_mut)
    }
}

#[cfg(test)]
mod tests {
    use kvfleet_crds::KvCluster;

    use super::*;

    fn read(engine: &str, status: &Value) -> Parsed<KvCluster> {
        let spec = json!({ "logging": {}, "storage": { "size": "1Gi", "engine": engine } });
        serde_json::from_value(json!({ "metadata": { "name": "prod", "generation": 4 }, "spec": spec, "status": status })).unwrap()
    }

    #[test]
    fn unreadable_object_is_reported_once_and_keeps_its_status() {
        let old_status = json!({ "clusterId": "c1" });
        assert!(read("memory", &old_status).0.is_ok());
        let status = &read("tape", &old_status).0.unwrap_err().patch.unwrap()["status"];
        assert_eq!(status["clusterId"], "c1");
        let message = status["conditions"][0]["message"].as_str().unwrap();
        assert!(message.starts_with("spec.storage.engine: unknown variant `tape`"), "{message}");
        assert_eq!(read("tape", status).0.unwrap_err().patch, None);
    }
}
