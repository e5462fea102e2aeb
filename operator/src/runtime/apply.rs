//! The one way in which the operator writes objects: server-side apply, and nothing when nothing would change.
//!
//! In: a typed object, with the owner that it must have. Out: the object as the API server has it. An object of that name without that
//! owner is adopted if it is an orphan of the same KvCluster ([`super::adoption`]), and left alone otherwise. Absent: deletion, status, and what to apply.

use std::fmt::Debug;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::{
    Api, Resource, ResourceExt,
    api::{Patch, PatchParams},
    core::NamespaceResourceScope,
};
use kvfleet_crds::names::{LABEL_CLUSTER_ID, LABEL_MANAGED_BY, MANAGER};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::{
    adoption::{adopt, controller, is_orphan_of},
    applied::ObjectId,
    context::Context,
    quantity,
};
use crate::error::{Error, ErrorKind};

/// The hash of what was applied last: a field that is no longer wanted is still in the object, and would not be missed otherwise.
const ANNOTATION_APPLIED: &str = "kvfleet.dev/applied-hash";

/// The version that no stored object has. An apply that names it creates an object, and conflicts with one that is there. A POST would do
/// that too, but leave the fields to another manager, from which no later apply could take one away.
const ABSENT_VERSION: &str = "1";

/// Fields whose meaning changes by anything that is added: a selector with one more label may select nothing. An apply replaces each whole.
const EXACT_FIELDS: [&str; 4] = ["selector", "podSelector", "ingress", "egress"];

/// A kind of objects that the operator writes.
pub trait Object: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + Serialize + DeserializeOwned {}
impl<K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + Serialize + DeserializeOwned> Object for K {}

/// Brings an object to what is wanted. Its kind, namespace and name are those of `desired`; its controller must be that of `desired`, or,
/// where `desired` has none, its manager label must be the operator's.
///
/// # Errors
/// [`Error::NotOwned`]; [`Error::Kubernetes`].
pub async fn apply<K: Object>(context: &Context, desired: K) -> Result<(), Error> {
    apply_after(context, desired, async { Ok(()) }).await
}

/// As [`apply`], with a check that is awaited only if something is to be written.
///
/// # Errors
/// As [`apply`], and those of `check`.
pub async fn apply_after<K: Object, T>(context: &Context, desired: K, check: impl Future<Output = Result<T, Error>>) -> Result<(), Error> {
    let Some(pending) = diff(context, &desired).await? else {
        return Ok(());
    };
    check.await?;
    match write::<K>(context, pending).await {
        // The looks at several objects may make the RoleBinding of their namespace at once: the others find it as they want it.
        Err(error) if error.kind() == ErrorKind::Conflict && diff(context, &desired).await?.is_none() => Ok(()),
        result => result,
    }
}

/// Adopts the object if it is an orphan that [`apply`] would adopt, and changes nothing else.
///
/// # Errors
/// As [`apply`].
pub async fn adopt_if_orphan<K: Object>(context: &Context, desired: &K) -> Result<(), Error> {
    match diff(context, desired).await?.and_then(|pending| pending.orphan) {
        Some(orphan) => adopt::<K>(context, &orphan.0, &orphan.1).await,
        None => Ok(()),
    }
}

async fn write<K: Object>(context: &Context, pending: PendingWrite) -> Result<(), Error> {
    let PendingWrite {
        key,
        hash,
        orphan,
        pre_patch,
        annotated,
    } = pending;
    if let Some(orphan) = orphan {
        Box::pin(adopt::<K>(context, &orphan.0, &orphan.1)).await?;
    }
    let (kind, namespace, name) = &key;
    let api: Api<K> = Api::namespaced(context.client.clone(), namespace);
    if let Some(pre_patch) = pre_patch {
        let patched = api.patch_metadata(name, &PatchParams::apply(MANAGER), &Patch::Merge(pre_patch)).await;
        patched.map_err(Error::kubernetes(format!("put back {kind} {namespace}/{name}")))?;
    }
    // Forced: in an object that is ours, another manager's edit of a field that we set does not last.
    let parameters = PatchParams::apply(MANAGER).force();
    let stored = api
        .patch(name, &parameters, &Patch::Apply(&annotated))
        .await
        .map_err(Error::kubernetes(format!("apply {kind} {namespace}/{name}")))?;
    tracing::info!(kind, namespace, name, "applied");
    context.applied.record(key, hash, stored.resource_version());
    Ok(())
}

/// The object as `Kind name`, if it is not what is wanted. Nothing is written.
///
/// # Errors
/// As [`apply`].
pub async fn difference<K: Object>(context: &Context, desired: &K) -> Result<Option<String>, Error> {
    let pending = diff(context, desired).await?;
    Ok(pending.map(|PendingWrite { key: (kind, _, name), .. }| format!("{kind} {name}")))
}

/// Whether `desired` is what was applied to `live` last, so that whatever differs is an edit by another.
pub fn was_applied<K: Object>(live: &K, desired: &K) -> bool {
    serde_json::to_value(desired).is_ok_and(|desired| live.annotations().get(ANNOTATION_APPLIED) == Some(&hash_of(&desired)))
}

fn hash_of(desired: &Value) -> String {
    crate::hash::short(desired.to_string().as_bytes())
}

/// What would be written.
struct PendingWrite {
    key: ObjectId,
    hash: String,
    /// The metadata of the live object and its new controller, if it has none.
    orphan: Option<Box<(ObjectMeta, OwnerReference)>>,
    /// A merge patch that has to come before the apply.
    pre_patch: Option<Value>,
    annotated: Value,
}

/// None: the object is as wanted.
async fn diff<K: Object>(context: &Context, desired: &K) -> Result<Option<PendingWrite>, Error> {
    let kind = K::kind(&()).into_owned();
    let name = desired.name_any();
    let namespace = desired.namespace().unwrap_or_default();
    let action = format!("apply {kind} {namespace}/{name}");
    let hash = hash_of(&to_value(desired, &action)?);
    let key = (kind.clone(), namespace.clone(), name.clone());
    let cached_version = context.caches.version(&kind, &(namespace.clone(), name.clone()));
    if cached_version.is_some() && context.applied.is_current(&key, &hash, cached_version.as_deref()) {
        return Ok(None);
    }

    let mut annotated = {
        let mut annotated = desired.clone();
        annotated.annotations_mut().insert(ANNOTATION_APPLIED.to_owned(), hash.clone());
        to_value(&annotated, &action)?
    };
    let api: Api<K> = Api::namespaced(context.client.clone(), &namespace);
    let live = api
        .get_opt(&name)
        .await
        .map_err(Error::kubernetes(format!("read {kind} {namespace}/{name}")))?;
    // An object that another owner makes between this read and the write is not taken over.
    let precondition = match &live {
        Some(live) => ("uid", live.uid()),
        None => ("resourceVersion", Some(ABSENT_VERSION.to_owned())),
    };
    let (mut pre_patch, mut orphan) = (None, None);
    if let Some(live) = live {
        if !is_ours(live.meta(), desired.meta()) && !is_left_behind(live.meta(), desired.meta()) && !is_orphan_of(live.meta(), desired.labels()) {
            return Err(match deleted_owner_kind(live.meta(), desired.meta()) {
                Some(owner) => Error::BeingCollected { kind, name, owner },
                None => Error::NotOwned { kind, name },
            });
        }
        let stored = to_value(&live, &action)?;
        if covers(&stored, &annotated) {
            context.applied.record(key, hash, live.resource_version());
            return Ok(None);
        }
        pre_patch = repair_patch(&stored, &annotated);
        let owner = controller(desired.meta()).filter(|_| controller(live.meta()).is_none());
        orphan = owner.map(|owner| Box::new((live.meta().clone(), owner.clone())));
    }
    if let Some(Value::Object(metadata)) = annotated.get_mut("metadata") {
        metadata.entry(precondition.0).or_insert(precondition.1.into());
    }
    Ok(Some(PendingWrite {
        key,
        hash,
        orphan,
        pre_patch,
        annotated,
    }))
}

/// A merge patch for what an apply cannot put right, because it leaves what others have added and the result would be refused: a Service's
/// port of our name under another number, or a budget's `minAvailable` beside our `maxUnavailable`.
fn repair_patch(live: &Value, desired: &Value) -> Option<Value> {
    let (stored, desired_spec) = (live.get("spec")?, desired.get("spec")?);
    // The chart's admission policies let no write through that leaves an object without its labels and its selector.
    let metadata = json!({ "uid": live.pointer("/metadata/uid"), "labels": desired.pointer("/metadata/labels") });
    let selector = desired_spec.get("selector")?;
    let spec = match (stored.get("minAvailable"), desired_spec.get("maxUnavailable")) {
        (Some(_), Some(max_unavailable)) => json!({ "selector": selector, "minAvailable": null, "maxUnavailable": max_unavailable }),
        _ => json!({ "selector": selector, "ports": repaired_ports(stored.get("ports")?.as_array()?, desired_spec.get("ports")?.as_array()?)? }),
    };
    Some(json!({ "metadata": metadata, "spec": spec }))
}

/// Our ports and those that others added; none unless one of ours has another number or protocol. The API server keeps each name's `nodePort`.
fn repaired_ports<'a>(live: &'a [Value], desired: &'a [Value]) -> Option<Vec<&'a Value>> {
    let same = |field: &str, one: &Value, other: &Value| one.get(field) == other.get(field);
    let same_number = |port: &Value, own: &Value| same("port", port, own) && same("protocol", port, own);
    let is_moved = |port: &Value| desired.iter().any(|own| same("name", port, own) && !same_number(port, own));
    let is_added = |port: &&Value| !desired.iter().any(|own| same("name", port, own) || same_number(port, own));
    let ports = desired.iter().chain(live.iter().filter(is_added));
    live.iter().any(is_moved).then(|| ports.collect())
}

/// A reference that makes `owner` the controller of an object.
///
/// # Errors
/// [`Error::Pending`] for an object that the API server has not stored yet.
pub fn controller_of<K: Resource<DynamicType = ()>>(owner: &K) -> Result<OwnerReference, Error> {
    owner
        .controller_owner_ref(&())
        .ok_or_else(|| Error::Pending("the object has no uid yet".to_owned()))
}

fn to_value<K: Serialize>(object: &K, action: &str) -> Result<Value, Error> {
    serde_json::to_value(object).map_err(|error| Error::kubernetes(action)(kube::Error::SerdeError(error)))
}

fn is_ours(live: &ObjectMeta, desired: &ObjectMeta) -> bool {
    match controller(desired) {
        Some(expected) => controller(live).is_some_and(|owner| owner.uid == expected.uid),
        None => label(live, LABEL_MANAGED_BY) == Some(MANAGER),
    }
}

/// Whether it was left behind by an earlier KvCluster of the same data: the operator made it for this cluster id, and it has no controller,
/// or one that is gone by now and whose going it survives, because it shares another owner (a volume claim) with what is wanted.
fn is_left_behind(live: &ObjectMeta, desired: &ObjectMeta) -> bool {
    let id = label(desired, LABEL_CLUSTER_ID);
    if id.is_none() || label(live, LABEL_CLUSTER_ID) != id || label(live, LABEL_MANAGED_BY) != Some(MANAGER) {
        return false;
    }
    let is_shared = |owner: &OwnerReference| owner.controller != Some(true) && owners(desired).any(|expected| expected.uid == owner.uid);
    controller(live).is_none() || (deleted_owner_kind(live, desired).is_some() && owners(live).any(is_shared))
}

/// The kind of the owner, where it is an object of the same kind and name that lived before: then the object goes by itself.
fn deleted_owner_kind(live: &ObjectMeta, desired: &ObjectMeta) -> Option<String> {
    let (owner, expected) = (controller(live)?, controller(desired)?);
    (owner.kind == expected.kind && owner.name == expected.name).then(|| owner.kind.clone())
}

fn label<'a>(object: &'a ObjectMeta, key: &str) -> Option<&'a str> {
    object.labels.as_ref()?.get(key).map(String::as_str)
}

fn owners(object: &ObjectMeta) -> impl Iterator<Item = &OwnerReference> {
    object.owner_references.iter().flatten()
}

/// Whether everything in `desired` is in `live`, which may have more: what the API server filled in.
fn covers(live: &Value, desired: &Value) -> bool {
    match (live, desired) {
        (Value::Object(live), Value::Object(desired)) => desired.iter().all(|(key, desired)| match live.get(key) {
            Some(live) if matches!(key.as_str(), "requests" | "limits" | "sizeLimit") && covers_quantities(live, desired) => true,
            Some(live) if EXACT_FIELDS.contains(&key.as_str()) && has_extra_fields(live, desired) => false,
            Some(live) => covers(live, desired),
            None => is_empty(desired),
        }),
        (Value::Array(live), Value::Array(desired)) => {
            live.len() == desired.len() && live.iter().zip(desired).all(|(live, desired)| covers(live, desired))
        }
        _ => live == desired,
    }
}

/// Whether `live` has a field, at any depth, that `desired` lacks.
fn has_extra_fields(live: &Value, desired: &Value) -> bool {
    match (live, desired) {
        (Value::Object(live), _) => live
            .iter()
            .any(|(key, live)| desired.get(key).is_none_or(|desired| has_extra_fields(live, desired))),
        (Value::Array(live), Value::Array(desired)) => live.iter().zip(desired).any(|(live, desired)| has_extra_fields(live, desired)),
        _ => false,
    }
}

fn covers_quantities(live: &Value, desired: &Value) -> bool {
    match desired {
        Value::Object(desired) => desired
            .iter()
            .all(|(key, desired)| live.get(key).is_some_and(|live| quantity::are_equal(live, desired))),
        _ => quantity::are_equal(live, desired),
    }
}

/// The API server drops empty lists and maps of some fields.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Object(map) => map.is_empty(),
        Value::Array(list) => list.is_empty(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_are_compared_by_value() {
        let limits = |cpu, memory| json!({ "limits": { "cpu": cpu, "memory": memory } });
        assert!(covers(&limits("700m", "1Gi"), &limits("0.7", "1024Mi")));
        assert!(!covers(&limits("700m", "1Gi"), &limits("0.7", "1G")));
        assert!(!covers(&json!({ "label": "1" }), &json!({ "label": "1.0" })));
    }

    #[test]
    fn server_defaults_are_ignored() {
        let live = json!({ "a": { "b": 1, "c": 2 }, "list": [{ "x": 1, "y": 2 }] });
        assert!(covers(&live, &json!({ "a": { "b": 1 }, "list": [{ "x": 1 }], "none": {} })));
        for different in [
            json!({ "a": { "b": 2 } }),
            json!({ "a": { "d": 1 } }),
            json!({ "list": [] }),
            json!({ "list": [{ "x": 1 }, { "x": 1 }] }),
            json!({ "list": [{ "x": 2 }] }),
        ] {
            assert!(!covers(&live, &different), "{different}");
        }
    }

    #[test]
    fn additions_to_selectors_and_rules_are_drift() {
        assert!(!covers(
            &json!({ "selector": { "a": "1", "b": "2" } }),
            &json!({ "selector": { "a": "1" } })
        ));
        let rule = |peer| json!({ "ingress": [{ "from": [peer] }] });
        let own = rule(json!({ "podSelector": { "matchLabels": {} } }));
        assert!(covers(&rule(json!({ "podSelector": {} })), &own));
        assert!(!covers(&rule(json!({ "podSelector": {}, "namespaceSelector": {} })), &own));
    }

    #[test]
    fn changed_port_is_restored_and_added_port_is_kept() {
        let port = |name: &str, number: u16| json!({ "name": name, "port": number, "protocol": "TCP" });
        let (own, added) = ([port("data", 8080)], port("tls", 443));
        assert_eq!(repaired_ports(&[port("data", 8080), added.clone()], &own), None);
        let edited = [port("data", 80), added.clone(), port("in-its-place", 8080)];
        assert_eq!(repaired_ports(&edited, &own), Some(vec![&own[0], &added]));
    }

    #[test]
    fn objects_left_by_a_predecessor_are_taken_over() {
        let owner = |kind: &str, name: &str, uid: &str, controller: Option<bool>| OwnerReference {
            kind: kind.to_owned(),
            name: name.to_owned(),
            uid: uid.to_owned(),
            controller,
            ..OwnerReference::default()
        };
        let meta = |manager: &str, id: &str, owners| ObjectMeta {
            labels: Some(
                [
                    (LABEL_MANAGED_BY.to_owned(), manager.to_owned()),
                    (LABEL_CLUSTER_ID.to_owned(), id.to_owned()),
                ]
                .into(),
            ),
            owner_references: Some(owners),
            ..ObjectMeta::default()
        };
        let claim = || owner("PersistentVolumeClaim", "data", "claim", None);
        let desired = meta(MANAGER, "id", vec![owner("KvCluster", "prod", "new", Some(true)), claim()]);
        let deleted = || owner("KvCluster", "prod", "old", Some(true));
        assert!(is_left_behind(&meta(MANAGER, "id", vec![claim()]), &desired), "the controller is gone");
        assert!(
            is_left_behind(&meta(MANAGER, "id", vec![deleted(), claim()]), &desired),
            "it survives its controller"
        );
        for (other, case) in [
            (meta(MANAGER, "id", vec![deleted()]), "it goes with its controller"),
            (meta(MANAGER, "other", vec![claim()]), "another cluster's"),
            (meta("someone", "id", vec![claim()]), "not the operator's"),
            (
                meta(MANAGER, "id", vec![owner("Other", "x", "y", Some(true)), claim()]),
                "another controller's",
            ),
        ] {
            assert!(!is_left_behind(&other, &desired), "{case}");
        }
    }

    #[test]
    fn ownership_requires_the_same_controller() {
        let owner = |uid: &str, controller| OwnerReference {
            uid: uid.to_owned(),
            controller,
            ..OwnerReference::default()
        };
        let meta = |owners| ObjectMeta {
            owner_references: Some(owners),
            ..ObjectMeta::default()
        };
        let desired = meta(vec![owner("u", Some(true))]);
        assert!(is_ours(&meta(vec![owner("u", Some(true))]), &desired));
        for foreign in [
            meta(vec![owner("v", Some(true))]),
            meta(vec![owner("u", None)]),
            ObjectMeta::default(),
        ] {
            assert!(!is_ours(&foreign, &desired));
        }
    }
}
