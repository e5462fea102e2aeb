//! Deletes or evicts a member's pod, so that the StatefulSet recreates it. Preconditions ensure that only the observed pod is affected.

use k8s_openapi::api::core::v1::Pod;
use kube::{
    Api,
    api::{DeleteParams, EvictParams, Preconditions},
};

use crate::{
    cluster::observe::Member,
    error::{Error, was_written},
    runtime::context::Context,
};

/// Deletes a member's pod, unless it has changed since it was observed.
pub async fn recreate(context: &Context, namespace: &str, member: &Member, reason: &str) -> Result<(), Error> {
    let Some(params) = if_unchanged(member) else { return Ok(()) };
    if delete(context, namespace, &member.pod, &params).await? {
        tracing::info!(namespace, pod = member.pod, reason, "deleted a pod to recreate it");
    }
    Ok(())
}

/// Deletes a member's pod without waiting for its kubelet, unless it has changed since it was observed. Returns whether it was deleted.
pub async fn force_delete(context: &Context, namespace: &str, member: &Member) -> Result<bool, Error> {
    let Some(params) = if_unchanged(member) else { return Ok(false) };
    delete(context, namespace, &member.pod, &params.grace_period(0)).await
}

async fn delete(context: &Context, namespace: &str, pod: &str, params: &DeleteParams) -> Result<bool, Error> {
    let api: Api<Pod> = Api::namespaced(context.client.clone(), namespace);
    was_written(api.delete(pod, params).await, format!("delete Pod {namespace}/{pod}"))
}

/// Evicts a member's pod, unless it has been replaced since it was observed.
///
/// # Errors
/// [`Error::Pending`] if the PodDisruptionBudget forbids the eviction.
pub async fn evict(context: &Context, namespace: &str, member: &Member) -> Result<(), Error> {
    let Some(info) = &member.pod_info else { return Ok(()) };
    let api: Api<Pod> = Api::namespaced(context.client.clone(), namespace);
    let pod = &member.pod;
    // An eviction that fails its precondition still consumes the disruption budget for two minutes. So read the pod first, and do not
    // require its resource version, which any label change increments.
    let live = api
        .get_metadata_opt(pod)
        .await
        .map_err(Error::kubernetes(format!("read Pod {namespace}/{pod}")))?;
    if live.is_none_or(|live| live.metadata.uid != info.uid) {
        tracing::info!(namespace, pod, "skipped an eviction: the observed pod no longer exists");
        return Ok(());
    }
    let same_pod = Preconditions {
        uid: info.uid.clone(),
        resource_version: None,
    };
    let params = EvictParams {
        delete_options: Some(DeleteParams::default().preconditions(same_pod)),
        ..EvictParams::default()
    };
    match api.evict(pod, &params).await {
        Ok(_) => {
            tracing::info!(namespace, pod, "evicted a member's pod");
            Ok(())
        }
        Err(kube::Error::Api(status)) if status.code == 429 => Err(Error::Pending(format!(
            "the PodDisruptionBudget does not allow evicting {pod} now: another member is unavailable, or was recently"
        ))),
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        Err(error) => Err(Error::kubernetes(format!("evict Pod {namespace}/{pod}"))(error)),
    }
}

/// Preconditions on the observed UID and resource version. They spare a pod that has become ready in the meantime.
fn if_unchanged(member: &Member) -> Option<DeleteParams> {
    let info = member.pod_info.as_ref()?;
    Some(DeleteParams::default().preconditions(Preconditions {
        uid: info.uid.clone(),
        resource_version: info.resource_version.clone(),
    }))
}
