//! Derives the size, usage and loss of a shard's [`Volumes`] from its PVCs, the members' reports and [`super::nodes`]. Foreign PVCs are
//! ignored.

use std::{collections::BTreeMap, fmt};

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::ResourceExt;
use kvfleet_api::admin::DiskStats;
use kvfleet_crds::cluster::{AutoGrow, VolumeChangeStatus, WhenScaled};
use kvfleet_units::quantity;

use super::{
    Claim, InfraState, Observed, claims,
    class_change::{ClassChange, ClassDrift},
};
use crate::cluster::shard::{replicas, shard};

/// PVC annotation: the size that `storage.autoGrow` chose. It distinguishes automatic growth, which all volumes of the shard follow, from a
/// manual resize.
pub const ANNOTATION_GROWN_TO: &str = "kvfleet.dev/grown-to";
/// PVC annotation: the last request that the operator wrote. The operator may lower that one, unlike a user's.
pub const ANNOTATION_REQUESTED: &str = "kvfleet.dev/requested";

#[derive(Clone, Debug, Default)]
pub struct Volumes {
    /// The volumes below `replicas`, by ordinal.
    pub desired: Vec<Volume>,
    /// The volumes beyond `replicas`.
    pub surplus: Vec<Volume>,
    pub replicas: u32,
    /// `storage.size`, in bytes.
    pub size: u64,
    pub auto_grow: Option<AutoGrow>,
    pub when_scaled: WhenScaled,
    /// The size in the StatefulSet's PVC template, in bytes.
    pub template: Option<u64>,
    pub classes: ClassChange,
    pub infra: InfraState,
}

/// One member's volume. Sizes are in bytes.
#[derive(Clone, Debug, Default)]
pub struct Volume {
    pub claim: String,
    pub pod: String,
    /// Whether the pod exists and is scheduled. Such a pod blocks the removal of a deleted PVC.
    pub in_use: bool,
    /// Whether status has never counted this ordinal. An earlier operator release left the PVC, with the guarantee that it is retained.
    pub is_leftover: bool,
    pub requested: u64,
    /// Whether the operator wrote `requested`.
    pub is_own_request: bool,
    /// `None` unless the PVC is bound.
    pub capacity: Option<u64>,
    /// See [`ANNOTATION_GROWN_TO`]; 0 without it.
    pub grown_to: u64,
    /// The storage driver's message about a failing expansion.
    pub resize_error: Option<String>,
    pub loss: Option<VolumeLoss>,
    pub drift: Option<ClassDrift>,
    /// The size and free space of the file system, if the member reports them.
    pub disk: Option<DiskStats>,
    /// The size of the member's files.
    pub used: u64,
}

/// The reason why a volume cannot be kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VolumeLoss {
    /// The PVC is being deleted, which cannot be undone.
    Deleted,
    /// The PVC's phase is `Lost`.
    VolumeGone,
    /// The volume is local to this node, which no longer exists.
    NodeGone(String),
}

impl fmt::Display for VolumeLoss {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            VolumeLoss::Deleted => formatter.write_str("is being deleted"),
            VolumeLoss::VolumeGone => formatter.write_str("has lost its PersistentVolume"),
            VolumeLoss::NodeGone(node) => write!(formatter, "is local to the node {node}, which is gone"),
        }
    }
}

impl Volumes {
    pub fn of(observed: &Observed) -> Self {
        let names = observed.names();
        let storage = &observed.cluster.spec.storage;
        let id = claims::cluster_id(observed).ok();
        let classes = ClassChange::of(observed);
        let own = observed
            .claims
            .iter()
            .filter(|claim| id.is_some() && claims::cluster_of(claim) == id.as_deref());
        let mut desired: BTreeMap<u32, Volume> = own
            .filter_map(|claim| {
                let ordinal = claims::ordinal(&names, &claim.name_any())?;
                Some((ordinal, volume_of(observed, &classes, claim, ordinal)))
            })
            .collect();
        let surplus = desired.split_off(&replicas(&observed.cluster));
        let template = observed.stateful_set.as_ref().and_then(|set| set.claim_size.as_deref());
        Volumes {
            desired: desired.into_values().collect(),
            surplus: surplus.into_values().collect(),
            replicas: replicas(&observed.cluster),
            size: storage.size.bytes().unwrap_or_default(),
            auto_grow: storage.auto_grow.clone(),
            when_scaled: storage.retention.when_scaled,
            template: template.and_then(|text| quantity::parse(text).ok()),
            classes,
            infra: observed.infra.clone(),
        }
    }

    /// The desired volumes that differ from the classes of the spec in this way.
    pub fn with_drift(&self, drift: ClassDrift) -> impl DoubleEndedIterator<Item = &Volume> {
        self.desired.iter().filter(move |volume| volume.drift.as_ref() == Some(&drift))
    }

    /// Whether the template or a PVC lacks the classes of the spec.
    pub fn has_class_drift(&self) -> bool {
        self.classes.is_template_outdated() || self.desired.iter().any(|volume| volume.drift.is_some())
    }

    pub fn change_status(&self) -> Option<VolumeChangeStatus> {
        Some(VolumeChangeStatus {
            remaining: self.with_drift(ClassDrift::Outdated).map(|volume| volume.claim.clone()).collect(),
            ..self.classes.record.clone()?
        })
    }

    /// Whether deleting this pod would destroy its data, because its PVC is already being deleted.
    pub fn is_deleted_with(&self, pod: &str) -> bool {
        let mut all = self.desired.iter().chain(&self.surplus);
        all.any(|volume| volume.pod == pod && volume.in_use && volume.loss == Some(VolumeLoss::Deleted))
    }

    /// The minimum size of every volume: `storage.size`, or more after automatic growth.
    pub fn min_size(&self) -> u64 {
        self.desired.iter().map(|volume| volume.grown_to).fold(self.size, u64::max)
    }

    /// The size of the smallest volume, excluding space that a driver has rounded up or not provisioned yet.
    pub fn smallest(&self) -> Option<u64> {
        self.desired
            .iter()
            .filter_map(|volume| Some(volume.capacity?.min(volume.requested)))
            .min()
    }

    /// The size of a new member's volume. If a user has expanded all volumes, the data may no longer fit into `storage.size`.
    pub fn size_for_new(&self) -> u64 {
        self.min_size().max(self.smallest().unwrap_or_default())
    }
}

fn volume_of(observed: &Observed, classes: &ClassChange, claim: &Claim, ordinal: u32) -> Volume {
    let pod = observed.names().pod(observed.shard, ordinal);
    let most_pods = shard(&observed.status).and_then(|shard| shard.most_pods.max(shard.pods));
    let member = observed.members.iter().find(|member| member.pod == pod);
    let report = member.and_then(|member| member.report.as_ref());
    let status = claim.status.as_ref();
    let phase = status.and_then(|status| status.phase.as_deref());
    let requests = claim.spec.as_ref().and_then(|spec| spec.resources.as_ref()?.requests.as_ref());
    let requested = bytes(requests).unwrap_or_default();
    let annotated = |key: &str| claim.annotations().get(key).and_then(|text| quantity::parse(text).ok());
    let capacity = if phase == Some("Bound") {
        bytes(status.and_then(|status| status.capacity.as_ref()))
    } else {
        None
    };
    // An edited annotation must not request more storage than its own PVC does.
    let mut grown_to = annotated(ANNOTATION_GROWN_TO).unwrap_or_default().min(requested);
    if capacity.is_some_and(|capacity| capacity < grown_to) {
        // Pending growth follows a lowered maximum.
        let policy = observed.cluster.spec.storage.auto_grow.as_ref();
        let max = policy.and_then(|policy| policy.max.bytes().ok());
        grown_to = max.filter(|max| Some(*max) > capacity).unwrap_or_default().min(grown_to);
    }
    let mut conditions = status.into_iter().flat_map(|status| status.conditions.iter().flatten());
    let failed = conditions.find(|condition| condition.type_.ends_with("ResizeError") && condition.status == "True");
    let loss = match (&claim.metadata.deletion_timestamp, phase) {
        (Some(_), _) => Some(VolumeLoss::Deleted),
        (None, Some("Lost")) => Some(VolumeLoss::VolumeGone),
        (None, _) => observed.infra.stranded.get(&pod).cloned().map(VolumeLoss::NodeGone),
    };
    Volume {
        claim: claim.name_any(),
        pod,
        in_use: member
            .and_then(|member| member.pod_info.as_ref())
            .is_some_and(|pod| pod.node.is_some()),
        is_leftover: most_pods.is_none_or(|count| ordinal >= count),
        requested,
        is_own_request: [ANNOTATION_REQUESTED, ANNOTATION_GROWN_TO]
            .map(annotated)
            .contains(&Some(requested)),
        capacity,
        grown_to,
        resize_error: failed.map(|condition| condition.message.clone().unwrap_or_else(|| condition.type_.clone())),
        loss,
        drift: classes.drift(observed, claim),
        disk: report.and_then(|report| report.disk),
        used: report.map_or(0, |report| report.storage_used),
    }
}

/// The API server writes a quantity that is not a whole number of bytes, such as `1.1Gi`, in thousandths.
fn bytes(resources: Option<&BTreeMap<String, Quantity>>) -> Option<u64> {
    let text = resources?.get("storage")?.0.as_str();
    match text.strip_suffix('m') {
        Some(millis) => Some(millis.parse::<u64>().ok()? / 1_000),
        None => quantity::parse(text).ok(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kvfleet_crds::cluster::{Formation, ShardStatus};

    use super::*;
    use crate::cluster::fixtures::observed;

    /// Each tuple is a PVC's name, cluster id, size and `grown-to` annotation.
    fn volumes(claims: &[(&str, &str, &str, &str)]) -> Volumes {
        let mut observed = observed("{storage: {size: 1Gi}}");
        observed.status.cluster_id = Some("ours".to_owned());
        observed.status.shards = vec![ShardStatus::new(0, Formation::Formed)];
        for (name, id, size, grown) in claims {
            let text = format!(
                "{{metadata: {{name: {name}, labels: {{kvfleet.dev/cluster-id: {id}}}, annotations: {{{ANNOTATION_GROWN_TO}: '{grown}'}}}}, \
                 spec: {{resources: {{requests: {{storage: {size}}}}}}}, status: {{phase: Bound, capacity: {{storage: {size}}}}}}}"
            );
            observed.claims.push(Arc::new(serde_yaml::from_str(&text).unwrap()));
        }
        Volumes::of(&observed)
    }

    #[test]
    fn only_claims_with_matching_name_and_id_count() {
        let actual = volumes(&[
            ("data-prod-s0-0", "ours", "1Gi", ""),
            ("backup-0", "ours", "1Gi", ""),
            ("data-prod-s0-3", "theirs", "1Gi", ""),
            ("data-prod-s0-4", "ours", "1Gi", ""),
        ]);
        let names = |volumes: &[Volume]| volumes.iter().map(|volume| volume.claim.clone()).collect::<Vec<_>>();
        assert_eq!(names(&actual.desired), ["data-prod-s0-0"]);
        assert_eq!(names(&actual.surplus), ["data-prod-s0-4"]);
    }

    #[test]
    fn pending_auto_growth_follows_lowered_maximum() {
        for (policy, min) in [("{max: 1Ti}", 11), ("{max: 4Gi}", 4), ("{max: 2Gi}", 1), ("null", 1)] {
            let observed = observed(&format!("{{storage: {{size: 1Gi, autoGrow: {policy}}}}}"));
            let text = format!(
                "{{metadata: {{annotations: {{{ANNOTATION_GROWN_TO}: 11Gi}}}}, spec: {{resources: {{requests: {{storage: 11Gi}}}}}}, \
                 status: {{phase: Bound, capacity: {{storage: 2Gi}}}}}}"
            );
            let volume = volume_of(
                &observed,
                &ClassChange::default(),
                &Arc::new(serde_yaml::from_str(&text).unwrap()),
                0,
            );
            assert!(volume.is_own_request);
            assert_eq!(volume.grown_to.max(1 << 30), min << 30, "{policy}");
        }
    }

    #[test]
    fn new_volume_is_large_enough_for_existing_data() {
        for (first, grown, second, min, new) in [
            ("5Gi", "", "1Gi", 1 << 30, 1 << 30),
            ("5Gi", "", "1181116006400m", 1 << 30, 1_181_116_006),
            ("2Gi", "2Gi", "1Gi", 2 << 30, 2 << 30),
            ("2Gi", "1Pi", "1Gi", 2 << 30, 2 << 30),
        ] {
            let actual = volumes(&[("data-prod-s0-0", "ours", first, grown), ("data-prod-s0-1", "ours", second, "")]);
            assert_eq!((actual.min_size(), actual.size_for_new()), (min, new), "{first} {grown} {second}");
        }
    }
}
