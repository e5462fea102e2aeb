//! Selects a KvCluster, interprets its state, and edits its spec.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, ManagedFieldsEntry};
use kube::{
    Resource, ResourceExt,
    api::{GetParams, Patch, PatchParams},
    core::Request,
};
use kvfleet_crds::{
    KvCluster, KvClusterStatus, Tenant,
    conditions::{ConditionType, Reason, find},
};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{
    connect::{ApiCall, Kubernetes, Scope},
    context::Context,
    error::{Error, ErrorKind, Result},
};

/// Owns the fields that the commands write.
pub const FIELD_MANAGER: &str = "kubectl-kv";
/// A write fails if the operator has just written the status, which it does every second during moves.
const WRITE_ATTEMPTS: usize = 20;

/// Returns the Tenant of `-t`, if that is given.
pub async fn selected_tenant(context: &Context) -> Result<Option<Tenant>> {
    match &context.options.tenant {
        Some(name) => Ok(Some(context.kubernetes().await?.named_or_only(Some(name), "-t NAME").await?)),
        None => Ok(None),
    }
}

/// Returns the cluster of `tenant`, the named one, or the only one in the namespace.
pub async fn select(kubernetes: &Kubernetes, name: Option<&str>, tenant: Option<&Tenant>) -> Result<KvCluster> {
    let Some(tenant) = tenant else {
        return kubernetes.named_or_only(name, "the argument CLUSTER").await;
    };
    kubernetes.cluster_of_tenant(tenant, name).await
}

/// Returns `KvCluster namespace/name`.
pub fn label(cluster: &KvCluster) -> String {
    format!("KvCluster {}/{}", cluster.namespace().unwrap_or_default(), cluster.name_any())
}

/// Returns the status, unless it describes an earlier spec.
pub fn current_status(cluster: &KvCluster) -> Option<&KvClusterStatus> {
    let status = cluster.status.as_ref();
    status.filter(|status| status.observed_generation == cluster.metadata.generation)
}

/// Describes the wait for [`current_status`].
pub fn awaiting_operator(cluster: &KvCluster) -> String {
    let generation = cluster.metadata.generation.unwrap_or_default();
    format!("waiting for the operator to reconcile generation {generation}")
}

/// Returns the condition of this type if it is true.
pub fn true_condition(conditions: &[Condition], type_: ConditionType) -> Option<&Condition> {
    find(conditions, type_).filter(|condition| condition.status == "True")
}

/// Fails if the operator would defer a request, and execute it at some later time.
pub fn check_active(cluster: &KvCluster) -> Result<()> {
    let maintenance = &cluster.spec.maintenance;
    let label = label(cluster);
    let state = match (maintenance.paused, maintenance.hibernated) {
        _ if cluster.metadata.deletion_timestamp.is_some() => return Err(Error::conflict(format!("{label} is being deleted"))),
        (true, _) => "paused",
        (_, true) => "hibernated",
        _ => return check_managed(cluster),
    };
    Err(Error::conflict(format!(
        "{label} is {state}: set spec.maintenance.{state} to false"
    )))
}

/// Fails for a cluster below the floor of the feature level. The operator's message names the way to upgrade it.
fn check_managed(cluster: &KvCluster) -> Result<()> {
    let status = cluster.status.as_ref();
    match status.and_then(|status| true_condition(&status.conditions, ConditionType::DEGRADED)) {
        Some(degraded) if degraded.reason == Reason::STOP_REQUIRED.as_str() => Err(Error::conflict(format!(
            "{} must be upgraded first: {}",
            label(cluster),
            degraded.message
        ))),
        _ => Ok(()),
    }
}

/// The API of one KvCluster. Its calls fail if the object has been deleted and created again.
pub struct ClusterApi<'a> {
    pub kubernetes: &'a Kubernetes,
    pub namespace: String,
    pub name: String,
    uid: String,
}

impl<'a> ClusterApi<'a> {
    pub fn new(kubernetes: &'a Kubernetes, cluster: &KvCluster) -> Self {
        ClusterApi {
            kubernetes,
            namespace: cluster.namespace().unwrap_or_default(),
            name: cluster.name_any(),
            uid: cluster.uid().unwrap_or_default(),
        }
    }

    pub fn scope(&self) -> Scope<'_> {
        Scope::Namespace(&self.namespace)
    }

    fn call(&self, verb: &'static str) -> ApiCall {
        ApiCall::new::<KvCluster>(verb, self.scope()).named(&self.name)
    }

    fn get_request(&self) -> Result<axum::http::Request<Vec<u8>>> {
        let request = Request::new(KvCluster::url_path(&(), Some(&self.namespace)));
        request.get(&self.name, &GetParams::default()).map_err(Error::other)
    }

    pub async fn get(&self) -> Result<KvCluster> {
        Ok(self.get_with_json().await?.0)
    }

    /// Also returns the object as the API server has sent it.
    pub async fn get_with_json(&self) -> Result<(KvCluster, Value)> {
        let request = self.kubernetes.client.request::<Value>(self.get_request()?);
        let object = self.kubernetes.call(&self.call("get"), request).await?;
        let cluster = KvCluster::deserialize(&object).map_err(Error::other)?;
        if cluster.uid().as_ref() != Some(&self.uid) {
            return Err(Error::not_found(format!("{} was deleted and created again", label(&cluster))));
        }
        Ok((cluster, object))
    }

    /// Reads the object as in [`ClusterApi::get_with_json`], and passes it to `write`. Repeats both while `write` returns `None`, which
    /// means that the object has changed since it was read.
    pub async fn edit<T>(&self, write: impl AsyncFn(&KvCluster, &Value) -> Result<Option<T>>) -> Result<T> {
        for attempt in 0..WRITE_ATTEMPTS {
            // The client repeats a write whose response was 503 or 504, so the change behind a conflict may be this command's own.
            let (cluster, object) = self.get_with_json().await.map_err(|error| match attempt {
                0 => error,
                _ => Error::new(ErrorKind::OutcomeUnknown, error),
            })?;
            if let Some(result) = write(&cluster, &object).await? {
                return Ok(result);
            }
        }
        Err(Error::unavailable(
            "the KvCluster keeps changing, so the edit was not made: try again",
        ))
    }

    /// Like [`ClusterApi::patch_spec`], for fields of `spec.maintenance`.
    pub async fn patch_maintenance(&self, read: &KvCluster, fields: &Value) -> Result<Option<KvCluster>> {
        self.patch_spec(read, &json!({"maintenance": fields})).await
    }

    /// Merges `fields` into the spec. Returns `None`, and changes nothing, if the object has changed since `read` was read.
    pub async fn patch_spec(&self, read: &KvCluster, fields: &Value) -> Result<Option<KvCluster>> {
        let patch = json!({"metadata": {"resourceVersion": read.resource_version()}, "spec": fields});
        self.patch(PatchParams::default(), &patch).await
    }

    /// Like [`ClusterApi::patch_spec`], but replaces `metadata.managedFields`.
    pub async fn set_managed_fields(&self, read: &KvCluster, entries: &[ManagedFieldsEntry]) -> Result<Option<KvCluster>> {
        let patch = json!({"metadata": {"managedFields": entries, "resourceVersion": read.resource_version()}});
        self.patch(PatchParams::default(), &patch).await
    }

    /// Checks in a dry run that the caller may set `fields`, and that the API server accepts them.
    pub async fn check_spec(&self, fields: &Value) -> Result<()> {
        let patch = json!({"spec": fields});
        self.patch(PatchParams::default().dry_run(), &patch).await.map(drop)
    }

    async fn patch(&self, mut params: PatchParams, patch: &Value) -> Result<Option<KvCluster>> {
        params.field_manager = Some(FIELD_MANAGER.to_owned());
        // Without strict validation, an older CRD drops an unknown field silently.
        let params = params.validation_strict();

        let api = self.kubernetes.api::<KvCluster>(self.scope());
        let call = self.call("patch");
        let patch = Patch::Merge(patch);
        let call = if params.dry_run { call.dry_run() } else { call };
        match self.kubernetes.call(&call, api.patch(&self.name, &params, &patch)).await {
            Ok(patched) => Ok(Some(patched)),
            Err(error) if error.kind == ErrorKind::ConditionFailed => Ok(None),
            Err(error) => Err(match error.message.split_once("unknown field ") {
                Some((_, field)) => Error::other(format!(
                    "the installed KvCluster CRD has no field {field}: upgrade the CRDs and the operator; nothing was changed"
                )),
                None => error,
            }),
        }
    }
}
