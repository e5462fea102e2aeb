//! Removes records that a range delete hides, for a request that waits for that.

use tokio::time::Instant;

use crate::{
    limits::slicer::Slicer,
    raft::{ForwardCost, Group, ProposeError},
    state::{Command, HiddenKeys, RequestId, Response, TenantId},
};

/// Removes `hidden`, in slices that end before `finish_by`. Returns the response to the last one.
pub(in crate::app) async fn reap(
    group: &Group,
    tenant: TenantId,
    mut hidden: HiddenKeys,
    request: Option<RequestId>,
    finish_by: Instant,
    deadline: Instant,
) -> Result<Response, ProposeError> {
    let mut slicer = Slicer::new(group.scheduler(), finish_by.min(deadline));
    loop {
        let length = slicer.next_len(hidden.keys.iter().map(|key| key.len() as u64));
        let keys = hidden.keys.drain(..length).collect();
        // Without `next`, the range delete would end, and the remaining records would reappear.
        let next = hidden.keys.first().or(hidden.next.as_ref()).cloned();
        let slice = HiddenKeys { keys, next, ..hidden };
        let cost = ForwardCost::part(slice.bytes());
        let response = group
            .propose_with_cost(Command::reap_range(tenant, slice, request), cost, deadline)
            .await?;
        if hidden.keys.is_empty() || !matches!(response, Response::RangeDeleted(_)) {
            return Ok(response);
        }
    }
}
