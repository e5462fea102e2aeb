//! Reads a shard's PVCs from the API server, bypassing the cache, for irreversible steps.

use crate::{
    cluster::{
        observe::{Claim, claims::cluster_of, live_claims},
        validate::Validated,
    },
    error::Error,
    runtime::context::Context,
};

/// Returns all PVCs of the shard that belong to this cluster. Even one without a pod may be marked as formed.
pub(super) async fn claims(context: &Context, validated: &Validated) -> Result<Vec<Claim>, Error> {
    if validated.spec.storage.is_in_memory() {
        return Ok(Vec::new());
    }
    let mut claims = live_claims::all(context, &validated.namespace, &validated.names).await?;
    claims.retain(|claim| cluster_of(claim) == Some(validated.cluster_id.as_str()));
    Ok(claims)
}
