//! Executes a [`Restart`] step. Kubernetes rejects the eviction while a node drain disrupts another member.

use std::net::SocketAddr;

use kvfleet_api::admin::Fenced;
use kvfleet_client::admin::AdminClient;

use super::pods::{evict, recreate};
use crate::{
    cluster::{
        observe::Observed,
        plan::{
            restart::{Action, Restart},
            switchover::Transfer,
        },
    },
    error::Error,
    runtime::context::Context,
};

pub async fn execute(context: &Context, observed: &Observed, restart: &Restart) -> Result<(), Error> {
    let namespace = observed.namespace();
    for member in &observed.members {
        match &restart.action {
            Action::TransferLeadership(pod) if *pod == member.pod => transfer_leadership(observed, pod).await?,
            Action::Evict(pod) if *pod == member.pod => evict(context, &namespace, member).await?,
            Action::Delete(pod) if *pod == member.pod => {
                recreate(context, &namespace, member, "it is down and has an outdated spec").await?
            }
            Action::Recreate(pods) if pods.contains(&member.pod) => recreate(context, &namespace, member, "it did not come up").await?,
            _ => {}
        }
    }
    Ok(())
}

/// Requests a leadership transfer from the primary in this pod.
pub async fn transfer_leadership(observed: &Observed, pod: &str) -> Result<(), Error> {
    let (admin, address) = admin_endpoint(observed, pod)?;
    admin
        .transfer_leadership(address)
        .await
        .map_err(Error::member(format!("transfer leadership from {pod}")))?;
    tracing::info!(namespace = observed.namespace(), pod, "the primary has transferred leadership");
    Ok(())
}

/// Requests the transfer of `maintenance.switchover`. A member that is no longer the primary ignores it.
pub async fn switch_over(observed: &Observed, transfer: &Transfer) -> Result<(), Error> {
    let pod = &transfer.from;
    let (admin, address) = admin_endpoint(observed, pod)?;
    admin
        .transfer_leadership_to(address, &transfer.candidates)
        .await
        .map_err(Error::member(format!("transfer leadership from {pod}")))?;
    tracing::info!(
        namespace = observed.namespace(),
        pod,
        "the primary has transferred leadership on request"
    );
    Ok(())
}

/// Fences or unfences the member in this pod.
pub async fn set_fenced(observed: &Observed, pod: &str, fenced: Fenced) -> Result<(), Error> {
    let (admin, address) = admin_endpoint(observed, pod)?;
    admin
        .put_fenced(address, fenced)
        .await
        .map_err(Error::member(format!("change the fence of {pod}")))
}

fn admin_endpoint<'a>(observed: &'a Observed, pod: &str) -> Result<(&'a AdminClient, SocketAddr), Error> {
    let member = observed.members.iter().find(|member| member.pod == pod);
    let endpoint = observed
        .admin
        .as_ref()
        .zip(member.and_then(|member| member.pod_info.as_ref()?.address));
    endpoint.ok_or_else(|| Error::Pending(format!("waiting until {pod} has an address")))
}
