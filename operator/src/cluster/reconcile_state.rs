//! What is remembered of a cluster between looks. All of it can be found out again.
//!
//! In: what each step wants to know the next time. Out: [`ReconcileState`]. Absent: what must survive the operator: that is in status.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use kvfleet_crds::{KvCluster, KvClusterStatus};

use super::{
    apply::{optional::LastCheck, secrets::ClaimInputs},
    execute::{rejections::RejectionBackoff, settings::AppliedSettings, trust},
    observe::{Observed, live_claims::CachedClaims, clocks::SkewedClocks, nodes::InfraTracker, blockers::BlockerCache, stateful_set::StatefulSetInfo},
    outcome::{STATUS_GRACE_PERIOD, Outcome},
    shard::narrow,
    status::write::{WrittenStatus, current},
};
use crate::error::Error;

#[derive(Default)]
pub struct ReconcileState {
    /// The shard that these notes are about.
    pub shard: u32,
    /// Whether it was added to the cluster and has not been available yet.
    pub is_added: bool,
    pub written: Option<WrittenStatus>,
    /// When figures of use were written last.
    pub usage_written: Option<Instant>,
    /// When the Secrets were found good, and the volumes that they belonged to.
    pub secrets: Option<(Instant, ClaimInputs)>,
    /// The claims of pods to come, as they were read last.
    pub claims: Option<CachedClaims>,
    /// When each pod's process was last heard, and the pod's uid: no more entries than a cluster has places.
    pub last_response: HashMap<String, (Option<String>, Instant)>,
    /// When the group was found formed.
    pub formed_at: Option<Instant>,
    /// Since when every pass has met trouble.
    pub failing_since: Option<Instant>,
    /// Since when no look has shown a quorum.
    pub unavailable_since: Option<Instant>,
    /// What is known of pods that do not run.
    pub blockers: BlockerCache,
    pub infra: InfraTracker,
    pub clocks: SkewedClocks,
    /// The settings put last, and the revision they took.
    pub settings: AppliedSettings,
    pub rejections: RejectionBackoff,
    pub trust: trust::TrustState,
    pub optional: Option<LastCheck>,
    /// The StatefulSet as it was read last.
    pub stateful_set: Option<StatefulSetInfo>,
    /// Whether it was told that a newer image is there.
    pub upgrade_reported: bool,
}

impl ReconcileState {
    /// The status of this shard as last written: the cache may not show it yet.
    pub fn status(&self, cluster: &KvCluster) -> KvClusterStatus {
        narrow(current(cluster, self.written.as_ref()), self.shard)
    }

    /// The primary has vouched for all members until now, so one late answer is still no news.
    pub fn refresh_responses(&mut self) {
        self.last_response.values_mut().for_each(|(_, time)| *time = Instant::now());
    }

    /// Notes who was heard, and who of the others was a moment ago, in the same pod.
    pub fn track_responses(&mut self, observed: &mut Observed) {
        let previous = std::mem::take(&mut self.last_response);
        for member in &mut observed.members {
            let Some(uid) = member.pod_info.as_ref().map(|pod| pod.uid.clone()) else {
                continue;
            };
            let time = match member.report {
                Some(_) => Some(Instant::now()),
                None => previous.get(&member.pod).filter(|(previous_uid, _)| *previous_uid == uid).map(|(_, time)| *time),
            };
            let Some(time) = time else { continue };
            member.responded_recently = time.elapsed() < STATUS_GRACE_PERIOD && member.is_pod_ready();
            self.last_response.insert(member.pod.clone(), (uid, time));
        }
    }

    /// For how long there has been trouble that is not merely waited for.
    pub fn track_errors(&mut self, outcome: &Outcome) -> Duration {
        let mut errors = [&outcome.error, &outcome.settings_error].into_iter().flatten();
        if errors.all(Error::is_pending) {
            self.failing_since = None;
            return Duration::ZERO;
        }
        self.failing_since.get_or_insert_with(Instant::now).elapsed()
    }
}
