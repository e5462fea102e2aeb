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
    applied::Name,
    context::Context,
    quantity,
};
use crate::error::{Error, Kind};

/// The hash of what was applied last: a field that is no longer wanted is still in the object, and would not be missed otherwise.
const ANNOTATION_APPLIED: &str = "kvfleet.dev/applied-hash";

/// The version that no stored object has. An apply that names it creates an object, and conflicts with one that is there. A POST would do
/// that too, but leave the fields to another manager, from which no later apply could take one away.
const ABSENT: &str = "1";

/// Fields whose meaning changes by anything that is added: a selector with one more label may select nothing. An apply replaces each whole.
const EXACT: [&str; 4] = ["selector", "podSelector", "ingress", "egress"];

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
    let Some(change) = look(context, &desired).await? else {
        return Ok(());
    };
    check.await?;
    match write::<K>(context, change).await {
        // The looks at several objects may make the RoleBinding of their namespace at once: the others find it as they want it.
        Err(error) if error.kind() == Kind::Conflict && look(context, &desired).await?.is_none() => Ok(()),
        result => result,
    }
}

/// Adopts the object if it is an orphan that [`apply`] would adopt, and changes nothing else.
///
/// # Errors
/// As [`apply`].
pub async fn adopt_if_orphan<K: Object>(context: &Context, desired: &K) -> Result<(), Error> {
    match look(context, desired).await?.and_then(|change| change.orphan) {
        Some(orphan) => adopt::<K>(context, &orphan.0, &orphan.1).await,
        None => Ok(()),
    }
}

async fn write<K: Object>(context: &Context, change: Change) -> Result<(), Error> {
    let Change {
        key,
        hash,
        orphan,
        first,
        annotated,
    } = change;
    if let Some(orphan) = orphan {
        Box::pin(adopt::<K>(context, &orphan.0, &orphan.1)).await?;
    }
    let (kind, namespace, name) = &key;
    let api: Api<K> = Api::namespaced(context.client.clone(), namespace);
    if let Some(first) = first {
        let patched = api.patch_metadata(name, &PatchParams::apply(MANAGER), &Patch::Merge(first)).await;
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
    let change = look(context, desired).await?;
    Ok(change.map(|Change { key: (kind, _, name), .. }| format!("{kind} {name}")))
}

/// Whether `desired` is what was applied to `live` last, so that whatever differs is an edit by another.
pub fn was_applied<K: Object>(live: &K, desired: &K) -> bool {
    serde_json::to_value(desired).is_ok_and(|desired| live.annotations().get(ANNOTATION_APPLIED) == Some(&hash_of(&desired)))
}

fn hash_of(desired: &Value) -> String {
    crate::hash::short(desired.to_string().as_bytes())
}

/// What would be written.
struct Change {
    key: Name,
    hash: String,
    /// The metadata of the live object and its new controller, if it has none.
    orphan: Option<Box<(ObjectMeta, OwnerReference)>>,
    /// A merge patch that has to come before the apply.
    first: Option<Value>,
    annotated: Value,
}

/// None: the object is as wanted.
async fn look<K: Object>(context: &Context, desired: &K) -> Result<Option<Change>, Error> {
    let kind = K::kind(&()).into_owned();
    let name = desired.name_any();
    let namespace = desired.namespace().unwrap_or_default();
    let what = format!("apply {kind} {namespace}/{name}");
    let hash = hash_of(&to_value(desired, &what)?);
    let key = (kind.clone(), namespace.clone(), name.clone());
    let known = context.caches.version(&kind, &(namespace.clone(), name.clone()));
    if known.is_some() && context.applied.holds(&key, &hash, known.as_deref()) {
        return Ok(None);
    }

    let mut annotated = {
        let mut annotated = desired.clone();
        annotated.annotations_mut().insert(ANNOTATION_APPLIED.to_owned(), hash.clone());
        to_value(&annotated, &what)?
    };
    let api: Api<K> = Api::namespaced(context.client.clone(), &namespace);
    let live = api
        .get_opt(&name)
        .await
        .map_err(Error::kubernetes(format!("read {kind} {namespace}/{name}")))?;
    // An object that another owner makes between this read and the write is not taken over.
    let precondition = match &live {
        Some(live) => ("uid", live.uid()),
        None => ("resourceVersion", Some(ABSENT.to_owned())),
    };
    let (mut first, mut orphan) = (None, None);
    if let Some(live) = live {
        if !is_ours(live.meta(), desired.meta()) && !was_left(live.meta(), desired.meta()) && !is_orphan_of(live.meta(), desired.labels()) {
            return Err(match last_owner(live.meta(), desired.meta()) {
                Some(owner) => Error::BeingCollected { kind, name, owner },
                None => Error::NotOwned { kind, name },
            });
        }
        let stored = to_value(&live, &what)?;
        if covers(&stored, &annotated) {
            context.applied.record(key, hash, live.resource_version());
            return Ok(None);
        }
        first = clear_the_way(&stored, &annotated);
        let owner = controller(desired.meta()).filter(|_| controller(live.meta()).is_none());
        orphan = owner.map(|owner| Box::new((live.meta().clone(), owner.clone())));
    }
    if let Some(Value::Object(metadata)) = annotated.get_mut("metadata") {
        metadata.entry(precondition.0).or_insert(precondition.1.into());
    }
    Ok(Some(Change {
        key,
        hash,
        orphan,
        first,
        annotated,
    }))
}

/// A merge patch for what an apply cannot put right, because it leaves what others have added and the result would be refused: a Service's
/// port of our name under another number, or a budget's `minAvailable` beside our `maxUnavailable`.
fn clear_the_way(live: &Value, desired: &Value) -> Option<Value> {
    let (stored, wanted) = (live.get("spec")?, desired.get("spec")?);
    // The chart's admission policies let no write through that leaves an object without its labels and its selector.
    let metadata = json!({ "uid": live.pointer("/metadata/uid"), "labels": desired.pointer("/metadata/labels") });
    let selector = wanted.get("selector")?;
    let spec = match (stored.get("minAvailable"), wanted.get("maxUnavailable")) {
        (Some(_), Some(most)) => json!({ "selector": selector, "minAvailable": null, "maxUnavailable": most }),
        _ => json!({ "selector": selector, "ports": ports_put_back(stored.get("ports")?.as_array()?, wanted.get("ports")?.as_array()?)? }),
    };
    Some(json!({ "metadata": metadata, "spec": spec }))
}

/// Our ports and those that others added; none unless one of ours has another number or protocol. The API server keeps each name's `nodePort`.
fn ports_put_back<'a>(live: &'a [Value], desired: &'a [Value]) -> Option<Vec<&'a Value>> {
    let same = |field: &str, one: &Value, other: &Value| one.get(field) == other.get(field);
    let has_place = |port: &Value, own: &Value| same("port", port, own) && same("protocol", port, own);
    let is_moved = |port: &Value| desired.iter().any(|own| same("name", port, own) && !has_place(port, own));
    let is_added = |port: &&Value| !desired.iter().any(|own| same("name", port, own) || has_place(port, own));
    let ports = desired.iter().chain(live.iter().filter(is_added));
    live.iter().any(is_moved).then(|| ports.collect())
}

/// A reference that makes `owner` the controller of an object.
///
/// # Errors
/// [`Error::Waits`] for an object that the API server has not stored yet.
pub fn controller_of<K: Resource<DynamicType = ()>>(owner: &K) -> Result<OwnerReference, Error> {
    owner
        .controller_owner_ref(&())
        .ok_or_else(|| Error::Waits("the object has no uid yet".to_owned()))
}

fn to_value<K: Serialize>(object: &K, what: &str) -> Result<Value, Error> {
    serde_json::to_value(object).map_err(|error| Error::kubernetes(what)(kube::Error::SerdeError(error)))
}

fn is_ours(live: &ObjectMeta, desired: &ObjectMeta) -> bool {
    match controller(desired) {
        Some(wanted) => controller(live).is_some_and(|owner| owner.uid == wanted.uid),
        None => label(live, LABEL_MANAGED_BY) == Some(MANAGER),
    }
}

/// Whether it was left behind by an earlier KvCluster of the same data: the operator made it for this cluster id, and it has no controller,
/// or one that is gone by now and whose going it survives, because it shares another owner (a volume claim) with what is wanted.
fn was_left(live: &ObjectMeta, desired: &ObjectMeta) -> bool {
    let id = label(desired, LABEL_CLUSTER_ID);
    if id.is_none() || label(live, LABEL_CLUSTER_ID) != id || label(live, LABEL_MANAGED_BY) != Some(MANAGER) {
        return false;
    }
    let is_shared = |owner: &OwnerReference| owner.controller != Some(true) && owners(desired).any(|wanted| wanted.uid == owner.uid);
    controller(live).is_none() || (last_owner(live, desired).is_some() && owners(live).any(is_shared))
}

/// The kind of the owner, where it is an object of the same kind and name that lived before: then the object goes by itself.
fn last_owner(live: &ObjectMeta, desired: &ObjectMeta) -> Option<String> {
    let (owner, wanted) = (controller(live)?, controller(desired)?);
    (owner.kind == wanted.kind && owner.name == wanted.name).then(|| owner.kind.clone())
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
            Some(live) if EXACT.contains(&key.as_str()) && has_more(live, desired) => false,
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
fn has_more(live: &Value, desired: &Value) -> bool {
    match (live, desired) {
        (Value::Object(live), _) => live
            .iter()
            .any(|(key, live)| desired.get(key).is_none_or(|desired| has_more(live, desired))),
        (Value::Array(live), Value::Array(desired)) => live.iter().zip(desired).any(|(live, desired)| has_more(live, desired)),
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
    fn a_quantity_in_another_unit_is_no_difference() {
        let limits = |cpu, memory| json!({ "limits": { "cpu": cpu, "memory": memory } });
        assert!(covers(&limits("700m", "1Gi"), &limits("0.7", "1024Mi")));
        assert!(!covers(&limits("700m", "1Gi"), &limits("0.7", "1G")));
        assert!(!covers(&json!({ "label": "1" }), &json!({ "label": "1.0" })));
    }

    #[test]
    fn what_the_api_server_filled_in_is_no_difference() {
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
    fn what_is_added_to_a_selector_or_a_rule_is_a_difference() {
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
    fn a_moved_port_is_put_back_and_an_added_one_stays() {
        let port = |name: &str, number: u16| json!({ "name": name, "port": number, "protocol": "TCP" });
        let (own, added) = ([port("data", 8080)], port("tls", 443));
        assert_eq!(ports_put_back(&[port("data", 8080), added.clone()], &own), None);
        let edited = [port("data", 80), added.clone(), port("in-its-place", 8080)];
        assert_eq!(ports_put_back(&edited, &own), Some(vec![&own[0], &added]));
    }

    #[test]
    fn what_an_earlier_object_of_the_same_data_left_behind_is_taken_over() {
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
        let gone = || owner("KvCluster", "prod", "old", Some(true));
        assert!(was_left(&meta(MANAGER, "id", vec![claim()]), &desired), "the controller is gone");
        assert!(
            was_left(&meta(MANAGER, "id", vec![gone(), claim()]), &desired),
            "it survives its controller"
        );
        for (other, why) in [
            (meta(MANAGER, "id", vec![gone()]), "it goes with its controller"),
            (meta(MANAGER, "other", vec![claim()]), "another cluster's"),
            (meta("someone", "id", vec![claim()]), "not the operator's"),
            (
                meta(MANAGER, "id", vec![owner("Other", "x", "y", Some(true)), claim()]),
                "another controller's",
            ),
        ] {
            assert!(!was_left(&other, &desired), "{why}");
        }
    }

    #[test]
    fn only_the_same_controller_makes_an_object_ours() {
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
