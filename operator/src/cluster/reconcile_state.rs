//! Per-shard state that is kept between reconciles. All of it can be recomputed: state that must survive an operator restart is in status.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use kvfleet_crds::{KvCluster, KvClusterStatus};

use super::{
    apply::optional::LastCheck,
    execute::{rejections::RejectionBackoff, settings::AppliedSettings, trust},
    observe::{Observed, StatefulSetInfo, blockers::BlockerCache, clocks::SkewedClocks, live_claims::CachedClaims, nodes::InfraTracker},
    outcome::{Outcome, STATUS_GRACE_PERIOD},
    pki::{ClaimInputs, SigningKeyState, access::AccessState},
    shard::narrow,
    status::write::{WrittenStatus, current},
};
use crate::error::Error;

#[derive(Default)]
pub struct ReconcileState {
    pub shard: u32,
    /// Whether the shard was added to the cluster and has not been available yet.
    pub is_added: bool,
    pub written: Option<WrittenStatus>,
    /// Time of the last status write with usage numbers.
    pub usage_written: Option<Instant>,
    /// Time of the last successful check of the Secrets, and the PVC inputs at that time.
    pub secrets: Option<(Instant, ClaimInputs)>,
    /// The last uncached read of the PVCs of future pods.
    pub claims: Option<CachedClaims>,
    /// UID and time of the last response, by pod name. Holds at most one entry per member slot.
    pub last_response: HashMap<String, (Option<String>, Instant)>,
    pub formed_at: Option<Instant>,
    /// Start of the current run of failed reconciles.
    pub failing_since: Option<Instant>,
    /// Start of the current period without an observed quorum.
    pub unavailable_since: Option<Instant>,
    pub blockers: BlockerCache,
    pub infra: InfraTracker,
    pub clocks: SkewedClocks,
    pub settings: AppliedSettings,
    pub rejections: RejectionBackoff,
    pub trust: trust::TrustState,
    pub access: AccessState,
    pub signing_key: SigningKeyState,
    pub optional: Option<LastCheck>,
    /// The last read of the StatefulSet.
    pub stateful_set: Option<StatefulSetInfo>,
    /// The only pod that the client Service selects, while no pod is ready.
    pub survivor: Option<String>,
    /// Whether the `UpgradeAvailable` event has been published.
    pub upgrade_reported: bool,
}

impl ReconcileState {
    /// Returns this shard's status as last written, which the cache may not show yet.
    pub fn status(&self, cluster: &KvCluster) -> KvClusterStatus {
        narrow(current(cluster, self.written.as_ref()), self.shard)
    }

    /// Counts all members as having just responded. The primary has reported them healthy until now, so one late response is tolerated.
    pub fn refresh_responses(&mut self) {
        self.last_response.values_mut().for_each(|(_, time)| *time = Instant::now());
    }

    /// Records which members responded, and sets `responded_recently` for those whose current pod did within the grace period.
    pub fn track_responses(&mut self, observed: &mut Observed) {
        let previous = std::mem::take(&mut self.last_response);
        for member in &mut observed.members {
            let Some(uid) = member.pod_info.as_ref().map(|pod| pod.uid.clone()) else {
                continue;
            };
            let time = match member.report {
                Some(_) => Some(Instant::now()),
                None => previous
                    .get(&member.pod)
                    .filter(|(previous_uid, _)| *previous_uid == uid)
                    .map(|(_, time)| *time),
            };
            let Some(time) = time else { continue };
            member.responded_recently = time.elapsed() < STATUS_GRACE_PERIOD && member.is_pod_ready();
            self.last_response.insert(member.pod.clone(), (uid, time));
        }
    }

    /// Returns how long reconciles have been failing. Expected waits do not count as failures.
    pub fn track_errors(&mut self, outcome: &Outcome) -> Duration {
        let mut errors = [&outcome.error, &outcome.settings_error].into_iter().flatten();
        if errors.all(Error::is_pending) {
            self.failing_since = None;
            return Duration::ZERO;
        }
        self.failing_since.get_or_insert_with(Instant::now).elapsed()
    }
}
