//! A pod that goes, so that its StatefulSet makes it again.
//!
//! In: a member as seen. Out: the deletion, on the condition that it is the pod that was seen. Absent: the decision.

use k8s_openapi::api::core::v1::Pod;
use kube::{
    Api,
    api::{DeleteParams, EvictParams, Preconditions},
};

use crate::{cluster::observe::Member, error::Error, runtime::context::Context};

/// Deletes the pod of a member, if it is as it was seen.
///
/// # Errors
/// [`Error::Kubernetes`]
pub async fn recreate(context: &Context, namespace: &str, member: &Member, reason: &str) -> Result<(), Error> {
    let Some(params) = if_unchanged(member) else { return Ok(()) };
    if delete(context, namespace, &member.pod, &params).await? {
        tracing::info!(namespace, pod = member.pod, reason, "a pod is made again");
    }
    Ok(())
}

/// Removes the pod of a member from the API server without waiting for its kubelet, if it is as it was seen. Returns whether it did.
///
/// # Errors
/// [`Error::Kubernetes`]
pub async fn force_delete(context: &Context, namespace: &str, member: &Member) -> Result<bool, Error> {
    let Some(params) = if_unchanged(member) else { return Ok(false) };
    delete(context, namespace, &member.pod, &params.grace_period(0)).await
}

async fn delete(context: &Context, namespace: &str, pod: &str, params: &DeleteParams) -> Result<bool, Error> {
    let api: Api<Pod> = Api::namespaced(context.client.clone(), namespace);
    match api.delete(pod, params).await {
        Ok(_) => Ok(true),
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(false),
        Err(error) => Err(Error::kubernetes(format!("delete Pod {namespace}/{pod}"))(error)),
    }
}

/// Has the pod of a member evicted, if it is the pod that was seen and no other member is away.
///
/// # Errors
/// [`Error::Pending`]; [`Error::Kubernetes`]
pub async fn evict(context: &Context, namespace: &str, member: &Member) -> Result<(), Error> {
    let Some(info) = &member.pod_info else { return Ok(()) };
    let (api, pod): (Api<Pod>, _) = (Api::namespaced(context.client.clone(), namespace), &member.pod);
    // An eviction that fails on its precondition has used the budget already, for two minutes. So the pod is read first, and its version,
    // which any label changes, is no condition.
    let live = api
        .get_metadata_opt(pod)
        .await
        .map_err(Error::kubernetes(format!("read Pod {namespace}/{pod}")))?;
    if live.is_none_or(|live| live.metadata.uid != info.uid) {
        tracing::info!(namespace, pod, "a pod is not evicted: the one that was seen is gone");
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
            tracing::info!(namespace, pod, "a member's pod is evicted");
            Ok(())
        }
        Err(kube::Error::Api(status)) if status.code == 429 => Err(Error::Pending(format!(
            "the PodDisruptionBudget does not let {pod} go now: another member is away, or was a moment ago"
        ))),
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        Err(error) => Err(Error::kubernetes(format!("evict Pod {namespace}/{pod}"))(error)),
    }
}

/// On the condition that it is the pod that was seen, as it was seen: one that has become ready in the meantime has another version.
fn if_unchanged(member: &Member) -> Option<DeleteParams> {
    let info = member.pod_info.as_ref()?;
    Some(DeleteParams::default().preconditions(Preconditions {
        uid: info.uid.clone(),
        resource_version: info.resource_version.clone(),
    }))
}
