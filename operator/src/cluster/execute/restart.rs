//! A member's pod is restarted.
//!
//! In: a [`Restart`] of the plan. Out: the pod's eviction, which Kubernetes refuses while a drain takes another member away. Absent: the
//! decision.

use std::net::SocketAddr;

use kvfleet_api::admin::Fenced;
use kvfleet_client::admin::AdminClient;

use super::pods::{evict, make_again};
use crate::{
    cluster::{
        observe::Observed,
        plan::restart::{Act, Restart},
    },
    error::Error,
    runtime::context::Context,
};

/// Does what is due.
///
/// # Errors
/// [`Error::Waits`]; [`Error::Kubernetes`].
pub async fn execute(context: &Context, observed: &Observed, restart: &Restart) -> Result<(), Error> {
    let namespace = observed.namespace();
    for member in &observed.members {
        match &restart.act {
            Act::HandOver(pod) if *pod == member.pod => hand_over(observed, pod).await?,
            Act::Evict(pod) if *pod == member.pod => evict(context, &namespace, member).await?,
            Act::Delete(pod) if *pod == member.pod => make_again(context, &namespace, member, "it is down under an earlier spec").await?,
            Act::Remake(pods) if pods.contains(&member.pod) => make_again(context, &namespace, member, "it did not come up").await?,
            _ => {}
        }
    }
    Ok(())
}

/// Asks the primary in this pod to let another member lead.
///
/// # Errors
/// [`Error::Waits`]; [`Error::Member`].
pub async fn hand_over(observed: &Observed, pod: &str) -> Result<(), Error> {
    let (admin, address) = reach(observed, pod)?;
    admin
        .transfer_leadership(address)
        .await
        .map_err(Error::member(format!("hand over the leadership of {pod}")))?;
    tracing::info!(namespace = observed.namespace(), pod, "the primary has handed over");
    Ok(())
}

/// Tells the member in this pod whether it is fenced.
///
/// # Errors
/// [`Error::Waits`]; [`Error::Member`].
pub async fn fence(observed: &Observed, pod: &str, fenced: Fenced) -> Result<(), Error> {
    let (admin, address) = reach(observed, pod)?;
    admin
        .put_fenced(address, fenced)
        .await
        .map_err(Error::member(format!("change the fence of {pod}")))
}

fn reach<'a>(observed: &'a Observed, pod: &str) -> Result<(&'a AdminClient, SocketAddr), Error> {
    let member = observed.members.iter().find(|member| member.pod == pod);
    let way = observed.admin.as_ref().zip(member.and_then(|member| member.seen.as_ref()?.address));
    way.ok_or_else(|| Error::Waits(format!("waiting until {pod} has an address")))
}
