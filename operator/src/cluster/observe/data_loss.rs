//! Finds evidence that a member's data is gone. Status advises a destructive remedy only on this evidence.
//!
//! Silence is no evidence: a member that does not respond, has no pod, or has lost its node may return with its volume.

use std::fmt;

use kvfleet_api::admin::{MemberReport, MemberState};

use super::{
    Observed,
    members::membership,
    volumes::{VolumeLoss, Volumes},
};
use crate::cluster::shard::shard;

/// Part of the reason for which 0.5.0 quarantines members whose rows are intact. An upgrade ends that quarantine.
const WRONG_DIGEST: &str = "but the stored digest is";

/// The evidence that one member's data is gone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataLoss {
    /// The pod runs a member with another id. A member loses its id only together with its data.
    Replaced,
    /// The member reports that its data is damaged.
    Damaged,
    /// The data was in memory, and the pod has been replaced.
    MemoryLost,
    ClaimMissing,
    Volume(VolumeLoss),
}

impl fmt::Display for DataLoss {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DataLoss::Replaced => formatter.write_str("it has started without its data"),
            DataLoss::Damaged => formatter.write_str("its data is damaged"),
            DataLoss::MemoryLost => formatter.write_str("its in-memory data was lost with its previous pod"),
            DataLoss::ClaimMissing => formatter.write_str("its volume claim does not exist"),
            DataLoss::Volume(loss) => write!(formatter, "its volume claim {loss}"),
        }
    }
}

/// Voters whose loss leaves the others without a quorum.
#[derive(Debug, PartialEq, Eq)]
pub struct MajorityLoss {
    /// The pod and the evidence of each lost voter.
    pub lost: Vec<(String, DataLoss)>,
    /// The pods of the other voters.
    pub survivors: Vec<String>,
}

/// Returns the evidence that `pod` has lost its data. `id` is the member that it should run, if that is known.
pub fn of_member(observed: &Observed, pod: &str, id: Option<&str>) -> Option<DataLoss> {
    let member = observed.members.iter().find(|member| member.pod == pod)?;
    if let Some(report) = &member.report {
        return reported(report, id);
    }
    if observed.cluster.spec.storage.is_in_memory() {
        return member.pod_info.as_ref()?.never_ran.then_some(DataLoss::MemoryLost);
    }
    if observed.infra.claim_missing.iter().any(|missing| missing == pod) {
        return Some(DataLoss::ClaimMissing);
    }

    let volumes = Volumes::of(observed);
    let volume = volumes.desired.iter().chain(&volumes.surplus).find(|volume| volume.pod == pod)?;
    // A deleted claim keeps its data for as long as a pod uses it.
    let loss = if volumes.is_deleted_with(pod) { None } else { volume.loss.clone() };
    loss.map(DataLoss::Volume)
}

/// Returns the loss if the group cannot regain its quorum, even if every other voter returns.
pub fn of_majority(observed: &Observed) -> Option<MajorityLoss> {
    let mut lost = Vec::new();
    let mut survivors = Vec::new();
    for (pod, id) in voters(observed) {
        match of_member(observed, &pod, id.as_deref()) {
            Some(loss) => lost.push((pod, loss)),
            None => survivors.push(pod),
        }
    }

    (!lost.is_empty() && survivors.len() <= lost.len()).then_some(MajorityLoss { lost, survivors })
}

fn reported(report: &MemberReport, id: Option<&str>) -> Option<DataLoss> {
    if report.state == MemberState::Quarantined {
        let may_be_intact = report.reason.as_ref().is_some_and(|reason| reason.contains(WRONG_DIGEST));
        return (!may_be_intact).then_some(DataLoss::Damaged);
    }

    (id? != report.id.to_string()).then_some(DataLoss::Replaced)
}

/// Returns the pod and the id of each voter, according to the members or else to status.
fn voters(observed: &Observed) -> Vec<(String, Option<String>)> {
    if let Some(members) = membership(observed) {
        let voters = members.iter().filter(|member| member.voter);
        return voters.map(|voter| (voter.name.clone(), Some(voter.id.to_string()))).collect();
    }

    let members = shard(&observed.status).into_iter().flat_map(|shard| &shard.members);
    let voters = members.filter(|member| member.voter);
    voters.map(|voter| (voter.pod.clone(), voter.id.clone())).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use kvfleet_api::admin::Role;

    use super::*;
    use crate::cluster::fixtures::{claim, observed, pod, report};

    /// A shard of three voters whose members 1 and 2 are in these states.
    fn shard_with(storage: &str, states: [&str; 2]) -> Observed {
        let mut observed = observed(&format!("{{storage: {{size: 1Gi, {storage}}}}}"));
        let id = observed.cluster.metadata.uid.clone();
        for (ordinal, state) in ["healthy"].into_iter().chain(states).enumerate() {
            let name = format!("prod-s0-{ordinal}");
            let mut claim = claim(&format!("data-{name}"), id.as_deref(), true);
            let mut info = pod("hash");
            info.node = Some("worker".to_owned());
            let mut own = report(ordinal as u64, Role::Follower);
            match state {
                "replaced" => own.id = 99,
                "damaged" => own.state = MemberState::Quarantined,
                "wrong digest" => {
                    own.state = MemberState::Quarantined;
                    own.reason = Some("the rows have digest 1, but the stored digest is 2".to_owned());
                }
                "new pod" => info.never_ran = true,
                "node deleted" => _ = observed.infra.node_deleted.insert(name, "worker".to_owned()),
                "local volume of a deleted node" => _ = observed.infra.stranded.insert(name, "worker".to_owned()),
                "claim missing" => observed.infra.claim_missing.push(name),
                "claim lost" => Arc::make_mut(&mut claim).status.get_or_insert_default().phase = Some("Lost".to_owned()),
                "claim deleted" | "claim deleted, no pod" => {
                    Arc::make_mut(&mut claim).metadata.deletion_timestamp = Some(Time(observed.now));
                }
                "healthy" | "silent" | "no pod" => {}
                other => panic!("{other}"),
            }

            let member = &mut observed.members[ordinal];
            member.report = ["healthy", "replaced", "damaged", "wrong digest"].contains(&state).then_some(own);
            member.pod_info = (!state.ends_with("no pod")).then_some(info);
            observed.claims.push(claim);
        }
        observed
    }

    #[test]
    fn majority_is_lost_only_on_evidence() {
        for (storage, state, is_evidence) in [
            ("", "healthy", false),
            ("", "silent", false),
            ("", "no pod", false),
            ("", "new pod", false),
            ("", "node deleted", false),
            ("", "claim deleted", false),
            ("", "wrong digest", false),
            ("", "replaced", true),
            ("", "damaged", true),
            ("", "claim missing", true),
            ("", "claim lost", true),
            ("", "claim deleted, no pod", true),
            ("", "local volume of a deleted node", true),
            ("engine: memory", "silent", false),
            ("engine: memory", "no pod", false),
            ("engine: memory", "new pod", true),
            ("engine: memory", "replaced", true),
        ] {
            let survivors = of_majority(&shard_with(storage, [state; 2])).map(|loss| loss.survivors);
            assert_eq!(survivors, is_evidence.then(|| vec!["prod-s0-0".to_owned()]), "{storage} {state}");
            assert_eq!(of_majority(&shard_with(storage, [state, "silent"])), None, "{storage} {state}");
        }
    }
}
