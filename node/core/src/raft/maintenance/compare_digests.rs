//! Compares checkpoints and the results of scrubs with the other members. A member whose data differs stops, and has to be replaced. A
//! digest that is equally wrong on all voters is corrected.
//!
//! A checkpoint is a digest of the state after one entry, so members at different log positions can be compared.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tokio::time::Instant;

use super::{
    drift::{self, DigestMap, Evidence, Verdict},
    scrub::{FinishedScrub, Scrubber},
};
use crate::{
    peer::{Lane, PeerAddress, RpcMethod},
    raft::{
        core::Core,
        engine::encoding::{CheckpointsResponse, RpcBody},
        write::{forward_budget::ForwardCost, propose::WriteRouter},
    },
    state::Command,
};

const COMPARE_INTERVAL: Duration = Duration::from_secs(5);
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct DigestChecker {
    core: Arc<Core>,
    scrubber: Arc<Scrubber>,
    writes: Arc<WriteRouter>,
    /// Set while another member has different data and no majority decides which is correct.
    mismatch: AtomicBool,
    has_reported_unconfirmed: AtomicBool,
}

impl DigestChecker {
    pub(crate) fn new(core: Arc<Core>, scrubber: Arc<Scrubber>, writes: Arc<WriteRouter>) -> Self {
        DigestChecker {
            core,
            scrubber,
            writes,
            mismatch: AtomicBool::new(false),
            has_reported_unconfirmed: AtomicBool::new(false),
        }
    }

    pub(crate) fn own_checkpoints(&self) -> CheckpointsResponse {
        let checkpoints = self.core.views.latest().checkpoints();
        let checkpoints = checkpoints.iter();
        CheckpointsResponse::new(
            checkpoints.map(|checkpoint| (checkpoint.index, checkpoint.revision, checkpoint.digest.as_u128())),
            self.scrubber.last().map(|last| last.report),
        )
    }

    pub(crate) async fn compare_checkpoints(self: Arc<Self>) {
        loop {
            tokio::time::sleep(COMPARE_INTERVAL).await;
            self.compare_once().await;
        }
    }

    pub(crate) async fn compare_once(&self) {
        let voters = self.core.voters();
        let requests = self.core.peers().into_iter().map(|peer| self.checkpoints_of(peer));
        let mut responses: Vec<_> = futures::future::join_all(requests).await.into_iter().flatten().collect();
        // A learner has no vote, but it needs the scrubs of the voters.
        self.refresh_scrub(&responses);
        let own = self.own_checkpoints();
        let checkpoints = own.digests().collect();
        responses.push((self.core.settings.id, own));
        responses.retain(|(id, _)| voters.contains(id));
        self.judge_checkpoints(&checkpoints, &responses, voters.len());
        self.judge_scrub(checkpoints, &responses, voters.len()).await;
    }

    fn judge_checkpoints(&self, own: &DigestMap, responses: &[(u64, CheckpointsResponse)], voters: usize) {
        let digests: Vec<_> = responses.iter().map(|(id, response)| (*id, response.digests().collect())).collect();
        match compare(own, &digests, voters) {
            Comparison::Agreed => self.mismatch.store(false, Ordering::Relaxed),
            Comparison::Split { index, member } => {
                tracing::error!(
                    index,
                    member = %member,
                    "two members hold different data after the same entry, and no majority decides which is correct; scrubbing this \
                     member"
                );
                let mismatch = self.mismatch.swap(true, Ordering::Relaxed);
                if !mismatch {
                    self.scrubber.request();
                }
            }
            Comparison::Outvoted { index } => self.core.faults.record_damage(format!(
                "after entry {index} this member's data has a different digest than most voters: replace this member"
            )),
        }
    }

    /// Requests a scrub if the last one is too old to be compared, or precedes a correction.
    fn refresh_scrub(&self, responses: &[(u64, CheckpointsResponse)]) {
        let last = self.scrubber.last();
        let view = self.core.views.latest();
        let applied = view.applied().map_or(0, |applied| applied.index);
        let mut others = responses.iter().filter_map(|(_, response)| response.scrub());
        if last.is_some_and(|last| last.corrected_ms != view.digest_corrected_ms())
            || others.any(|other| drift::needs_scrub(last.map(|last| last.report), other, applied))
        {
            self.scrubber.request();
        }
    }

    async fn judge_scrub(&self, checkpoints: DigestMap, responses: &[(u64, CheckpointsResponse)], voters: usize) {
        let Some(last) = self.scrubber.last().filter(|last| last.report.drift != 0) else {
            return;
        };
        let scrub = last.report;
        let evidence = |(_, response): &(u64, CheckpointsResponse)| {
            Some(Evidence {
                scrub: response.scrub()?,
                checkpoints: response.digests().collect(),
            })
        };
        let reports: Vec<_> = responses.iter().filter_map(evidence).collect();
        match drift::judge(&Evidence { scrub, checkpoints }, &reports, voters) {
            Verdict::Undecided => {}
            Verdict::SoleVoter => self.report_unconfirmed(),
            Verdict::Shared => self.record_shared(scrub.drift),
            Verdict::Unanimous => {
                self.record_shared(scrub.drift);
                self.correct(last).await;
            }
            Verdict::Damaged => self.core.faults.record_damage(format!(
                "after entry {} the rows match neither their digest nor those of the other voters: the data on disk is corrupt; replace \
                 this member",
                scrub.since
            )),
        }
    }

    fn report_unconfirmed(&self) {
        if !self.has_reported_unconfirmed.swap(true, Ordering::Relaxed) {
            tracing::error!(
                "the rows of the only voter may be damaged, so it sends no snapshot to a new member. Restore an earlier backup into a new \
                 cluster. To accept the rows as they are, restore a new backup or import an export there"
            );
        }
    }

    fn record_shared(&self, drift: u128) {
        if std::mem::replace(&mut *self.core.faults.shared_drift.lock(), drift) != drift {
            tracing::warn!("most voters have the same rows, so this member keeps serving with a wrong digest");
        }
    }

    /// Proposes the correction, if this member leads. After a failure, the next comparison tries again.
    async fn correct(&self, scrub: FinishedScrub) {
        let is_due = self.core.views.peek().digest_corrected_ms() == scrub.corrected_ms;
        if !is_due || !self.core.leadership.borrow().is_leader {
            return;
        }
        let command = Command::CorrectDigest {
            drift: scrub.report.drift,
            previous_ms: scrub.corrected_ms,
        };
        match self
            .writes
            .propose(command, ForwardCost::default(), Instant::now() + COMPARE_INTERVAL)
            .await
        {
            Ok(_) => tracing::warn!("all voters have the same rows, so the digest was corrected"),
            Err(error) => tracing::warn!(%error, "the correction of the digest was not confirmed"),
        }
    }

    async fn checkpoints_of(&self, peer: PeerAddress) -> Option<(u64, CheckpointsResponse)> {
        let request = bytes::Bytes::new();
        let deadline = Instant::now() + PEER_TIMEOUT;
        let response = self
            .core
            .transport
            .call(&peer, Lane::Calls, RpcMethod::Checkpoints, request, deadline);
        Some((peer.id, CheckpointsResponse::decode(response.await.ok()?).ok()?))
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Comparison {
    /// No member reported a different digest. Possibly none responded.
    Agreed,
    /// Some members differ, but too few to decide which is correct.
    Split { index: u64, member: u64 },
    /// More than half of all voters agree on a different digest.
    Outvoted { index: u64 },
}

fn compare(own: &DigestMap, others: &[(u64, DigestMap)], voters: usize) -> Comparison {
    let mut result = Comparison::Agreed;
    for (index, local) in own.iter().rev() {
        let mut votes: BTreeMap<u128, usize> = BTreeMap::new();
        for (member, remote) in others {
            let Some(remote) = remote.get(index).filter(|remote| *remote != local) else {
                continue;
            };
            let agreeing = votes.entry(*remote).or_default();
            *agreeing += 1;
            if *agreeing > voters / 2 {
                return Comparison::Outvoted { index: *index };
            }
            if result == Comparison::Agreed {
                result = Comparison::Split {
                    index: *index,
                    member: *member,
                };
            }
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digests(pairs: &[(u64, u128)]) -> DigestMap {
        pairs.iter().copied().collect()
    }

    #[test]
    fn only_a_majority_outvotes_a_member() {
        let own = digests(&[(4096, 1), (8192, 2)]);
        let agrees = (2, digests(&[(8192, 2), (12288, 9)]));
        let differs = (3, digests(&[(4096, 1), (8192, 7)]));
        let disjoint = (4, digests(&[(16384, 5)]));
        assert_eq!(compare(&own, &[], 3), Comparison::Agreed);
        assert_eq!(compare(&own, &[agrees.clone(), disjoint.clone()], 3), Comparison::Agreed);
        assert_eq!(
            compare(&own, &[agrees.clone(), differs.clone()], 3),
            Comparison::Split { index: 8192, member: 3 }
        );
        assert_eq!(
            compare(&own, &[(2, differs.1.clone()), differs.clone()], 3),
            Comparison::Outvoted { index: 8192 }
        );
        assert_eq!(
            compare(&own, &[(2, differs.1.clone()), differs], 5),
            Comparison::Split { index: 8192, member: 2 },
            "two of five are not a majority"
        );
    }
}
