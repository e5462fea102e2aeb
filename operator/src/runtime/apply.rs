//! Server-side apply for the objects that the operator manages. The write is skipped if it would change nothing.
//!
//! An existing object without the desired owner is adopted if it is an orphan of the same KvCluster ([`adoption`]), and is left
//! untouched otherwise.

pub mod adoption;
pub mod quantity;

use std::fmt::Debug;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::{
    Api, Resource, ResourceExt,
    api::{DeleteParams, Patch, PatchParams, Preconditions},
    core::NamespaceResourceScope,
};
use kvfleet_crds::names::{LABEL_CLUSTER_ID, LABEL_INSTANCE, LABEL_MANAGED_BY, MANAGER};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use self::adoption::{adopt, controller, is_orphan_of};
use super::context::{Context, ObjectId};
use crate::error::{Error, ErrorKind, ignore_not_found};

/// Holds the hash of the last applied state. Without it, a field that was removed from the desired state would stay in the object
/// unnoticed.
const ANNOTATION_APPLIED: &str = "kvfleet.dev/applied-hash";

/// A resource version that no stored object has. An apply with it creates the object, or conflicts if one exists. A POST would do the same,
/// but would assign the fields to another manager, so that no later apply could remove them.
///
/// Kubernetes does not document that an apply ignores the version of an absent object. The test
/// `object_created_between_read_and_apply_is_not_taken_over` checks both outcomes, also on the newest Kubernetes.
const ABSENT_VERSION: &str = "1";

/// Fields whose meaning changes with any addition: a selector with an extra label may select nothing. An apply replaces each atomically.
const EXACT_FIELDS: [&str; 4] = ["selector", "podSelector", "ingress", "egress"];

/// A kind of object that the operator writes.
pub trait Object: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + Serialize + DeserializeOwned {}
impl<K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + Serialize + DeserializeOwned> Object for K {}

/// Creates or updates an object to match `desired`.
///
/// # Errors
/// [`Error::NotOwned`] unless an existing object has the controller of `desired` or can be adopted. If `desired` has no controller, the
/// object must have the operator's managed-by label.
pub async fn apply<K: Object>(context: &Context, desired: K) -> Result<(), Error> {
    apply_after(context, desired, async { Ok(()) }).await
}

/// Like [`apply`], but awaits `check` before writing. `check` is skipped if nothing needs to be written.
pub async fn apply_after<K: Object, T>(context: &Context, desired: K, check: impl Future<Output = Result<T, Error>>) -> Result<(), Error> {
    let Some(pending) = diff(context, &desired).await? else {
        return Ok(());
    };
    check.await?;
    match write::<K>(context, pending).await {
        // Concurrent reconciles may race to create the RoleBinding of their namespace. The losers find it already up to date.
        Err(error) if error.kind() == ErrorKind::Conflict && diff(context, &desired).await?.is_none() => Ok(()),
        result => result,
    }
}

/// Like [`apply`], but fails with a conflict unless the object still has this resource version, or with `None` is still absent.
pub async fn apply_at<K: Object>(context: &Context, desired: &K, version: Option<String>) -> Result<(), Error> {
    let Some(mut pending) = diff(context, desired).await? else {
        return Ok(());
    };
    if let Some(Value::Object(metadata)) = pending.annotated.get_mut("metadata") {
        metadata.insert("resourceVersion".to_owned(), version.as_deref().unwrap_or(ABSENT_VERSION).into());
    }
    write::<K>(context, pending).await
}

/// Adopts the object if it is an orphan that [`apply`] would adopt, and changes nothing else.
pub async fn adopt_if_orphan<K: Object>(context: &Context, desired: &K) -> Result<(), Error> {
    match diff(context, desired).await?.and_then(|pending| pending.orphan) {
        Some(orphan) => adopt::<K>(context, &orphan.0, &orphan.1).await,
        None => Ok(()),
    }
}

/// Deletes an object and its dependents, if the KvCluster `owner` is its controller or could adopt it. Bypasses the cache.
pub async fn delete_owned<K: Object>(context: &Context, owner: &impl Object, name: &str) -> Result<(), Error> {
    let kind = K::kind(&());
    let namespace = owner.namespace().unwrap_or_default();
    let failed = || Error::kubernetes(format!("delete {kind} {namespace}/{name}"));
    let api: Api<K> = Api::namespaced(context.client.clone(), &namespace);
    let live = api.get_metadata_opt(name).await.map_err(failed())?;
    let is_owned = |live: &ObjectMeta| match controller(live) {
        Some(own) => Some(&own.uid) == owner.meta().uid.as_ref(),
        None => label(live, LABEL_MANAGED_BY) == Some(MANAGER) && label(live, LABEL_INSTANCE) == owner.meta().name.as_deref(),
    };
    if let Some(live) = live.filter(|live| is_owned(&live.metadata)) {
        let same = DeleteParams::background().preconditions(Preconditions {
            uid: live.metadata.uid,
            resource_version: None,
        });
        ignore_not_found(api.delete(name, &same).await).map_err(failed())?;
        tracing::info!(%kind, namespace, name, "deleted");
    }
    Ok(())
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
        let patched = api
            .patch_metadata(name, &PatchParams::apply(MANAGER), &Patch::Merge(pre_patch))
            .await;
        patched.map_err(Error::kubernetes(format!("repair {kind} {namespace}/{name}")))?;
    }
    // Force, so that another manager's edit of one of our fields is reverted.
    let parameters = PatchParams::apply(MANAGER).force();
    let stored = api
        .patch(name, &parameters, &Patch::Apply(&annotated))
        .await
        .map_err(Error::kubernetes(format!("apply {kind} {namespace}/{name}")))?;
    tracing::info!(kind, namespace, name, "applied");
    context.applied.record(key, hash, stored.resource_version());
    Ok(())
}

/// Returns `Kind name` if the object differs from `desired`. Writes nothing.
pub async fn difference<K: Object>(context: &Context, desired: &K) -> Result<Option<String>, Error> {
    let pending = diff(context, desired).await?;
    Ok(pending.map(|PendingWrite { key: (kind, _, name), .. }| format!("{kind} {name}")))
}

/// Whether `desired` is the state that was last applied to `live`. If so, any difference is someone else's edit.
pub fn was_applied<K: Object>(live: &K, desired: &K) -> bool {
    serde_json::to_value(desired).is_ok_and(|desired| live.annotations().get(ANNOTATION_APPLIED) == Some(&hash_of(&desired)))
}

fn hash_of(desired: &Value) -> String {
    crate::hash::short(desired.to_string().as_bytes())
}

struct PendingWrite {
    key: ObjectId,
    hash: String,
    /// The metadata of the live object and its new controller, if it has none.
    orphan: Option<Box<(ObjectMeta, OwnerReference)>>,
    /// A merge patch that must precede the apply.
    pre_patch: Option<Value>,
    annotated: Value,
}

/// Returns the write that is needed, or `None` if the object is up to date.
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
    // The precondition prevents taking over an object that another owner creates between this read and the write.
    let precondition = match &live {
        Some(live) => ("uid", live.uid()),
        None => ("resourceVersion", Some(ABSENT_VERSION.to_owned())),
    };
    let mut pre_patch = None;
    let mut orphan = None;
    if let Some(live) = live {
        if !is_ours(live.meta(), desired.meta())
            && !is_left_behind(live.meta(), desired.meta())
            && !is_orphan_of(live.meta(), desired.labels())
        {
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
        if controller(live.meta()).is_none() {
            orphan = controller(desired.meta()).map(|owner| Box::new((live.meta().clone(), owner.clone())));
        }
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

/// Builds a merge patch for edits that an apply cannot revert. An apply keeps what others have added, and the result would be invalid: a
/// Service port with our name but another number, or a PodDisruptionBudget's `minAvailable` next to our `maxUnavailable`.
fn repair_patch(live: &Value, desired: &Value) -> Option<Value> {
    let stored = live.get("spec")?;
    let desired_spec = desired.get("spec")?;
    // The chart's admission policies reject any write that leaves an object without its labels and selector.
    let metadata = json!({ "uid": live.pointer("/metadata/uid"), "labels": desired.pointer("/metadata/labels") });
    let selector = desired_spec.get("selector")?;
    let spec = match (stored.get("minAvailable"), desired_spec.get("maxUnavailable")) {
        (Some(_), Some(max_unavailable)) => json!({ "selector": selector, "minAvailable": null, "maxUnavailable": max_unavailable }),
        _ => {
            json!({ "selector": selector, "ports": repaired_ports(stored.get("ports")?.as_array()?, desired_spec.get("ports")?.as_array()?)? })
        }
    };
    Some(json!({ "metadata": metadata, "spec": spec }))
}

/// Returns our ports plus those that others added, or `None` unless one of ours has a changed number or protocol. The API server preserves
/// `nodePort` by port name.
fn repaired_ports<'a>(live: &'a [Value], desired: &'a [Value]) -> Option<Vec<&'a Value>> {
    let same = |field: &str, one: &Value, other: &Value| one.get(field) == other.get(field);
    let same_number = |port: &Value, own: &Value| same("port", port, own) && same("protocol", port, own);
    let is_moved = |port: &Value| desired.iter().any(|own| same("name", port, own) && !same_number(port, own));
    let is_added = |port: &&Value| !desired.iter().any(|own| same("name", port, own) || same_number(port, own));
    let ports = desired.iter().chain(live.iter().filter(is_added));
    live.iter().any(is_moved).then(|| ports.collect())
}

/// Returns an owner reference that makes `owner` the controller of an object.
///
/// # Errors
/// [`Error::Pending`] if `owner` has no uid yet.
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

/// Whether `live` was left behind by an earlier KvCluster with the same data. The operator must have created it for this cluster id. It
/// either has no controller, or outlives its deleted controller because it shares another owner (a PVC) with `desired`.
fn is_left_behind(live: &ObjectMeta, desired: &ObjectMeta) -> bool {
    let id = label(desired, LABEL_CLUSTER_ID);
    if id.is_none() || label(live, LABEL_CLUSTER_ID) != id || label(live, LABEL_MANAGED_BY) != Some(MANAGER) {
        return false;
    }
    let is_shared = |owner: &OwnerReference| owner.controller != Some(true) && owners(desired).any(|expected| expected.uid == owner.uid);
    controller(live).is_none() || (deleted_owner_kind(live, desired).is_some() && owners(live).any(is_shared))
}

/// Returns the kind of the controller of `live` if that is a deleted predecessor with the same kind and name. The garbage collector then
/// removes the object.
fn deleted_owner_kind(live: &ObjectMeta, desired: &ObjectMeta) -> Option<String> {
    let owner = controller(live)?;
    let expected = controller(desired)?;
    (owner.kind == expected.kind && owner.name == expected.name).then(|| owner.kind.clone())
}

fn label<'a>(object: &'a ObjectMeta, key: &str) -> Option<&'a str> {
    object.labels.as_ref()?.get(key).map(String::as_str)
}

fn owners(object: &ObjectMeta) -> impl Iterator<Item = &OwnerReference> {
    object.owner_references.iter().flatten()
}

/// Whether `live` contains everything in `desired`. It may have more, such as defaults set by the API server.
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
        let own = [port("data", 8080)];
        let added = port("tls", 443);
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
        assert!(
            is_left_behind(&meta(MANAGER, "id", vec![claim()]), &desired),
            "the controller is deleted"
        );
        assert!(
            is_left_behind(&meta(MANAGER, "id", vec![deleted(), claim()]), &desired),
            "it survives its controller"
        );
        for (other, case) in [
            (meta(MANAGER, "id", vec![deleted()]), "it is collected with its controller"),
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
