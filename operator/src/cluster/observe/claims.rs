//! Derives facts from PVCs: the cluster id, whether the group was formed, and whether a foreign PVC blocks scaling.
//!
//! A PVC belongs to this cluster only if its name matches exactly. Copies made by users, backup tools and CSI drivers keep the labels, but
//! belong to whoever made them.

use kube::ResourceExt;
use kvfleet_crds::{
    cluster::Formation,
    conditions::Reason,
    names::{ANNOTATION_FORMED, ANNOTATION_RETIRED, ClusterNames, LABEL_CLUSTER_ID},
};

use super::{Claim, Observed};
use crate::{
    cluster::shard::{MAX_PODS, MAX_SHARDS, replicas},
    error::Error,
};

/// A PVC that is marked as formed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormedClaim {
    pub name: String,
    pub pod: String,
}

/// Returns the ordinal of the pod that mounts this PVC, or `None` if no pod of the shard can mount it.
pub fn ordinal(names: &ClusterNames, claim: &str) -> Option<u32> {
    (0..MAX_PODS).find(|ordinal| names.claim(names.shard(), *ordinal) == claim)
}

/// Returns the shard whose pod mounts this PVC.
pub fn shard_of(names: &ClusterNames, claim: &str) -> Option<u32> {
    (0..MAX_SHARDS).find(|shard| ordinal(&names.clone().in_shard(*shard), claim).is_some())
}

/// Keeps the PVCs that a pod of the shard would mount.
pub fn filter_by_name(names: &ClusterNames, claims: Vec<Claim>) -> Vec<Claim> {
    let has_member_name = |claim: &Claim| ordinal(names, &claim.name_any()).is_some();
    claims.into_iter().filter(has_member_name).collect()
}

/// Returns the id of the cluster whose data the PVC holds.
pub fn cluster_of(claim: &Claim) -> Option<&str> {
    claim.labels().get(LABEL_CLUSTER_ID).map(String::as_str)
}

/// Whether the PVC is marked as belonging to a formed group.
pub fn is_formed(claim: &Claim) -> bool {
    claim.annotations().contains_key(ANNOTATION_FORMED)
}

/// Whether the PVC is marked as belonging to an empty shard that is removed.
pub fn is_retired(claim: &Claim) -> bool {
    claim.annotations().contains_key(ANNOTATION_RETIRED)
}

/// Returns the id of the cluster whose data the PVCs hold, if any. The PVCs below `replicas` decide. If there are none, the others do,
/// because a group may be larger than its current KvCluster.
///
/// # Errors
/// [`Error::Halted`] with `ForeignVolumes` if the PVCs disagree.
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

/// Returns the number of pods that mounts all formed PVCs of a cluster. Any of them may be needed for a majority.
pub fn required_pods(names: &ClusterNames, id: Option<&str>, claims: &[Claim]) -> u32 {
    let formed = claims
        .iter()
        .filter(|claim| id.is_some() && cluster_of(claim) == id && is_formed(claim));
    let ordinals = formed.filter_map(|claim| ordinal(names, &claim.name_any()));
    ordinals.max().map_or(0, |ordinal| ordinal + 1)
}

/// Returns the cluster id from status or, since status is deleted with the KvCluster, from the PVCs. A cluster without either is new, and
/// uses the KvCluster's UID, which is unique and stable across reconciles.
///
/// # Errors
/// [`Error::Halted`] with `ForeignVolumes` if a pod would mount a foreign PVC.
pub fn cluster_id(observed: &Observed) -> Result<String, Error> {
    let names = observed.names();
    let known_id = observed.status.cluster_id.as_deref();
    let is_formed = observed.formation() == Formation::Formed;
    // In a formed group, a foreign PVC beyond the current size blocks only the scale-up: see `scale_up_blocker`.
    let size = if is_formed { observed.size } else { replicas(&observed.cluster) };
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

/// Returns a message for the user if a formed group cannot scale up, because a new pod would mount a foreign PVC.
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

/// Returns this cluster's PVCs that are marked as formed.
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

/// Whether the PVCs hold a group that status does not record yet, as after a restore of the namespace.
pub fn awaits_adoption(observed: &Observed) -> bool {
    observed.formation() == Formation::Pending && !formed(observed).is_empty()
}

/// The PVC may hold anyone's data, so the suggested remedy never deletes it.
fn foreign_error(claim: &Claim, known_id: Option<&str>) -> Error {
    let name = claim.name_any();
    let message = match (cluster_of(claim), known_id) {
        (None, _) => format!(
            "the volume claim {name} exists and belongs to no kvfleet cluster: name the KvCluster differently, or move the data of that claim to one \
             of another name"
        ),
        (Some(found), known_id) => format!(
            "the volume claim {name} belongs to cluster {found}, not to {}: name the KvCluster differently; if the label {LABEL_CLUSTER_ID} was \
             edited, restore it",
            known_id.unwrap_or("this one")
        ),
    };
    Error::Halted {
        reason: Reason::FOREIGN_VOLUMES,
        message,
    }
}

#[cfg(test)]
mod tests {
    use kvfleet_crds::cluster::ShardStatus;

    use super::*;
    use crate::cluster::fixtures::{claim, observed};

    const THREE: &str = "{storage: {size: 1Gi}}";
    const ONE: &str = "{replicas: 1, storage: {size: 1Gi}}";

    fn names() -> ClusterNames {
        ClusterNames::new("prod")
    }

    /// The PVC `data-prod-s0-<ordinal>`.
    fn own(ordinal: u32, cluster: Option<&str>, formed: bool) -> Claim {
        claim(&names().claim(0, ordinal), cluster, formed)
    }

    #[test]
    fn claim_matches_only_by_exact_name() {
        for (name, expected) in [
            ("data-prod-s0-0", Some(0)),
            ("data-prod-s0-6", Some(6)),
            ("data-prod-s0-7", None),
            ("data-prod-s0-00", None),
            ("data-prod-s1-0", None),
            ("data-prod-s0-0-copy", None),
            ("restored-data-prod-s0-0", None),
            ("backup-0", None),
        ] {
            assert_eq!(ordinal(&names(), name), expected, "{name}");
        }
        let all = vec![claim("backup-0", Some("one"), true), own(1, Some("one"), true)];
        let kept: Vec<String> = filter_by_name(&names(), all).iter().map(|claim| claim.name_any()).collect();
        assert_eq!(kept, ["data-prod-s0-1"]);
    }

    #[test]
    fn claims_determine_cluster_id_and_required_pods() {
        let one = Some("one");
        let found = |claims: &[Claim], replicas| infer_cluster_id(&names(), None, claims, replicas).map_err(|error| error.to_string());
        let size = |claims: &[Claim], replicas| required_pods(&names(), found(claims, replicas).unwrap().as_deref(), claims);
        assert_eq!((found(&[], 3), size(&[], 3)), (Ok(None), 0));
        let three = [own(0, one, true), own(1, one, true), own(2, one, true)];
        assert_eq!((found(&three, 1), size(&three, 1)), (Ok(Some("one".to_owned())), 3));
        // The first PVC is lost, but the other two may be a majority.
        assert_eq!((found(&three[1..], 1), size(&three[1..], 1)), (Ok(Some("one".to_owned())), 3));
        // Unformed PVCs hold no data.
        let unformed = [own(0, one, false), own(4, one, false)];
        assert_eq!((found(&unformed, 3), size(&unformed, 3)), (Ok(Some("one".to_owned())), 0));
        // No pod mounts the foreign PVC with the higher ordinal.
        let mixed = [own(0, one, true), own(5, Some("two"), true)];
        assert_eq!((found(&mixed, 1), size(&mixed, 1)), (Ok(Some("one".to_owned())), 1));

        for conflicting in [
            vec![own(0, one, true), own(1, Some("two"), true)],
            vec![own(0, None, false)],
            vec![own(3, one, true), own(4, Some("two"), true)],
        ] {
            let error = found(&conflicting, 3).unwrap_err();
            assert!(!error.contains("delete"), "{error}");
        }
    }

    fn observed_with(spec: &str, formation: Formation, size: u32, claims: Vec<Claim>) -> Observed {
        let mut observed = observed(spec);
        observed.status.cluster_id = Some("one".to_owned());
        observed.status.shards = vec![ShardStatus::new(0, formation)];
        observed.size = size;
        observed.claims = claims;
        observed
    }

    #[test]
    fn foreign_claim_blocks_only_pods_that_would_mount_it() {
        let five = "{replicas: 5, storage: {size: 1Gi}}";
        for foreign in [None, Some("two")] {
            let claims = vec![own(0, Some("one"), true), own(3, foreign, false)];
            let growing = observed_with(five, Formation::Formed, 3, claims.clone());
            assert_eq!(cluster_id(&growing).unwrap(), "one");
            let message = scale_up_blocker(&growing).unwrap();
            assert!(
                message.contains("data-prod-s0-3") && message.contains("keeps 3 pods") && !message.contains("delete"),
                "{message}"
            );
            // The spec does not require that pod.
            assert_eq!(scale_up_blocker(&observed_with(THREE, Formation::Formed, 3, claims.clone())), None);
            // Before the group is formed, the foreign PVC blocks everything.
            assert!(cluster_id(&observed_with(five, Formation::Pending, 5, claims.clone())).is_err());
            // A group that is larger than its KvCluster would mount it.
            assert!(cluster_id(&observed_with(ONE, Formation::Pending, 5, claims)).is_err());
        }
        assert_eq!(
            scale_up_blocker(&observed_with(five, Formation::Formed, 3, vec![own(3, Some("one"), true)])),
            None
        );
    }

    #[test]
    fn formed_claims_exclude_other_clusters() {
        let claims = vec![own(0, Some("one"), true), own(1, Some("one"), false), own(4, Some("two"), true)];
        let formed = formed(&observed_with(THREE, Formation::Formed, 3, claims));
        let found: Vec<(&str, &str)> = formed.iter().map(|claim| (claim.name.as_str(), claim.pod.as_str())).collect();
        assert_eq!(found, [("data-prod-s0-0", "prod-s0-0")]);
    }
}
