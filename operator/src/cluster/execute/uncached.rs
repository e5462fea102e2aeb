//! The claims of a shard, read past the cache: for steps that cannot be taken back.

use crate::{
    cluster::{
        observe::{Claim, claims::cluster_of, live_claims},
        validate::Validated,
    },
    error::Error,
    runtime::context::Context,
};

/// All of this cluster: also one of a pod that there is not may say that the group was formed.
pub(super) async fn claims(context: &Context, validated: &Validated) -> Result<Vec<Claim>, Error> {
    if validated.spec.storage.is_in_memory() {
        return Ok(Vec::new());
    }
    let mut claims = live_claims::all(context, &validated.namespace, &validated.names).await?;
    claims.retain(|claim| cluster_of(claim) == Some(validated.cluster_id.as_str()));
    Ok(claims)
}
