//! Accepts, rejects or ignores `spec.rebuild` when it is first seen, and produces the record that the plan acts on.
//!
//! A request is valid only in response to a loss that the status has already reported, so one that is left in a manifest is harmless. The
//! check is part of every status update, so a failed step cannot postpone it.

use kvfleet_crds::{
    cluster::{RebuildPhase, RebuildStatus},
    conditions::{ConditionType, Reason, find},
};

use crate::cluster::observe::{Member, Observed, claims};
use crate::cluster::plan::rebuild::Action;
use crate::cluster::shard::shard;

/// Time that the members of a recreated KvCluster have to start, before they can count as lost.
const ADOPTION_SECONDS: i64 = 120;

pub(super) fn record(observed: &Observed) -> Option<RebuildStatus> {
    let before = shard(&observed.status);
    let request = observed
        .cluster
        .spec
        .rebuild
        .as_ref()
        .filter(|request| request.shard == observed.shard);

    // An accepted request is checked again. A running rebuild is kept, and so is the result of an unchanged request.
    if let Some(record) = before.and_then(|shard| shard.rebuild.as_ref()) {
        let keep = match record.phase {
            RebuildPhase::Accepted => false,
            RebuildPhase::Fencing | RebuildPhase::Rebuilding => true,
            RebuildPhase::Completed | RebuildPhase::Refused | RebuildPhase::Ignored => request == Some(&record.request),
        };
        if keep {
            return Some(record.clone());
        }
    }

    let request = request?.clone();
    let reject = |reason: String| (RebuildPhase::Refused, Action::Refuse(reason).to_string());
    let available = find(&observed.status.conditions, ConditionType::AVAILABLE).map_or("", |condition| &condition.reason);
    let (phase, message) = if available.is_empty() || observed.cluster.metadata.generation == Some(1) {
        let message = "spec.rebuild was set before this shard was created, so it refers to an earlier loss: remove it. If the shard \
                       has no quorum now, set it again afterwards";
        (RebuildPhase::Ignored, message.to_owned())
    } else if observed.status.cluster_id.as_ref() != Some(&request.acknowledge_data_loss) {
        reject("rebuild.acknowledgeDataLoss is not the status.clusterId of this KvCluster".to_owned())
    } else if ![Reason::QUORUM_LOST.as_str(), Reason::NOT_FORMED.as_str()].contains(&available) {
        reject(format!(
            "the shard had not lost its quorum (Available had reason {available}), and a request is not kept for a later loss"
        ))
    } else if let Some(Member { pod, .. }) = returning_member(observed) {
        reject(format!(
            "{pod} may still return with its data: wait until its volume is restored and the KvCluster is {ADOPTION_SECONDS} s old"
        ))
    } else {
        (RebuildPhase::Accepted, "the survivors are being compared".to_owned())
    };

    Some(RebuildStatus {
        request,
        phase,
        message,
        source: None,
    })
}

/// Returns a member that has had no chance to start since a restore. The shard has no quorum then, and Git may apply an old request.
fn returning_member(observed: &Observed) -> Option<&Member> {
    let created = observed.cluster.metadata.creation_timestamp.as_ref();
    let is_new = created.is_some_and(|at| observed.now.as_second() - at.0.as_second() < ADOPTION_SECONDS);
    let is_starting = |member: &Member| is_new && claims::awaits_adoption(observed) && member.report.is_none();
    let is_filling = |member: &Member| member.pod_info.as_ref().is_some_and(|pod| pod.filling);
    observed.members.iter().find(|member| is_filling(member) || is_starting(member))
}

#[cfg(test)]
mod tests {
    use std::{sync::Arc, time::Duration};

    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

    use super::*;
    use crate::cluster::fixtures::{claim, observed, pod};

    fn requested(id: &str, generation: i64, available: &str) -> Observed {
        let mut observed = observed(&format!(
            "{{storage: {{size: 1Gi}}, rebuild: {{survivors: [prod-s0-0], acknowledgeDataLoss: {id}}}}}"
        ));
        Arc::make_mut(&mut observed.cluster).metadata.generation = Some(generation);
        let condition = format!("{{type: Available, reason: {available}, lastTransitionTime: '2026-01-01T00:00:00Z'}}");
        observed.status = serde_yaml::from_str(&format!("{{clusterId: own, shards: [{{index: 0}}], conditions: [{condition}]}}")).unwrap();
        observed
    }

    fn phase(observed: &Observed) -> RebuildPhase {
        record(observed).unwrap().phase
    }

    #[test]
    fn acknowledgement_must_match_the_cluster_id() {
        assert_eq!(phase(&requested("own", 2, "QuorumLost")), RebuildPhase::Accepted);
        assert_eq!(phase(&requested("other", 2, "QuorumLost")), RebuildPhase::Refused);
    }

    #[test]
    fn request_in_a_new_kvcluster_is_ignored() {
        assert_eq!(phase(&requested("own", 1, "NotFormed")), RebuildPhase::Ignored);
        let mut edited_early = requested("own", 2, "NotFormed");
        edited_early.status.conditions.clear();
        assert_eq!(phase(&edited_early), RebuildPhase::Ignored);
    }

    #[test]
    fn request_is_refused_until_restored_members_could_start() {
        use RebuildPhase::{Accepted, Refused};
        for (age, filling, expected) in [(119, false, Refused), (120, false, Accepted), (3_600, true, Refused)] {
            let mut restored = requested("own", 2, "NotFormed");
            Arc::make_mut(&mut restored.cluster).metadata.creation_timestamp = Some(Time(restored.now - Duration::from_secs(age)));
            restored.claims = vec![claim("data-prod-s0-1", Some("own"), true)];
            restored.members[1].pod_info.insert(pod("hash")).filling = filling;
            assert_eq!(phase(&restored), expected, "{age} {filling}");
        }
    }

    #[test]
    fn request_is_not_kept_for_a_later_loss() {
        for available in ["QuorumAvailable", "MembersUnreachable", "Hibernated"] {
            let mut later = requested("own", 3, "QuorumLost");
            later.status.shards[0].rebuild = record(&requested("own", 2, available));
            assert_eq!(phase(&later), RebuildPhase::Refused, "{available}");
        }
        let mut healed = requested("own", 2, "QuorumAvailable");
        healed.status.shards[0].rebuild = record(&requested("own", 2, "QuorumLost"));
        assert_eq!(phase(&healed), RebuildPhase::Refused);
    }
}
