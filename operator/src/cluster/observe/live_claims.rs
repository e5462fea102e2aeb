//! Reads PVCs by name from the API server. A StatefulSet mounts PVCs by name, but the cache holds only those with the operator's labels.

use std::{
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::{Api, ResourceExt};
use kvfleet_crds::names::ClusterNames;

use super::{Claim, Observed, claims::ordinal};
use crate::{cluster::shard::MAX_PODS, error::Error, runtime::context::Context};

/// Time for which a read is reused while pods are being created.
const CACHE_TTL: Duration = Duration::from_secs(2);

/// The last read of the PVCs of future pods, at most seven.
pub struct CachedClaims {
    read_at: Instant,
    ordinals: Range<u32>,
    claims: Vec<Claim>,
}

impl CachedClaims {
    fn is_valid_for(&self, ordinals: &Range<u32>, now: Instant) -> bool {
        let covers = self.ordinals.start <= ordinals.start && ordinals.end <= self.ordinals.end;
        covers && now.saturating_duration_since(self.read_at) < CACHE_TTL
    }
}

/// Adds the PVCs of future pods to `observed`.
///
/// Before a scale-up they are always read, because the new pods will mount them. Once the StatefulSet `is_scaled`, creating the pods may
/// take minutes, so the reconciles, which run every 200 ms, reuse the last read while it is fresh.
pub async fn add_future(
    context: &Context,
    namespace: &str,
    names: &ClusterNames,
    ordinals: Range<u32>,
    is_scaled: bool,
    observed: &mut Observed,
    cache: &mut Option<CachedClaims>,
) {
    let previous = cache
        .take()
        .filter(|read| is_scaled && read.is_valid_for(&ordinals, Instant::now()));
    if ordinals.is_empty() {
        return;
    }
    if let Some(previous) = previous {
        // The watch cache is more recent.
        let is_new = |claim: &&Claim| !observed.claims.iter().any(|cached| cached.name_any() == claim.name_any());
        let claims: Vec<Claim> = previous.claims.iter().filter(is_new).cloned().collect();
        observed.claims.extend(claims);
        *cache = Some(previous);
        return;
    }
    match read_range(context, namespace, names, ordinals.clone()).await {
        Ok(claims) => {
            observed
                .claims
                .retain(|previous| !claims.iter().any(|claim| claim.name_any() == previous.name_any()));
            observed.claims.extend(claims.iter().cloned());
            *cache = Some(CachedClaims {
                read_at: Instant::now(),
                ordinals,
                claims,
            });
        }
        Err(error) => observed.fetch_error = Some(error),
    }
}

/// Drops the cached PVCs beyond `replicas` that no longer exist. Until a group is found, each such PVC gets a pod, and the pod of a deleted
/// one would create a new PVC. Reads nothing if there are no such PVCs.
pub async fn confirm_surplus(
    context: &Context,
    namespace: &str,
    names: &ClusterNames,
    replicas: u32,
    claims: &mut Vec<Claim>,
) -> Result<(), Error> {
    let surplus = |claim: &Claim| ordinal(names, &claim.name_any()).filter(|ordinal| *ordinal >= replicas);
    let Some(highest) = claims.iter().filter_map(surplus).max() else {
        return Ok(());
    };
    let live = read_range(context, namespace, names, replicas..highest + 1).await?;
    claims.retain(|claim| surplus(claim).is_none() || live.iter().any(|live| live.uid() == claim.uid()));
    Ok(())
}

/// Reads the PVCs of all possible ordinals of the shard.
pub async fn all(context: &Context, namespace: &str, names: &ClusterNames) -> Result<Vec<Claim>, Error> {
    read_range(context, namespace, names, 0..MAX_PODS).await
}

async fn read_range(context: &Context, namespace: &str, names: &ClusterNames, ordinals: Range<u32>) -> Result<Vec<Claim>, Error> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(context.client.clone(), namespace);
    let mut claims = Vec::new();
    for ordinal in ordinals.start..ordinals.end.min(MAX_PODS) {
        let name = names.claim(names.shard(), ordinal);
        let claim = api
            .get_opt(&name)
            .await
            .map_err(Error::kubernetes(format!("read PersistentVolumeClaim {namespace}/{name}")))?;
        claims.extend(claim.map(Arc::new));
    }
    Ok(claims)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cached_claims_are_valid_for_covered_ordinals_until_ttl() {
        let read = CachedClaims {
            read_at: Instant::now(),
            ordinals: 1..5,
            claims: Vec::new(),
        };
        assert!(read.is_valid_for(&(1..5), read.read_at) && read.is_valid_for(&(3..5), read.read_at + CACHE_TTL / 2));
        for ordinals in [0..5, 1..6] {
            assert!(!read.is_valid_for(&ordinals, read.read_at), "{ordinals:?}");
        }
        assert!(!read.is_valid_for(&(1..5), read.read_at + CACHE_TTL));
    }
}
