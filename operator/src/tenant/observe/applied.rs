//! Tracks the revision that each voter of a shard has applied, and the Tenants that wait for a revision.
//!
//! Concurrent requests are coalesced: at most one fetch per shard is in flight, and it serves all callers that arrived before it started.

use std::{collections::HashMap, sync::Arc, time::Instant};

use kube::runtime::reflector::ObjectRef;
use kvfleet_api::admin::MemberReport;
use kvfleet_crds::Tenant;

use crate::runtime::{caches::triggers::Triggers, key::Key, locked::Locked};

/// A cluster and a shard index. Each shard has its own revision counter.
pub type ShardKey = (Key, u32);

/// The latest applied revisions of each shard.
#[derive(Default)]
pub struct AppliedCache {
    shards: Locked<HashMap<ShardKey, Arc<Slot>>>,
}

/// The start time and result of a shard's last fetch. The lock is held during a fetch.
type Slot = tokio::sync::Mutex<Option<(Instant, Arc<AppliedRevisions>)>>;

/// The voters in the most advanced report, and the revision that each has applied. A few hundred bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedRevisions {
    voters: Vec<Voter>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Voter {
    name: String,
    /// `None` if the voter did not respond.
    applied: Option<u64>,
}

impl AppliedCache {
    /// Returns the cached result if its fetch started at or after `since`, or if it shows `revision` applied on every voter. Age does not
    /// matter in that case, because logs never move back. Otherwise calls `fetch`.
    pub async fn get<F>(&self, shard: &ShardKey, revision: u64, since: Instant, fetch: impl FnOnce() -> F) -> Arc<AppliedRevisions>
    where
        F: Future<Output = Vec<MemberReport>>,
    {
        let slot = {
            let mut shards = self.shards.lock();
            shards.entry(shard.clone()).or_default().clone()
        };
        let mut last = slot.lock().await;
        if let Some((start, revisions)) = &*last
            && (*start >= since || revisions.min_applied().is_some_and(|min| min >= revision))
        {
            return revisions.clone();
        }
        let start = Instant::now();
        let revisions = Arc::new(AppliedRevisions::of(&fetch().await));
        *last = Some((start, revisions.clone()));
        revisions
    }

    /// Drops the entries of a cluster that was deleted or replaced.
    pub fn forget(&self, cluster: &Key) {
        self.shards.lock().retain(|(own, _), _| own != cluster);
    }
}

impl AppliedRevisions {
    /// Takes the voters from the most advanced report, because a lagging member may have an older membership. Learners serve no clients, so
    /// they are ignored.
    fn of(reports: &[MemberReport]) -> Self {
        let applied: HashMap<u64, u64> = reports.iter().map(|report| (report.id, report.applied_revision)).collect();
        let newest = reports.iter().max_by_key(|report| report.applied_index);
        let members = newest.map(|newest| newest.members.as_slice()).unwrap_or_default();
        let voters = members.iter().filter(|member| member.voter).map(|member| Voter {
            name: member.name.clone(),
            applied: applied.get(&member.id).copied(),
        });
        AppliedRevisions { voters: voters.collect() }
    }

    /// Returns the voters that have not applied `revision` or did not respond. An empty list means that it is enforced everywhere.
    pub fn lagging(&self, revision: u64) -> Vec<String> {
        if self.voters.is_empty() {
            return vec!["every member".to_owned()];
        }
        let lagging = self
            .voters
            .iter()
            .filter(|voter| voter.applied.is_none_or(|applied| applied < revision));
        lagging.map(|voter| voter.name.clone()).collect()
    }

    /// Returns the highest revision that every voter has applied, or `None` if one did not respond.
    pub fn min_applied(&self) -> Option<u64> {
        let applied: Option<Vec<u64>> = self.voters.iter().map(|voter| voter.applied).collect();
        applied?.into_iter().min()
    }

    /// Returns whether every voter responded, in which case a short wait may be enough for all to catch up.
    pub fn all_responded(&self) -> bool {
        self.min_applied().is_some()
    }
}

/// Tenants that wait for every member of their shard to apply a revision. Holds at most one entry per Tenant.
pub struct RevisionWaiters {
    shards: Locked<HashMap<ShardKey, HashMap<ObjectRef<Tenant>, u64>>>,
    triggers: Arc<Triggers>,
}

impl RevisionWaiters {
    pub fn new(triggers: Arc<Triggers>) -> Self {
        RevisionWaiters {
            shards: Locked::default(),
            triggers,
        }
    }

    /// Registers a Tenant to be requeued once every member of its shard has applied `revision`.
    pub fn add(&self, shard: &ShardKey, tenant: ObjectRef<Tenant>, revision: u64) {
        self.shards.lock().entry(shard.clone()).or_default().insert(tenant, revision);
    }

    /// Returns the shards that have waiters.
    pub fn shards(&self) -> Vec<ShardKey> {
        self.shards.lock().keys().cloned().collect()
    }

    /// Returns the lowest revision that a waiter of the shard awaits.
    pub fn min_revision(&self, shard: &ShardKey) -> Option<u64> {
        self.shards.lock().get(shard)?.values().min().copied()
    }

    /// Requeues and removes the waiters for revisions up to `min_applied`.
    pub fn wake(&self, shard: &ShardKey, min_applied: u64) {
        self.retain_in(
            |own| own == shard,
            |tenant, revision| {
                if revision <= min_applied {
                    self.triggers.tenant(tenant.clone());
                }
                revision > min_applied
            },
        );
    }

    /// Drops the waiters of a cluster for which `keep` returns false.
    pub fn retain(&self, cluster: &Key, keep: impl Fn(&ObjectRef<Tenant>, u64) -> bool) {
        self.retain_in(|(own, _)| own == cluster, keep);
    }

    fn retain_in(&self, is_selected: impl Fn(&ShardKey) -> bool, keep: impl Fn(&ObjectRef<Tenant>, u64) -> bool) {
        self.shards.lock().retain(|shard, tenants| {
            if is_selected(shard) {
                tenants.retain(|tenant, revision| keep(tenant, *revision));
            }
            !tenants.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::atomic::{AtomicUsize, Ordering},
        time::Duration,
    };

    use kvfleet_api::admin::Role;

    use super::*;
    use crate::cluster::fixtures;

    /// Returns the report of a member that has applied `applied` and knows `member_count` of the three members.
    fn report(ordinal: u64, applied: u64, member_count: usize) -> MemberReport {
        let mut report = fixtures::report(ordinal, Role::Follower);
        report.applied_index = Some(applied);
        report.applied_revision = applied;
        report.members.truncate(member_count);
        report
    }

    #[test]
    fn revision_is_enforced_only_when_every_voter_has_applied_it() {
        for (reports, expected, min_applied) in [
            (vec![report(0, 7, 3), report(1, 8, 3), report(2, 7, 3)], vec![], Some(7)),
            (vec![report(0, 7, 3), report(1, 6, 3), report(2, 7, 3)], vec!["prod-s0-1"], Some(6)),
            (vec![report(0, 7, 3), report(2, 7, 3)], vec!["prod-s0-1"], None),
            // A lagging member knows only itself, and a blank one knows no members.
            (vec![report(0, 3, 1), report(1, 7, 3), report(2, 7, 3)], vec!["prod-s0-0"], Some(3)),
            (vec![report(0, 0, 0)], vec!["every member"], None),
            (vec![], vec!["every member"], None),
        ] {
            let revisions = AppliedRevisions::of(&reports);
            assert_eq!(
                (revisions.lagging(7), revisions.min_applied()),
                (expected.iter().map(ToString::to_string).collect(), min_applied)
            );
        }
    }

    /// 200 concurrent callers cause at most two fetches: the one in flight, and one that starts after all have arrived.
    #[tokio::test]
    async fn concurrent_callers_share_one_fetch() {
        let cache = AppliedCache::default();
        let cluster = (("apps".to_owned(), "prod".to_owned()), 0);
        let fetches = AtomicUsize::new(0);
        let fetch = || async {
            fetches.fetch_add(1, Ordering::Relaxed);
            tokio::time::sleep(Duration::from_millis(20)).await;
            vec![report(0, 7, 1)]
        };
        let all = (0..200).map(|_| cache.get(&cluster, 9, Instant::now(), fetch));
        let results = futures::future::join_all(all).await;
        assert!(results.iter().all(|revisions| revisions.lagging(9) == ["prod-s0-0"]));
        assert!(fetches.load(Ordering::Relaxed) <= 2, "{fetches:?}");
        // A revision that is known to be applied needs no new fetch.
        let before = fetches.load(Ordering::Relaxed);
        cache.get(&cluster, 7, Instant::now(), fetch).await;
        assert_eq!(fetches.load(Ordering::Relaxed), before);
        cache.get(&cluster, 8, Instant::now(), fetch).await;
        assert_eq!(fetches.load(Ordering::Relaxed), before + 1);
    }
}
