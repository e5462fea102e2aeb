//! Stored objects that this operator cannot read, such as one with a value that only a newer version knows.
//!
//! In: a watch of KvClusters or Tenants. Out: the others are kept as ever; the unreadable one is left out, and its status says
//! `InvalidSpec`. Absent: any deed on it or on what was made for it. Consent needs no spec: `tenant::orphan` enforces it.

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

use super::kept::{Fate, Kept, Seen, Watch, follow};
use crate::{
    error::chain,
    runtime::{
        key::{Key, key, reference},
        locked::Locked,
        watch,
    },
};

/// How often statuses that are owed are written. One is owed until the watch shows it.
const TELL: Duration = Duration::from_secs(2);
/// An error quotes the value, which may be of any length; characters.
const LONGEST_PROBLEM: usize = 300;

/// An object, or why it cannot be read. Unlike kube's `DeserializeGuard` it names the field and keeps the status, which records how the
/// group was formed.
#[derive(Clone, Debug)]
struct Stored<K>(Result<K, Box<Unreadable>>);

#[derive(Clone, Debug)]
struct Unreadable {
    metadata: ObjectMeta,
    /// What to apply to its status; none when that says it already.
    patch: Option<Value>,
}

/// As [`super::kept::keep`].
pub fn keep_readable<K>(
    api: Api<K>,
    config: watcher::Config,
    trim: fn(&mut K),
    watches: &mut Vec<Watch>,
    tell: impl Fn(&K, Fate) + Send + 'static,
) -> Kept<K>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
{
    let client = api.clone().into_client();
    let api: Api<Stored<K>> = match api.namespace() {
        Some(namespace) => Api::namespaced(client.clone(), namespace),
        None => Api::all(client.clone()),
    };
    let owed = Arc::new(Owed::default());
    watches.push(write_statuses(client, K::url_path, owed.clone()).boxed());
    let events = watch::events(api, config).map_ok(move |event| sort(event, &mut owed.lock()));
    follow(events, trim, watches, tell)
}

type Owed = Locked<HashMap<Key, Value>>;

fn sort<K: Resource<DynamicType = ()>>(event: Event<Stored<K>>, owed: &mut HashMap<Key, Value>) -> Seen<K> {
    let is_there = !matches!(event, Event::Delete(_));
    let (stored, event): (_, fn(K) -> Event<K>) = match event {
        Event::Init => {
            owed.clear();
            return Seen::Event(Event::Init);
        }
        Event::InitDone => return Seen::Event(Event::InitDone),
        Event::InitApply(stored) => (stored, Event::InitApply),
        Event::Apply(stored) => (stored, Event::Apply),
        Event::Delete(stored) => (stored, Event::Delete),
    };
    let key = key(&stored);
    owed.remove(&key);
    match stored.0 {
        Ok(object) => Seen::Event(event(object)),
        Err(unreadable) => {
            owed.extend(unreadable.patch.filter(|_| is_there).map(|patch| (key.clone(), patch)));
            Seen::Unreadable(reference(&key))
        }
    }
}

async fn write_statuses(client: Client, path: fn(&(), Option<&str>) -> String, owed: Arc<Owed>) {
    let parameters = PatchParams::apply(MANAGER).force();
    loop {
        tokio::time::sleep(TELL).await;
        let due = owed.lock().clone();
        for ((namespace, name), patch) in due {
            let path = path(&(), Some(&namespace));
            let written = match Request::new(&path).patch_subresource("status", &name, &parameters, &Patch::Apply(patch)) {
                Ok(request) => client.request_text(request).await,
                Err(error) => Err(kube::Error::BuildRequest(error)),
            };
            let error = written.err().map(|error| chain(&error));
            tracing::warn!(path, name, error, "an object cannot be read and is left alone: see its status");
        }
    }
}

impl<'de, K: DeserializeOwned> Deserialize<'de> for Stored<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let object = Value::deserialize(deserializer)?;
        // By way of text: the program has that parser of `K` anyway, and the line of an error names the field.
        let text = serde_json::to_string_pretty(&object).map_err(serde::de::Error::custom)?;
        match serde_json::from_str(&text) {
            Ok(read) => Ok(Stored(Ok(read))),
            Err(error) => match Unreadable::new(&object, &problem(&text, &error)) {
                Ok(unreadable) => Ok(Stored(Err(Box::new(unreadable)))),
                Err(error) => Err(serde::de::Error::custom(error)),
            },
        }
    }
}

/// The field at the error's line of indented JSON, and what is wrong with it.
fn problem(text: &str, error: &serde_json::Error) -> String {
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
    // The line moves with each write of the status.
    let error = error.to_string();
    let what = error.rsplit_once(" at line ").map_or(error.as_str(), |(what, _)| what);
    format!("{}: {what}", path.join(".")).chars().take(LONGEST_PROBLEM).collect()
}

impl Unreadable {
    fn new(object: &Value, problem: &str) -> Result<Self, serde_json::Error> {
        let part = |pointer| object.pointer(pointer).unwrap_or(&Value::Null);
        let metadata = ObjectMeta::deserialize(part("/metadata"))?;
        let before = Vec::<Condition>::deserialize(part("/status/conditions")).unwrap_or_default();
        let message =
            format!("{problem}; this operator cannot read the object and does not obey it: change the field, or upgrade the operator");
        // The other conditions go: they are no longer kept true.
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
        let is_told = conditions.iter().all(|condition| before.contains(condition));
        Ok(Unreadable {
            metadata,
            patch: (!is_told).then_some(patch),
        })
    }
}

impl<K: Resource<DynamicType = ()>> Resource for Stored<K> {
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

    fn read(engine: &str, status: &Value) -> Stored<KvCluster> {
        let spec = json!({ "logging": {}, "storage": { "size": "1Gi", "engine": engine } });
        serde_json::from_value(json!({ "metadata": { "name": "prod", "generation": 4 }, "spec": spec, "status": status })).unwrap()
    }

    #[test]
    fn an_unreadable_object_is_told_its_field_once_and_keeps_its_record() {
        let record = json!({ "clusterId": "c1" });
        assert!(read("memory", &record).0.is_ok());
        let status = &read("tape", &record).0.unwrap_err().patch.unwrap()["status"];
        assert_eq!(status["clusterId"], "c1");
        let message = status["conditions"][0]["message"].as_str().unwrap();
        assert!(message.starts_with("spec.storage.engine: unknown variant `tape`"), "{message}");
        assert_eq!(read("tape", status).0.unwrap_err().patch, None);
    }
}
