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
    (observed.size, observed.claims) = (size, claims);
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
