//! The volume claims of a cluster: which are its own, what they say of it, and which of other owners stand in its way.
//!
//! In: the metadata of claims, and the status. Out: the cluster's id, the claims whose group was formed, why the cluster must not grow.
//! A claim is this cluster's only by its exact name: copies that people, backup tools and CSI drivers make keep the labels, and belong to
//! those who made them. Absent: reads and writes.

use kube::ResourceExt;
use kvfleet_crds::{
    cluster::Formation,
    conditions::Reason,
    names::{ANNOTATION_FORMED, ClusterNames, LABEL_CLUSTER_ID},
};

use super::{Claim, Observed};
use crate::{
    cluster::shard::{MAX_PODS, MAX_SHARDS, replicas},
    error::Error,
};

/// A volume claim that says that its group was formed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormedClaim {
    pub name: String,
    pub pod: String,
}

/// The number of the pod that mounts the claim of this name; none for a claim that no pod of the cluster can ever mount.
pub fn ordinal(names: &ClusterNames, claim: &str) -> Option<u32> {
    (0..MAX_PODS).find(|ordinal| names.claim(names.shard(), *ordinal) == claim)
}

/// The shard whose pod mounts the claim of this name.
pub fn shard_of(names: &ClusterNames, claim: &str) -> Option<u32> {
    (0..MAX_SHARDS).find(|shard| ordinal(&names.clone().in_shard(*shard), claim).is_some())
}

/// Those that pods of the cluster mount, or would.
pub fn filter_by_name(names: &ClusterNames, claims: Vec<Claim>) -> Vec<Claim> {
    let has_member_name = |claim: &Claim| ordinal(names, &claim.name_any()).is_some();
    claims.into_iter().filter(has_member_name).collect()
}

/// The cluster whose data the claim holds.
pub fn cluster_of(claim: &Claim) -> Option<&str> {
    claim.labels().get(LABEL_CLUSTER_ID).map(String::as_str)
}

/// Whether the claim says that its group was formed.
pub fn is_formed(claim: &Claim) -> bool {
    claim.annotations().contains_key(ANNOTATION_FORMED)
}

/// The cluster that the claims hold data of; none where they hold none. Those that the wanted pods mount decide; where there are none, the
/// others do, because a group may be larger than its KvCluster is now.
///
/// # Errors
/// [`Error::Halted`] with `ForeignVolumes` where they do not agree.
pub fn infer_cluster_id(names: &ClusterNames, known_id: Option<&str>, claims: &[Claim], replicas: u32) -> Result<Option<String>, Error> {
    let mut id = known_id.map(str::to_owned);
    let (desired, others): (Vec<&Claim>, Vec<&Claim>) = claims
        .iter()
        .partition(|claim| ordinal(names, &claim.name_any()).is_some_and(|ordinal| ordinal < replicas));
    let has_own = known_id.is_some() || desired.iter().any(|claim| cluster_of(claim).is_some());
    for claim in desired
        .into_iter()
        .chain(others.into_iter().filter(|claim| !has_own && is_formed(claim)))
    {
        match (cluster_of(claim), &id) {
            (None, _) => return Err(foreign_error(claim, None)),
            (Some(found), Some(known_id)) if found != known_id => return Err(foreign_error(claim, Some(known_id))),
            (Some(found), _) => id = Some(found.to_owned()),
        }
    }
    Ok(id)
}

/// How many pods the formed claims of a cluster need: all of them may be needed for a majority.
pub fn required_pods(names: &ClusterNames, id: Option<&str>, claims: &[Claim]) -> u32 {
    let formed = claims
        .iter()
        .filter(|claim| id.is_some() && cluster_of(claim) == id && is_formed(claim));
    let ordinals = formed.filter_map(|claim| ordinal(names, &claim.name_any()));
    ordinals.max().map_or(0, |ordinal| ordinal + 1)
}

/// The id of an observed cluster: status is a copy that dies with the object; after it, the claims say which cluster their data is of;
/// where there are none, the cluster is new and takes the object's uid, which is as unique, and the same however often this is asked.
///
/// # Errors
/// [`Error::Halted`] with `ForeignVolumes`; [`Error::Pending`].
pub fn cluster_id(observed: &Observed) -> Result<String, Error> {
    let names = observed.names();
    let known_id = observed.status.cluster_id.as_deref();
    let is_formed = observed.formation() == Formation::Formed;
    // What a group that runs would only grow into stops nothing but that: see `no_growth`.
    let size = match is_formed {
        true => observed.size,
        false => replicas(&observed.cluster),
    };
    let id = infer_cluster_id(&names, known_id, &observed.claims, size)?
        .or_else(|| observed.cluster.uid())
        .ok_or_else(|| Error::Pending("the KvCluster has no uid yet".to_owned()))?;
    let mounted = |claim: &&Claim| ordinal(&names, &claim.name_any()).is_some_and(|ordinal| ordinal < observed.size);
    match observed
        .claims
        .iter()
        .filter(mounted)
        .find(|claim| cluster_of(claim) != Some(id.as_str()))
    {
        Some(claim) => Err(foreign_error(claim, Some(&id))),
        None => Ok(id),
    }
}

/// Why a group that runs must not get more pods: for people. The claim of a pod to come is another owner's.
pub fn scale_up_blocker(observed: &Observed) -> Option<String> {
    if observed.formation() != Formation::Formed {
        return None;
    }
    let names = observed.names();
    let id = observed.status.cluster_id.as_deref();
    let new_ordinals = observed.size..replicas(&observed.cluster);
    let foreign_claim = observed.claims.iter().find(|claim| {
        let ordinal = ordinal(&names, &claim.name_any());
        ordinal.is_some_and(|ordinal| new_ordinals.contains(&ordinal)) && cluster_of(claim) != id
    })?;
    let owner = cluster_of(foreign_claim).map_or_else(
        || "belongs to no kvfleet cluster".to_owned(),
        |other| format!("belongs to cluster {other}"),
    );
    Some(format!(
        "the cluster keeps {} pods and does not grow to {}: the volume claim {} {owner}, and a new pod would write into it. Move its data to \
         a claim of another name, or set spec.replicas back",
        observed.size,
        new_ordinals.end,
        foreign_claim.name_any()
    ))
}

/// The claims of this cluster that say that its group was formed.
pub fn formed(observed: &Observed) -> Vec<FormedClaim> {
    let names = observed.names();
    let Ok(id) = cluster_id(observed) else { return Vec::new() };
    let own = observed
        .claims
        .iter()
        .filter(|claim| cluster_of(claim) == Some(id.as_str()) && is_formed(claim));
    own.filter_map(|claim| {
        let name = claim.name_any();
        let pod = names.pod(names.shard(), ordinal(&names, &name)?);
        Some(FormedClaim { name, pod })
    })
    .collect()
}

/// The data may be anything and any owner's, so the way out leaves it where it is.
fn foreign_error(claim: &Claim, known_id: Option<&str>) -> Error {
    let name = claim.name_any();
    let message = match (cluster_of(claim), known_id) {
        (None, _) => format!(
            "the volume claim {name} exists and belongs to no kvfleet cluster: name the KvCluster differently, or move the data of that claim to one \
             of another name"
        ),
        (Some(found), known_id) => format!(
            "the volume claim {name} belongs to cluster {found}, not to {}: name the KvCluster differently; if the label {LABEL_CLUSTER_ID} was \
             edited, put it right",
            known_id.unwrap_or("this one")
        ),
    };
    Error::Halted {
        reason: Reason::FOREIGN_VOLUMES,
        message,
    }
}

#[cfg(test)]
#[path = "claims/tests.rs"]
mod tests;
