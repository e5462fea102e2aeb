//! The volume claims that pods to come will mount. What carries no label of ours is not in the cache, and a StatefulSet takes claims by
//! their names.
//!
//! In: numbers of pods. Out: their claims, from the API server itself. Absent: whose they are.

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

/// How long the claims of pods that are being made are taken from memory.
const CACHE_TTL: Duration = Duration::from_secs(2);

/// The claims of pods to come, as the API server told them last: at most seven.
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

/// Adds the claims of pods to come. A set that is about to grow mounts what this finds, so it is read then; one that was told to make these
/// pods before may take minutes for it, and a look every 200 ms finds the last answer as long as it is fresh.
pub async fn add_future(
    context: &Context,
    namespace: &str,
    names: &ClusterNames,
    ordinals: Range<u32>,
    is_scaled: bool,
    observed: &mut Observed,
    cache: &mut Option<CachedClaims>,
) {
    let previous = cache.take().filter(|read| is_scaled && read.is_valid_for(&ordinals, Instant::now()));
    if ordinals.is_empty() {
        return;
    }
    if let Some(previous) = previous {
        // What is in the cache is newer.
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

/// Drops the cached claims beyond `replicas` that no longer exist. Until a group is found, each such claim gets a pod, and the pod of one
/// that is gone would make a new claim. Without such claims nothing is read.
///
/// # Errors
/// [`Error::Kubernetes`]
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

/// The claims of all pods that the cluster can ever have, from the API server itself.
///
/// # Errors
/// [`Error::Kubernetes`]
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
