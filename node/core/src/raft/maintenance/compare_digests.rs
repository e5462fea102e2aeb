//! Detects damaged data by comparing checkpoints with the other voters and by scrubbing. A member whose digest differs from that of a
//! majority stops, and has to be replaced.
//!
//! A checkpoint is a digest of the state after one entry, so members at different log positions can be compared. A scrub verifies every row
//! against what was recorded when it was written, which finds corruption in rows that no client reads.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tokio::time::Instant;

use crate::{
    peer::{Lane, RpcMethod},
    raft::{
        core::Core,
        engine::encoding::{CheckpointsResponse, RpcBody},
    },
    runtime,
};

const COMPARE_INTERVAL: Duration = Duration::from_secs(5);
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// The first scrub runs soon after a start, when damage is most likely.
const FIRST_SCRUB_DELAY: Duration = Duration::from_secs(10);
const SCRUB_INTERVAL: Duration = Duration::from_secs(6 * 3600);

pub(crate) struct DigestChecker {
    core: Arc<Core>,
    /// Set while another member has different data and no majority decides which is correct.
    mismatch: AtomicBool,
}

impl DigestChecker {
    pub(crate) fn new(core: Arc<Core>) -> Self {
        DigestChecker {
            core,
            mismatch: AtomicBool::new(false),
        }
    }

    pub(crate) fn own_checkpoints(&self) -> CheckpointsResponse {
        let checkpoints = self.core.views.latest().checkpoints();
        let checkpoints = checkpoints.iter();
        CheckpointsResponse::new(checkpoints.map(|checkpoint| (checkpoint.index, checkpoint.revision, checkpoint.digest.as_u128())))
    }

    pub(crate) async fn compare_checkpoints(self: Arc<Self>) {
        loop {
            tokio::time::sleep(COMPARE_INTERVAL).await;
            self.compare_once().await;
        }
    }

    pub(crate) async fn compare_once(&self) {
        let voters = self.core.voters();
        let others = voters.iter().copied().filter(|id| *id != self.core.settings.id);
        let requests = others.map(|id| async move { Some((id, self.checkpoints_of(id).await?)) });
        let responses: Vec<(u64, DigestMap)> = futures::future::join_all(requests).await.into_iter().flatten().collect();
        let own = digest_map(self.own_checkpoints());
        match compare(&own, &responses, voters.len()) {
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
                    self.scrub().await;
                }
            }
            Comparison::Outvoted { index } => self.core.faults.record_damage(format!(
                "after entry {index} this member's data has a different digest than most voters: replace this member"
            )),
        }
    }

    async fn checkpoints_of(&self, id: u64) -> Option<DigestMap> {
        let peer = self.core.address_of(id)?;
        let (request, deadline) = (bytes::Bytes::new(), Instant::now() + PEER_TIMEOUT);
        let response = self
            .core
            .transport
            .call(&peer, Lane::Calls, RpcMethod::Checkpoints, request, deadline);
        CheckpointsResponse::decode(response.await.ok()?).ok().map(digest_map)
    }

    pub(crate) async fn scrub_periodically(self: Arc<Self>) {
        let mut delay = FIRST_SCRUB_DELAY;
        loop {
            tokio::time::sleep(delay).await;
            self.scrub().await;
            delay = SCRUB_INTERVAL;
        }
    }

    pub(crate) async fn scrub(&self) {
        let scrub = self.core.views.latest().begin_scrub();
        match runtime::blocking(scrub).await {
            Ok(Ok(())) => tracing::debug!("the scrub found no damage"),
            Ok(Err(error)) if error.is_damage() => self.core.faults.record_damage(format!("a scrub of every row: {error}")),
            // The store is closed, temporarily or permanently.
            Ok(Err(_)) | Err(_) => {}
        }
    }
}

/// Digests by log index.
type DigestMap = BTreeMap<u64, u128>;

fn digest_map(response: CheckpointsResponse) -> DigestMap {
    response.digests().collect()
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
