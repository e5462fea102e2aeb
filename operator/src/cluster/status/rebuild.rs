//! Accepts, rejects or ignores `spec.rebuild` when it is first seen, and produces the record that the plan acts on.
//!
//! A request is valid only in response to a loss that the status has already reported, so one that is left in a manifest is harmless. The
//! check is part of every status update, so a failed step cannot postpone it.

use kvfleet_crds::{
    cluster::{RebuildPhase, RebuildStatus},
    conditions::{ConditionType, Reason, find},
};

use crate::cluster::observe::Observed;
use crate::cluster::plan::rebuild::Action;
use crate::cluster::shard::shard;

pub(super) fn record(observed: &Observed) -> Option<RebuildStatus> {
    let before = shard(&observed.status);
    let request = observed
        .cluster
        .spec
        .rebuild
        .as_ref()
        .filter(|request| request.shard == observed.shard);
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
        let message = "spec.rebuild was set before this shard was created, so it refers to an earlier loss: remove it";
        (RebuildPhase::Ignored, message.to_owned())
    } else if observed.status.cluster_id.as_ref() != Some(&request.acknowledge_data_loss) {
        reject("rebuild.acknowledgeDataLoss is not the status.clusterId of this KvCluster".to_owned())
    } else if ![Reason::QUORUM_LOST.as_str(), Reason::NOT_FORMED.as_str()].contains(&available) {
        reject(format!(
            "the shard had not lost its quorum (Available had reason {available}), and a request is not kept for a later loss"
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

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::cluster::fixtures::observed;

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
