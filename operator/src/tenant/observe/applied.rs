//! What every voter of a shard has applied, asked once for all Tenants that want to know.
//!
//! In: the members. Out: a [`AppliedRevisions`]. Of those that ask at the same time one asks the members and the others get its answer: at most one
//! question is under way for each shard, and it serves all that came before it began. Absent: Kubernetes.

use std::{collections::HashMap, sync::Arc, time::Instant};

use kube::runtime::reflector::ObjectRef;
use kvfleet_api::admin::MemberReport;
use kvfleet_crds::Tenant;

use crate::runtime::{key::Key, locked::Locked, triggers::Triggers};

/// A cluster and one of its shards: each counts revisions of its own.
pub type ShardKey = (Key, u32);

/// The standings of all shards, one each.
#[derive(Default)]
pub struct AppliedCache {
    shards: Locked<HashMap<ShardKey, Arc<Slot>>>,
}

/// The last standing of a shard, and when its question began. Held while the members are asked.
type Slot = tokio::sync::Mutex<Option<(Instant, Arc<AppliedRevisions>)>>;

/// The voters as the most advanced report names them, and what each has applied. Some hundred bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedRevisions {
    voters: Vec<Voter>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Voter {
    name: String,
    /// None when it did not answer.
    applied: Option<u64>,
}

impl AppliedCache {
    /// A standing that shows `revision` applied everywhere, however old it is, since logs do not go back; or else one whose question began
    /// no earlier than `since`. `ask` is called when there is none.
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

    /// The cluster is gone or is another.
    pub fn forget(&self, cluster: &Key) {
        self.shards.lock().retain(|(own, _), _| own != cluster);
    }
}

impl AppliedRevisions {
    /// The voters are those that the most advanced report names: one that lags may know an older group. A learner answers no client.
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

    /// The voters that have not applied `revision`, or did not answer. None: it is in force everywhere.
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

    /// Up to which revision every voter has applied; none while one does not answer.
    pub fn min_applied(&self) -> Option<u64> {
        let applied: Option<Vec<u64>> = self.voters.iter().map(|voter| voter.applied).collect();
        applied?.into_iter().min()
    }

    /// Whether every voter answered, so that a short wait may show them all there.
    pub fn all_responded(&self) -> bool {
        self.min_applied().is_some()
    }
}

/// Tenants that not every member enforces yet, by shard, each with the revision that it waits for. At most one entry for each Tenant.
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

    /// Has a Tenant looked at when every member of its shard has applied a revision.
    pub fn add(&self, shard: &ShardKey, tenant: ObjectRef<Tenant>, revision: u64) {
        self.shards.lock().entry(shard.clone()).or_default().insert(tenant, revision);
    }

    /// The shards with Tenants that wait, and the lowest revision that one waits for.
    pub fn min_revisions(&self) -> Vec<(ShardKey, u64)> {
        let lowest = |tenants: &HashMap<_, u64>| tenants.values().min().copied().unwrap_or_default();
        self.shards
            .lock()
            .iter()
            .map(|(shard, tenants)| (shard.clone(), lowest(tenants)))
            .collect()
    }

    /// Every member of a shard has applied a revision.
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

    /// Forgets the Tenants of a cluster that `waits` denies.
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

    /// What a member of three says that has applied so much, and that knows so many of them.
    fn report(ordinal: u64, applied: u64, member_count: usize) -> MemberReport {
        let mut report = fixtures::report(ordinal, Role::Follower);
        (report.applied_index, report.applied_revision) = (Some(applied), applied);
        report.members.truncate(member_count);
        report
    }

    #[test]
    fn revision_is_enforced_only_when_every_voter_has_applied_it() {
        for (reports, expected, min_applied) in [
            (vec![report(0, 7, 3), report(1, 8, 3), report(2, 7, 3)], vec![], Some(7)),
            (vec![report(0, 7, 3), report(1, 6, 3), report(2, 7, 3)], vec!["prod-s0-1"], Some(6)),
            (vec![report(0, 7, 3), report(2, 7, 3)], vec!["prod-s0-1"], None),
            // One that lags knows only itself; one that is blank knows none.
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

    /// Two hundred Tenants that want to know at once are two questions at most: that which is under way, and one that began after all came.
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
        // What has been seen applied is not asked for again.
        let before = fetches.load(Ordering::Relaxed);
        cache.get(&cluster, 7, Instant::now(), fetch).await;
        assert_eq!(fetches.load(Ordering::Relaxed), before);
        cache.get(&cluster, 8, Instant::now(), fetch).await;
        assert_eq!(fetches.load(Ordering::Relaxed), before + 1);
    }
}
