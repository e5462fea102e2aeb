//! Publishes an event for each manual edit that a reconcile reverts.
//!
//! An object is read before and after the writes, and only if it differs from the desired state. A difference that admission causes
//! survives the write, so it is not reported.

use kube::{
    Api, ResourceExt,
    api::{ApiResource, DynamicObject},
    runtime::events::EventType,
};
use kvfleet_crds::cluster::Formation;
use serde_json::{Value, json};

use crate::{
    cluster::{
        objects::Objects,
        observe::{Observed, stateful_set::ANNOTATION_RESTARTED_AT},
    },
    runtime::{
        apply::{Object, difference, was_applied},
        context::Context,
    },
};

/// The maximum number of fields that an event lists.
const MAX_FIELDS: usize = 5;

/// An object that was changed or deleted manually.
pub struct ManualEdit {
    resource: ApiResource,
    name: String,
    /// `None` if the object was deleted.
    content: Option<Value>,
}

struct Finder<'a> {
    context: &'a Context,
    /// Whether the objects of this generation were applied before, so that the spec does not explain a missing one.
    is_settled: bool,
    edits: Vec<ManualEdit>,
}

/// Finds the edits before the objects are written. A failed read costs only the event.
pub async fn find(context: &Context, observed: &Observed, objects: &Objects, recreating_set: bool) -> Vec<ManualEdit> {
    let is_formed = observed.formation() == Formation::Formed;
    if !is_formed && !observed.has_stateful_set {
        return Vec::new();
    }
    let mut finder = Finder {
        context,
        is_settled: is_formed && observed.status.observed_generation == observed.cluster.metadata.generation,
        edits: Vec::new(),
    };
    match &observed.stateful_set {
        // Server-side apply does not see added fields as a difference.
        Some(set) if set.edited => finder.read(&objects.stateful_set).await,
        None if recreating_set => {}
        _ => finder.check(&objects.stateful_set).await,
    }
    // A ConfigMap that no pod mounts is a new one.
    let pods = observed.members.iter().filter_map(|member| member.pod_info.as_ref());
    if pods
        .flat_map(|pod| &pod.config_maps)
        .any(|name| *name == objects.config_map.name_any())
    {
        finder.check(&objects.config_map).await;
    }
    finder.check(&objects.disruption_budget).await;
    if observed.shard == 0 {
        for service in [&objects.peers_service, &objects.client_service, &objects.primary_service] {
            finder.check(service).await;
        }
        if let Some(account) = &objects.service_account {
            finder.check(account).await;
        }
        if let Some(policy) = &objects.network_policy {
            finder.check(policy).await;
        }
    }
    finder.edits
}

impl Finder<'_> {
    async fn check<K: Object>(&mut self, desired: &K) {
        if Box::pin(difference(self.context, desired)).await.is_ok_and(|found| found.is_some()) {
            self.read(desired).await;
        }
    }

    async fn read<K: Object>(&mut self, desired: &K) {
        let api: Api<K> = Api::namespaced(self.context.client.clone(), &desired.namespace().unwrap_or_default());
        let name = desired.name_any();
        let Ok(live) = Box::pin(api.get_opt(&name)).await else { return };
        // An object without annotations has lost the record of the last apply.
        let is_edited = |live: &K| was_applied(live, desired) || live.annotations().is_empty();
        if live.as_ref().map_or(self.is_settled, is_edited) {
            self.edits.push(ManualEdit {
                resource: ApiResource::erase::<K>(&()),
                name,
                content: live.map(|live| content(&json!(live))),
            });
        }
    }
}

/// Reports the edits that the writes since [`find`] have reverted.
pub async fn report(context: &Context, observed: &Observed, edits: Vec<ManualEdit>) {
    for edit in edits {
        let api: Api<DynamicObject> = Api::namespaced_with(context.client.clone(), &observed.namespace(), &edit.resource);
        let Ok(Some(live)) = api.get_opt(&edit.name).await else { continue };
        let what = match &edit.content {
            None => "was deleted, and has been created again".to_owned(),
            Some(before) => {
                let mut fields = Vec::new();
                changed_fields(before, &content(&json!(live)), "", &mut fields);
                if fields.is_empty() {
                    continue;
                }
                format!("was edited, and the edit has been reverted ({})", fields.join(", "))
            }
        };
        let note = format!("{} {} {what}: edit the KvCluster instead", edit.resource.kind, edit.name);
        report_reverted(context, observed, note).await;
    }
}

pub async fn report_reverted(context: &Context, observed: &Observed, note: String) {
    let cluster = observed.cluster.as_ref();
    context.event(cluster, EventType::Warning, "EditReverted", "Reconcile", note).await;
}

/// The parts of an object that an edit can change. The restart annotation is excluded, because it is honored and not reverted.
fn content(object: &Value) -> Value {
    let metadata = json!({ "labels": object.pointer("/metadata/labels"), "annotations": object.pointer("/metadata/annotations") });
    let mut content = json!({
        "metadata": metadata, "spec": object.get("spec"), "automountServiceAccountToken": object.get("automountServiceAccountToken"),
    });
    if let Some(Value::Object(annotations)) = content.pointer_mut("/spec/template/metadata/annotations") {
        annotations.remove(ANNOTATION_RESTARTED_AT);
    }
    content
}

/// Adds the paths at which two values differ, up to [`MAX_FIELDS`].
fn changed_fields(before: &Value, after: &Value, path: &str, fields: &mut Vec<String>) {
    if before == after || fields.len() >= MAX_FIELDS {
        return;
    }
    if let Value::Object(old) = before
        && let Value::Object(new) = after
    {
        for key in old.keys().chain(new.keys().filter(|key| !old.contains_key(*key))) {
            let [old, new] = [old, new].map(|side| side.get(key).unwrap_or(&Value::Null));
            changed_fields(old, new, &format!("{path}.{key}"), fields);
        }
    } else {
        fields.push(path.to_owned());
    }
}
