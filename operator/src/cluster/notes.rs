//! What is remembered of a cluster between looks. All of it can be found out again.
//!
//! In: what each step wants to know the next time. Out: [`Notes`]. Absent: what must survive the operator: that is in status.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use kvfleet_crds::{KvCluster, KvClusterStatus};

use super::{
    apply::{options::Checked, secrets::FromVolumes},
    execute::{refusals::Refusals, settings::Known, trust},
    observe::{Observed, claims_to_come::ClaimsRead, clocks::SkewedClocks, nodes::Remembered, obstacles::Watched, seen_set::SeenSet},
    outcome::{GRACE, Outcome},
    shard::narrow,
    status::write::{Written, current},
};
use crate::error::Error;

#[derive(Default)]
pub struct Notes {
    /// The shard that these notes are about.
    pub shard: u32,
    /// Whether it was added to the cluster and has not been available yet.
    pub is_added: bool,
    pub written: Option<Written>,
    /// When figures of use were written last.
    pub usage_written: Option<Instant>,
    /// When the Secrets were found good, and the volumes that they belonged to.
    pub secrets: Option<(Instant, FromVolumes)>,
    /// The claims of pods to come, as they were read last.
    pub claims: Option<ClaimsRead>,
    /// When each pod's process was last heard, and the pod's uid: no more entries than a cluster has places.
    pub heard: HashMap<String, (Option<String>, Instant)>,
    /// When the group was found formed.
    pub formed: Option<Instant>,
    /// Since when every pass has met trouble.
    pub troubled: Option<Instant>,
    /// Since when no look has shown a quorum.
    pub unavailable: Option<Instant>,
    /// What is known of pods that do not run.
    pub watched: Watched,
    pub volumes: Remembered,
    pub clocks: SkewedClocks,
    /// The settings put last, and the revision they took.
    pub settings: Known,
    pub refusals: Refusals,
    pub trust: trust::Known,
    pub options: Option<Checked>,
    /// The StatefulSet as it was read last.
    pub set: Option<SeenSet>,
    /// Whether it was told that a newer image is there.
    pub upgrade_told: bool,
}

impl Notes {
    /// The status of this shard as last written: the cache may not show it yet.
    pub fn status(&self, cluster: &KvCluster) -> KvClusterStatus {
        narrow(current(cluster, self.written.as_ref()), self.shard)
    }

    /// The primary has vouched for all members until now, so one late answer is still no news.
    pub fn note_all_heard(&mut self) {
        self.heard.values_mut().for_each(|(_, at)| *at = Instant::now());
    }

    /// Notes who was heard, and who of the others was a moment ago, in the same pod.
    pub fn note_heard(&mut self, observed: &mut Observed) {
        let before = std::mem::take(&mut self.heard);
        for member in &mut observed.members {
            let Some(uid) = member.seen.as_ref().map(|pod| pod.uid.clone()) else {
                continue;
            };
            let at = match member.report {
                Some(_) => Some(Instant::now()),
                None => before.get(&member.pod).filter(|(known, _)| *known == uid).map(|(_, at)| *at),
            };
            let Some(at) = at else { continue };
            member.lately = at.elapsed() < GRACE && member.is_pod_ready();
            self.heard.insert(member.pod.clone(), (uid, at));
        }
    }

    /// For how long there has been trouble that is not merely waited for.
    pub fn note_trouble(&mut self, outcome: &Outcome) -> Duration {
        let mut troubles = [&outcome.trouble, &outcome.settings].into_iter().flatten();
        if troubles.all(Error::is_awaited) {
            self.troubled = None;
            return Duration::ZERO;
        }
        self.troubled.get_or_insert_with(Instant::now).elapsed()
    }
}
